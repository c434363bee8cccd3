/**
 * Keeps the order of templates in lists, together with builds whose template has no record yet. A
 * build and its template have the same sort position. Creates full views only for the returned
 * items, because a view copies its replicas, which is too slow for thousands.
 */
import {
  defineIndex,
  qualifiedName,
  JOBS_BY_TEMPLATE,
  pickLast,
  type IndexRow,
  CLUSTER,
  JOB_STATUSES,
  TEMPLATE_STATUSES,
  knownStatus,
  labelFilter,
  maySee,
  maySeeTemplate,
  type Build,
  type JobRecord,
  type TemplateInfo,
  type TemplateRecord,
  type TemplatePurpose,
} from "../../../domain/index.ts";
import type { NodeDeps } from "../deps/node-deps.ts";
import { firstRequestedAt } from "../jobs/find-jobs.ts";
import { listNewestFirst, toAgeKey, type Row } from "../records/pages.ts";
import { listOwnerKeys, listViewerKeys } from "./owner-keys.ts";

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

interface Selection {
  readonly kind?: TemplateInfo["kind"] | undefined;
  readonly project?: string | undefined;
  readonly visible_to?: string | undefined;
  readonly image_key?: string | undefined;
  /** The qualified name that a template was given. */
  readonly name?: string | undefined;
}

export interface TemplateList {
  /**
   * Templates and builds without a record behind `key`, newest first.
   * @param selection leaves out most templates that do not match it
   */
  from(key?: string, selection?: Selection): Iterable<Row<ListedTemplate>>;
  find(templateId: string): ListedTemplate | undefined;
  /** All of them in no order, each with the name that it was made for. */
  builds(): readonly Build[];
  /** Jobs that have worked on the template. */
  listJobs(templateId: string): readonly JobRecord[];
}

const givenName = (template: TemplateRecord): string => template.display_name ?? "";

const isLater = (a: JobRecord, b: JobRecord): boolean =>
  a.created_at === b.created_at ? a.job_id > b.job_id : a.created_at > b.created_at;

/** Lists the keys under which `toSelectedKeys` finds a template. */
function toListKeys(
  template: Pick<TemplateRecord, "kind" | "project" | "shared" | "image" | "display_name">,
): string[] {
  const { kind, project, image, display_name: name } = template;
  const keys = listOwnerKeys(template).map((owner) => `${kind} ${owner}`);
  if (image?.key !== undefined) keys.push(`image ${image.key}`);
  if (name && kind === "template") keys.push(`name ${qualifiedName(project, name)}`);
  return keys;
}

function toSelectedKeys({ kind, project, visible_to, image_key, name }: Selection): string[] {
  if (name !== undefined) return [`name ${name}`];
  if (image_key !== undefined) return [`image ${image_key}`];
  const owners = project === undefined ? listViewerKeys(visible_to) : [project];
  return (kind === undefined ? ["template", "snapshot"] : [kind]).flatMap((listed) =>
    owners.map((owner) => `${listed} ${owner}`),
  );
}

const TEMPLATES_BY_AGE = defineIndex("template", toListKeys, {
  // An import is new here, however old the template is.
  getPosition: ({ imported_at, created_at, template_id }) =>
    toAgeKey(imported_at ?? created_at, template_id),
});

/** The jobs of templates without a record. */
const BUILDS_BY_AGE = defineIndex(
  "job",
  (job, { catalog }) => {
    const { resource_type, template_id, project, image, request } = job;
    if (resource_type !== "template" || catalog.get(CLUSTER, "template", template_id)?.value)
      return [];
    const display_name = request?.display_name ?? job.display_name;
    return toListKeys({ kind: "template", project, image, display_name });
  },
  {
    getPosition: ({ created_at, template_id }) => toAgeKey(created_at, template_id),
    follows: { kind: "template", by: JOBS_BY_TEMPLATE },
  },
);

export function createTemplateList(deps: TemplateListDeps): TemplateList {
  const { catalog } = deps;
  const getTemplate = (id: string) => catalog.get(CLUSTER, "template", id)?.value;
  const listJobs = (id: string) =>
    catalog
      .index(JOBS_BY_TEMPLATE)
      .list(id)
      .filter(({ resource_type }) => resource_type === "template");
  /** Yields ids. A build has a row for each job, of which that of the first job counts. */
  function* listIds(after?: string, selection: Selection = {}): Generator<Row<string>> {
    const keys = toSelectedKeys(selection);
    const findBefore = (position: string | undefined) =>
      pickLast<IndexRow<TemplateRecord | JobRecord>>(
        keys.flatMap((key) => [
          catalog.index(TEMPLATES_BY_AGE).findBefore(key, position),
          catalog.index(BUILDS_BY_AGE).findBefore(key, position),
        ]),
      );
    for (const { key, item } of listNewestFirst(findBefore, after)) {
      const { template_id: id, created_at } = item;
      if (getTemplate(id) !== undefined || created_at === firstRequestedAt(listJobs(id)))
        yield { key, item: id };
    }
  }
  /** Each open status page reads this list, and most changes of the catalog leave it alone. */
  let unordered: readonly Build[] | undefined;
  catalog.subscribe(({ kind }) => {
    if (kind === "template" || kind === "job") unordered = undefined;
  });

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
    const jobs = listJobs(id);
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
    listJobs,
    builds: () =>
      (unordered ??= Array.from(listIds(), ({ item: id }) => listed(id, givenName)).filter(
        (template): template is ListedTemplate =>
          template !== undefined && template.variant_of === undefined,
      )),
    *from(after, selection) {
      for (const { key, item: id } of listIds(after, selection)) {
        const item = listed(id);
        if (item !== undefined) yield { key, item };
      }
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
