/** Reads templates from the catalog in memory. Other services look templates up through this. */
import {
  AppError,
  type ArtifactRecord,
  CLUSTER,
  type GuestNetworkMode,
  type JobRecord,
  type ReplicaStatus,
  type SortableTemplate,
  type TemplateInfo,
  type TemplateRecord,
  type TemplateService,
  describeVariants,
  durableFields,
  imageInfo,
  isInService,
  isShared,
  assertMayRun,
  mayRun,
  mayWorkIn,
  noticeView,
  pendingReplicas,
  pickFields,
  projectField,
  qualifiedName,
  purposeFields,
  renderRequest,
  sharingField,
  sleepField,
  storageOptions,
  toReplicaView,
  valuesIn,
  valuesOfBuild,
} from "../../../domain/index.ts";
import type { NodeDeps } from "../deps/node-deps.ts";
import { nodeWarning, type WarningDeps } from "../records/node-warning.ts";
import {
  BY_AGE,
  keyOfToken,
  matching,
  takePage,
  takeSortedPage,
  pageSize,
} from "../records/pages.ts";
import { listReplicas } from "../records/records.ts";
import { displayName, findTag, taggedId, templateNames } from "./template-names.ts";
import { findHeldBytes, type SizeStore } from "../artifacts/held-bytes.ts";
import { correctDigest } from "./image-origin.ts";
import { ImageTable } from "./image-table.ts";
import type { ImageSupply } from "../artifacts/image-supply.ts";
import { OwnSizes } from "./own-sizes.ts";
import {
  createTemplateList,
  templateFilter,
  type ListedTemplate,
  type TemplateList,
} from "./template-list.ts";

export interface TemplateReadDeps extends WarningDeps, NodeDeps<"random" | "catalog" | "nodes"> {
  readonly guestNetwork?: GuestNetworkMode;
  readonly store: SizeStore;
  readonly imageSupply?: Pick<ImageSupply, "findState">;
}

export interface TemplateReads extends Pick<
  TemplateService,
  | "list"
  | "get"
  | "storedRequest"
  | "givenValues"
  | "showsValues"
  | "assertRunnable"
  | "renderRequest"
  | "replicas"
  | "resolveRevision"
> {
  /** Finds the id that a filter means. Records may outlive their template, so it need not exist. */
  readonly filterId: (idOrName: string) => string;
  /** Templates and snapshots, also those whose build has made no record yet, in any order. */
  readonly builds: TemplateList["builds"];
  /** Finds a template or snapshot by its id, in constant time. A variant gives its template. */
  readonly findSortable: (id: string) => SortableTemplate | undefined;
  readonly getImageTable: () => ImageTable;
}

