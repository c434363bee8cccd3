/**
 * Keeps the order of templates in lists, together with builds whose template has no record yet. A
 * build and its template have the same sort position. Creates full views only for the returned
 * items, because a view copies its replicas, which is too slow for thousands.
 */
import {
  CLUSTER,
  JOB_STATUSES,
  TEMPLATE_STATUSES,
  knownStatus,
  labelFilter,
  maySee,
  maySeeTemplate,
  type Build,
  type Catalog,
  type Entry,
  type JobRecord,
  type TemplateInfo,
  type TemplateRecord,
  type TemplatePurpose,
} from "../../../domain/index.ts";
import type { NodeDeps } from "../deps/node-deps.ts";
import { firstRequestedAt } from "../jobs/find-jobs.ts";
import { KeyIndex } from "../records/key-index.ts";
import type { Row } from "../records/pages.ts";
import { SortedIndex } from "../records/sort-order.ts";

export type ListedTemplate = Build &
  TemplatePurpose & {
    readonly labels: Readonly<Record<string, string>>;
    readonly shared?: boolean | undefined;
    readonly artifact_id: string;
    readonly variant_of?: string | undefined;
    readonly last_error: string;
    readonly updated_at: string;
  };

export interface TemplateListDeps extends NodeDeps<"catalog"> {
  /** Returns the template's current name. */
  readonly currentName: (template: TemplateRecord) => string;
  readonly toView: (template: TemplateRecord) => TemplateInfo;
  /** Describes a build whose template has no record. */
  readonly toPseudoTemplate: (job: JobRecord) => TemplateInfo;
}

export interface TemplateList {
  /**
   * Templates and builds without a record behind `key`, newest first.
   * @param imageKey leaves out templates that certainly have another key of an image
   */
  from(key?: string, imageKey?: string): Iterable<Row<ListedTemplate>>;
  find(templateId: string): ListedTemplate | undefined;
  /** All of them in no order, each with the name that it was made for. */
  builds(): readonly Build[];
  /** Jobs that have worked on the template. */
  listJobs(templateId: string): readonly JobRecord[];
}

const givenName = (template: TemplateRecord): string => template.display_name ?? "";

const isLater = (a: JobRecord, b: JobRecord): boolean =>
  a.created_at === b.created_at ? a.job_id > b.job_id : a.created_at > b.created_at;

export function createTemplateList(deps: TemplateListDeps): TemplateList {
  const { catalog } = deps;
  const getTemplate = (id: string) => catalog.get(CLUSTER, "template", id)?.value;
  const builds = createBuilds(catalog);
  const bornAt = (id: string): string | undefined => {
    const template = getTemplate(id);
    // An import is new here, however old the template is.
    return template?.imported_at ?? template?.created_at ?? firstRequestedAt(builds.of(id));
  };

  const known = [...catalog.list("template", { owner: CLUSTER })].flatMap(
    ({ value }) => value ?? [],
  );
  const ids = new Set([...known.map((template) => template.template_id), ...builds.templates()]);
  const all = new SortedIndex([...ids].map((id) => ({ id, created_at: bornAt(id) ?? "" })));
  let unordered: readonly Build[] | undefined;
  /** The template that the latest entry has changed. Later listeners can't find a deleted job's. */
  let changedId: string | undefined;
  catalog.subscribe((entry) => {
    const id = (changedId = entry.kind === "template" ? entry.id : builds.note(entry));
    if (id === undefined) return;
    all.set(id, bornAt(id));
    unordered = undefined;
  });

  const byImageKey = new KeyIndex(catalog, {
    list: () => Array.from(all.from(), ({ id }) => id),
    listChanged: () => (changedId === undefined ? [] : [changedId]),
    listKeys(id) {
      const template = getTemplate(id);
      const sources = template ? [template] : builds.of(id).map(deps.toPseudoTemplate);
      return sources.flatMap((source) => source.image?.key ?? []);
    },
  });
  /** Each pull looks for its image's templates, so that must not take a pass over all. */
  const orderOf = (imageKey: string) =>
    new SortedIndex(
      [...byImageKey.get(imageKey)].flatMap((id) => {
        const created_at = bornAt(id);
        return created_at === undefined ? [] : { id, created_at };
      }),
    );

  const listed = (id: string, getName = deps.currentName): ListedTemplate | undefined => {
    const template = getTemplate(id);
    if (template !== undefined) {
      return {
        template_id: id,
        kind: template.kind,
        status: template.status,
        display_name: getName(template),
        project: template.project,
        shared: template.shared,
        variant_of: template.variant_of,
        artifact_id: template.artifact_id ?? "",
        image_info: template.image_info ?? "",
        origin_sandbox_id: template.origin_sandbox_id ?? "",
        created_at: template.created_at,
        labels: template.labels ?? {},
        purpose: template.purpose,
        image: template.image,
        last_error: template.last_error,
        updated_at: template.updated_at,
        view: () => deps.toView(template),
      };
    }
    const jobs = builds.of(id);
    const [first, ...others] = jobs;
    if (first === undefined) return undefined;
    const latest = others.reduce((a, b) => (isLater(b, a) ? b : a), first);
    const info = {
      ...deps.toPseudoTemplate(latest),
      created_at: firstRequestedAt(jobs) ?? latest.created_at,
    };
    return { ...info, view: () => info };
  };
  return {
    find: (id) => listed(id),
    listJobs: builds.of,
    builds: () =>
      (unordered ??= Array.from(all.from(), ({ id }) => listed(id, givenName)).filter(
        (template): template is ListedTemplate =>
          template !== undefined && template.variant_of === undefined,
      )),
    *from(key, imageKey) {
      for (const entry of (imageKey === undefined ? all : orderOf(imageKey)).from(key)) {
        const item = listed(entry.id);
        if (item !== undefined) yield { key: entry.key, item };
      }
    },
  };
}