export function createTemplateReads(deps: TemplateReadDeps): TemplateReads {
  const { catalog } = deps;
  const record = {
    template: (id: string) => catalog.get(CLUSTER, "template", id)?.value,
    artifact: (id: string) => catalog.get(CLUSTER, "artifact", id)?.value,
  };
  const imageTable = new ImageTable(catalog);
  const listNames = (id: string) => {
    const template = record.template(id);
    return template ? imageTable.listShownNames(template) : [];
  };
  const ownSizes = new OwnSizes(catalog, deps.store);
  const templateInfo = (template: TemplateRecord): TemplateInfo => {
    const artifact = record.artifact(template.artifact_id ?? "");
    const artifact_disk_bytes = artifact && findHeldBytes(deps.store, artifact);
    const artifact_own_bytes = ownSizes.find(template);
    const image_state = deps.imageSupply?.findState(template);
    const view = templateView(
      {
        ...template,
        display_name: displayName(catalog, template),
        warning: nodeWarning(deps, template.warning, template.request.cube_network_config),
      },
      listReplicas(catalog, template.template_id),
      artifact,
    );
    const parent =
      template.variant_of === undefined ? undefined : record.template(template.variant_of);
    const image_names = imageTable.listShownNames(template);
    const isNameable = view.purpose === "image" && isInService(template) && parent === undefined;
    Object.assign(
      view,
      correctDigest(catalog, template, view),
      (isNameable || image_names.length > 0) && { image_names },
      describeVariants(template, record.template),
      image_state !== undefined && { image_state },
      parent && { shared: isShared(parent) },
      artifact !== undefined && { artifact_data_bytes: artifact.data_bytes },
      artifact_own_bytes !== undefined && { artifact_own_bytes },
    );
    return artifact_disk_bytes === undefined ? view : { ...view, artifact_disk_bytes };
  };
  const templates = createTemplateList({
    catalog,
    currentName: (template) => displayName(catalog, template),
    toView: templateInfo,
    toPseudoTemplate: pseudoTemplate,
  });
  /** Finds builds without a record, and names that have no tag. */
  const findListed = (id: string): ListedTemplate | undefined => {
    const build = templates.find(id);
    if (build !== undefined) return build;
    let named: ListedTemplate | undefined;
    for (const { item } of templates.from(undefined, { name: id })) {
      // The name may belong to another template by now.
      if (qualifiedName(item.project, item.display_name) !== id) continue;
      if (named === undefined || (named.status !== "READY" && item.status === "READY"))
        named = item;
    }
    return named;
  };
  const findTemplate = (idOrName: string): TemplateInfo => {
    const id = idOrName.trim();
    const found = record.template(id) ?? record.template(taggedId(catalog, id) ?? "");
    if (found !== undefined) return templateInfo(found);
    const info = findListed(id);
    if (info !== undefined) return info.view();
    throw new AppError("template_not_found", `template ${JSON.stringify(id)} not found`);
  };
  const filterId = (idOrName: string): string => {
    const id = idOrName.trim();
    if (record.template(id) !== undefined) return id;
    return findTag(catalog, id)?.template_id ?? findListed(id)?.template_id ?? id;
  };

  const stored = (id: string): TemplateRecord => {
    const template = record.template(findTemplate(id).template_id);
    if (template !== undefined) return template;
    throw new AppError("template_not_found", `template ${id} has no stored request yet`);
  };
  const toSortable = (template: ListedTemplate): SortableTemplate => ({
    template_id: template.template_id,
    project: template.project,
    status: template.status,
    display_name: template.display_name,
    image_info: template.image_info,
    image_names: listNames(template.template_id),
    origin_sandbox_id: template.origin_sandbox_id,
    artifact_data_bytes: record.artifact(template.artifact_id)?.data_bytes,
    updated_at: template.updated_at,
  });
  let revision = 0;
  catalog.subscribe(({ kind }) => {
    if (["template", "replica", "node", "tag"].includes(kind)) revision++;
  });
  deps.nodes.onChange(() => revision++);
  return {
    list({ limit, next_token, count_up_to, order, ...filter } = {}) {
      const after = order ? undefined : keyOfToken(next_token, BY_AGE);
      const listed = templates.from(after, filter);
      const rows = matching(listed, templateFilter(filter, listNames));
      const page = order
        ? takeSortedPage(rows, pageSize(limit), { order, next_token }, toSortable)
        : takePage(rows, pageSize(limit), BY_AGE, count_up_to);
      return { ...page, items: page.items.map((template) => template.view()) };
    },
    get: findTemplate,
    storedRequest: (id) => ({
      ...structuredClone(stored(id).request),
      request_id: deps.random.uuid(),
    }),
    givenValues(idOrTag) {
      const id = findTag(catalog, idOrTag)?.template_id ?? idOrTag;
      const requested = templates
        .listJobs(id)
        .map(({ request, commit, definition }) => ({ request, commit, definition }));
      const ofSteps = templates.listJobs(id).flatMap(valuesOfBuild);
      return [...valuesIn([record.template(id)?.request, requested]), ...ofSteps];
    },
    showsValues(idOrName, caller) {
      const template = record.template(filterId(idOrName));
      if (template === undefined) return false;
      const { kind, template_id, project, origin_token_id: token_id } = template;
      if (kind === "snapshot") return mayWorkIn(caller, { project, token_id });
      return mayRun(caller, templateNames(catalog, template_id));
    },
    assertRunnable: (id, caller) => assertMayRun(caller, () => templateNames(catalog, id)),
    renderRequest: (id, request) =>
      renderRequest({ request_id: deps.random.uuid(), ...request }, stored(id), deps),
    replicas(id) {
      const template = record.template(findTemplate(id).template_id);
      if (template === undefined) return [];
      const begun = listReplicas(catalog, template.template_id);
      return [
        ...begun.map(toReplicaView),
        ...pendingReplicas(template, begun, (node) => deps.nodes.get(node)),
      ];
    },
    resolveRevision: () => revision,
    filterId,
    findSortable(id) {
      const found = templates.find(record.template(id)?.variant_of ?? id);
      return found && toSortable(found);
    },
    getImageTable: () => imageTable,
    builds: () => templates.builds(),
  };
}