/** Keeps the jobs of each template. */
function createBuilds(catalog: Catalog) {
  const byTemplate = new Map<string, Set<string>>();
  const getTemplate = new Map<string, string>();
  const add = ({ job_id, template_id, resource_type }: JobRecord): void => {
    if (resource_type !== "template") return;
    getTemplate.set(job_id, template_id);
    const jobs = byTemplate.get(template_id) ?? new Set();
    byTemplate.set(template_id, jobs.add(job_id));
  };
  for (const { value } of catalog.list("job", { owner: CLUSTER })) {
    if (value !== undefined) add(value);
  }
  return {
    templates: () => byTemplate.keys(),
    of: (templateId: string): JobRecord[] =>
      [...(byTemplate.get(templateId) ?? [])].flatMap(
        (id) => catalog.get(CLUSTER, "job", id)?.value ?? [],
      ),
    /** Returns the template whose jobs have changed. */
    note(entry: Entry): string | undefined {
      if (entry.kind !== "job") return undefined;
      const job = entry.value as JobRecord | undefined;
      if (job !== undefined) add(job);
      const templateId = getTemplate.get(entry.id);
      if (job !== undefined || templateId === undefined) return templateId;
      getTemplate.delete(entry.id);
      const jobs = byTemplate.get(templateId);
      jobs?.delete(entry.id);
      if (jobs?.size === 0) byTemplate.delete(templateId);
      return templateId;
    },
  };
}

/** Builds without a template record show the status of their job. */
const STATUSES = [...new Set([...TEMPLATE_STATUSES, ...JOB_STATUSES])];

/** @throws AppError invalid_request for an unknown status */
export function templateFilter(
  filter: {
    readonly kind?: TemplateInfo["kind"];
    readonly status?: string;
    readonly text?: string;
    readonly label?: string;
    readonly project?: string;
    readonly visible_to?: string;
    readonly artifact_id?: string;
    readonly image_key?: string;
  },
  listNames: (templateId: string) => readonly string[],
): (info: ListedTemplate) => boolean {
  const status = knownStatus(filter.status, STATUSES);
  const wanted = filter.text?.toLowerCase();
  const label = filter.label ? labelFilter(filter.label) : undefined;
  const viewer = { project: filter.visible_to };
  return (info) =>
    maySee(filter, info) &&
    maySeeTemplate(viewer, info) &&
    (filter.artifact_id === undefined
      ? info.variant_of === undefined
      : info.artifact_id === filter.artifact_id) &&
    (filter.image_key === undefined || info.image?.key === filter.image_key) &&
    (filter.kind === undefined || info.kind === filter.kind) &&
    (status === undefined || info.status === status) &&
    (wanted === undefined ||
      `${info.template_id} ${info.display_name} ${info.image_info} ${listNames(info.template_id).join(" ")}`
        .toLowerCase()
        .includes(wanted)) &&
    (label === undefined || label(info.labels));
}