/** Only snapshots and committed templates have these fields. */
const SAVED_SANDBOX_FIELDS = [
  "origin_node_id",
  "storage_backend",
  "retain",
  "rootfs_size_bytes_at_snapshot",
] as const;

function templateView(
  template: TemplateRecord,
  replicas: readonly ReplicaStatus[],
  artifact: ArtifactRecord | undefined,
): TemplateInfo {
  return {
    template_id: template.template_id,
    instance_type: template.instance_type,
    version: template.version,
    status: template.status,
    kind: template.kind,
    display_name: template.display_name ?? "",
    ...projectField(template),
    ...sharingField(template),
    labels: template.labels ?? {},
    ...purposeFields(template),
    protected: template.protected ?? false,
    ...sleepField(template),
    ...durableFields(template),
    last_error: template.last_error,
    warning: template.warning ?? "",
    ...noticeView(template.retention_notice),
    origin_sandbox_id: template.origin_sandbox_id ?? "",
    parent_id: template.parent_id ?? "",
    ...pickFields(template, SAVED_SANDBOX_FIELDS),
    created_at: template.created_at,
    updated_at: template.updated_at,
    image_info: template.image_info ?? "",
    job_id: template.job_id ?? "",
    artifact_id: template.artifact_id ?? "",
    artifact_digest: artifact?.digest ?? "",
    artifact_size_bytes: artifact?.ext4_size_bytes ?? 0,
    replicas: replicas.map(toReplicaView),
    desired_nodes: template.desired_nodes,
    ...storageOptions(template),
    cube_egress_ca_baked: artifact?.cube_egress_ca_baked ?? false,
    cube_egress_ca_fingerprint: artifact?.cube_egress_ca_fingerprint ?? "",
    cube_egress_ca_targets_written: artifact?.cube_egress_ca_targets_written ?? 0,
  };
}

/** Describes a build whose template has no record yet. The status comes from the job. */
function pseudoTemplate(job: JobRecord): TemplateInfo {
  return {
    template_id: job.template_id,
    instance_type: job.instance_type,
    version: "v2",
    // No record follows a failed job, whatever status the job had reached for its template.
    status: job.status === "FAILED" ? job.status : job.template_status || job.status,
    kind: "template",
    display_name: job.request?.display_name ?? job.display_name ?? "",
    ...projectField(job),
    // The commit of a project's sandbox gets its owner only with its record.
    shared: false,
    ...pickFields(job, ["variant_of"]),
    labels: job.request?.labels ?? {},
    ...purposeFields(job),
    protected: false,
    last_error: job.error_message,
    warning: job.warning ?? "",
    origin_sandbox_id: job.sandbox_id ?? "",
    parent_id: "",
    created_at: job.created_at,
    updated_at: job.updated_at,
    image_info: imageInfo(job.source_image_ref ?? "", job.source_image_digest ?? ""),
    job_id: job.job_id,
    artifact_id: job.artifact_id ?? "",
    artifact_digest: "",
    artifact_size_bytes: 0,
    replicas: [],
    desired_nodes: [],
    ...storageOptions(job.request),
    cube_egress_ca_baked: false,
    cube_egress_ca_fingerprint: "",
    cube_egress_ca_targets_written: 0,
  };
}
