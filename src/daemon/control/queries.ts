/** Answers queries from the catalog in memory. */
import {
  AppError,
  CLUSTER,
  JOB_STATUSES,
  imageInfo,
  isActiveJob,
  knownStatus,
  networkWarning,
  pendingReplicas,
  readyNodeCount,
  renderRequest,
  valuesIn,
  valuesOfBuild,
  shownNotice,
  type AccessTokenList,
  type ArtifactInfo,
  type ArtifactRecord,
  type ArtifactStore,
  type Catalog,
  type ClusterView,
  type JobInfo,
  type JobLogLine,
  type JobRecord,
  type NetworkConfig,
  type Queries,
  type Random,
  type RefusedMessage,
  type ReplicaStatus,
  type RuntimeDriver,
  type SwarmView,
  type TemplateInfo,
  type TemplateRecord,
  type VolumeQueries,
} from "../../domain/index.ts";
import type { Collection } from "./artifacts/collection.ts";
import type { AuditTrail } from "./access/audit-trail.ts";
import type { PackageLists } from "./artifacts/package-lists.ts";
import type { Provenances } from "./artifacts/provenance.ts";
import type { Compat } from "./replicas/compat.ts";
import { onlyCopies } from "./replicas/only-copies.ts";
import type { StorageView } from "./disk/view.ts";
import type { EventHub } from "./records/events.ts";
import type { ClusterRefs } from "./refs/ref-rpc.ts";
import { readClusterLog, type JobLog, type LogRange } from "./jobs/job-log.ts";
import type { Nodes } from "./records/nodes.ts";
import type { ResnapshotWorker } from "./replicas/resnapshot.ts";
import { createJobList } from "./jobs/job-list.ts";
import { withoutRecord } from "./jobs/find-jobs.ts";
import { BY_AGE, keyOfToken, pageOf, pageSize, wantsPage, type Row } from "./records/pages.ts";
import { replicasOf, type Records } from "./records/records.ts";
import { previewRedo } from "./templates/redo.ts";
import { createSandboxQueries, type SandboxQueryDeps } from "./sandboxes/sandbox-queries.ts";
import { createSnapshotQueries } from "./snapshots/snapshot-queries.ts";
import { createOverview } from "./overview.ts";
import {
  createTemplateList,
  templateFilter,
  type ListedTemplate,
} from "./templates/template-list.ts";
import { createTagQueries, displayName, taggedId, tagOf } from "./templates/tag-queries.ts";

export interface QueryDeps extends SandboxQueryDeps {
  readonly catalog: Catalog;
  readonly records: Records;
  readonly nodes: Nodes;
  /** Asks another node for its lines of a job's log. @throws AppError peer_unreachable */
  readonly askJobLog: (
    nodeId: string,
    jobId: string,
    range: LogRange,
  ) => Promise<readonly JobLogLine[]>;
  readonly collection: Pick<Collection, "whyArtifact" | "whyTemplate">;
  readonly provenances: Pick<Provenances, "statusOf">;
  readonly packageLists: Pick<PackageLists, "read">;
  readonly compat: Pick<Compat, "matrix" | "preview">;
  readonly resnapshot: Pick<ResnapshotWorker, "view">;
  readonly clusterRefs: Pick<ClusterRefs, "find">;
  readonly store: Pick<ArtifactStore, "diskBytes">;
  readonly cluster: () => ClusterView;
  readonly caughtUp?: Queries["caughtUp"];
  readonly swarms: () => readonly SwarmView[];
  readonly refusedMessages: () => readonly RefusedMessage[];
  readonly storage: StorageView;
  readonly volumeService: VolumeQueries;
  readonly accessTokens: () => AccessTokenList;
  readonly auditTrail: Pick<AuditTrail, "search" | "verify">;
  readonly hub: EventHub;
  readonly jobLog: JobLog;
  readonly random: Random;
  /** True if guests on this node never get a network, whatever their request says. */
  readonly isolateGuests: boolean;
  readonly driver: Pick<RuntimeDriver, "name" | "capabilities">;
  /** True if the configuration makes this a node that runs no sandboxes. */
  readonly rootfsOnly: boolean;
}

export function createQueries(deps: QueryDeps): Queries {
  const { catalog, hub, jobLog } = deps;
  const nodeId = deps.nodes.self;
  const record = {
    template: (id: string) => catalog.get(CLUSTER, "template", id)?.value,
    job: (id: string) => catalog.get(CLUSTER, "job", id)?.value,
    artifact: (id: string) => catalog.get(CLUSTER, "artifact", id)?.value,
  };
  const replicas = (id: string): ReplicaStatus[] => replicasOf(catalog, id);

  /** Adds network rules that this node does not apply to a stored warning. */
  const warningOf = (stored = "", network?: NetworkConfig): string | undefined =>
    [stored, networkWarning(network, deps.driver, deps.isolateGuests)]
      .filter((part) => part !== "")
      .join("; ") || undefined;
  /** Space on this node's disk; nothing if the bytes are not here. */
  const onDisk = (digest = ""): number | undefined =>
    digest === "" ? undefined : deps.store.diskBytes(digest);
  const templateInfo = (template: TemplateRecord): TemplateInfo => {
    const artifact = record.artifact(template.artifact_id ?? "");
    const artifact_disk_bytes = onDisk(artifact?.digest);
    const view = templateView(
      {
        ...template,
        display_name: displayName(catalog, template),
        warning: warningOf(template.warning, template.request.cube_network_config),
      },
      replicas(template.template_id),
      artifact,
    );
    return artifact_disk_bytes === undefined ? view : { ...view, artifact_disk_bytes };
  };
  const jobInfo = (job: JobRecord): JobInfo =>
    jobView(
      { ...job, warning: warningOf(job.warning, job.request?.cube_network_config) },
      catalog,
      record.artifact(job.artifact_id ?? ""),
    );
  const knownArtifact = (id: string): ArtifactRecord => {
    const artifact = record.artifact(id);
    if (artifact !== undefined) return artifact;
    throw new AppError("artifact_not_found", `artifact ${JSON.stringify(id)} not found`);
  };
  const artifactInfo = ({ download_token, ...artifact }: ArtifactRecord): ArtifactInfo => {
    const disk_bytes = onDisk(artifact.digest);
    const holdings = [...catalog.list("holding", { id: artifact.artifact_id })];
    const holders = holdings.map(({ owner }) => owner);
    return { ...artifact, holders, ...(disk_bytes === undefined ? {} : { disk_bytes }) };
  };

  const templates = createTemplateList({
    catalog,
    nameOf: (template) => displayName(catalog, template),
    viewOf: templateInfo,
    pseudoOf: pseudoTemplate,
  });
  const jobs = createJobList(catalog);
  /** Looks for builds and names that no tag knows. */
  const findListed = (id: string): ListedTemplate | undefined => {
    let named: ListedTemplate | undefined;
    for (const { item } of id === "" ? [] : templates.from()) {
      if (item.template_id === id) return item;
      if (item.kind !== "template" || item.display_name !== id) continue;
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
  /** Finds the id that a filter means. Records may outlive their template, so it need not exist. */
  const idMeant = (idOrName: string): string => {
    const id = idOrName.trim();
    if (record.template(id) !== undefined) return id;
    return tagOf(catalog, id)?.template_id ?? findListed(id)?.template_id ?? id;
  };

  const stored = (id: string): TemplateRecord => {
    const template = record.template(findTemplate(id).template_id);
    if (template !== undefined) return template;
    throw new AppError("template_not_found", `template ${id} has no stored request yet`);
  };
  const snapshots = createSnapshotQueries(deps);
  let revision = 0;
  catalog.subscribe(({ kind }) => {
    if (["template", "replica", "node", "tag"].includes(kind)) revision++;
  });
  deps.nodes.onChange(() => revision++);
  const queries: Queries = {
    nodeId,
    overview: () =>
      createOverview({
        queries,
        builds: templates.builds(),
        jobs: [...deps.records.list("job")],
        jobOf: record.job,
        rootfsOnly: deps.rootfsOnly,
      }),
    listTemplates({ limit, next_token, ...filter } = {}) {
      const rows = matching(templates.from(keyOfToken(next_token, BY_AGE)), templateFilter(filter));
      const page = pageOf(rows, pageSize(limit), BY_AGE);
      return { ...page, items: page.items.map((one) => one.view()) };
    },
    template: findTemplate,
    templateRequest: (id) => ({
      ...structuredClone(stored(id).request),
      request_id: deps.random.uuid(),
    }),
    givenValues(idOrTag) {
      const id = tagOf(catalog, idOrTag)?.template_id ?? idOrTag;
      const asked = templates
        .jobsOf(id)
        .map(({ request, commit, definition }) => ({ request, commit, definition }));
      const ofSteps = templates.jobsOf(id).flatMap(valuesOfBuild);
      return [...valuesIn([record.template(id)?.request, asked]), ...ofSteps];
    },
    renderRequest: (id, request) =>
      renderRequest({ request_id: deps.random.uuid(), ...request }, stored(id), deps),
    replicas(id) {
      const template = record.template(findTemplate(id).template_id);
      if (template === undefined) return [];
      const begun = replicas(template.template_id);
      return [...begun, ...pendingReplicas(template, begun, (node) => deps.nodes.get(node))];
    },
    redoPreview: (id, request) => previewRedo({ ...deps, queries }, id, request),
    listJobs({ limit, next_token, ...filter } = {}) {
      const status = knownStatus(filter.status, JOB_STATUSES);
      const id = filter.template_id === undefined ? undefined : idMeant(filter.template_id);
      const rows = matching(
        jobs.from(keyOfToken(next_token)),
        (job) =>
          (status === undefined || job.status === status) &&
          (id === undefined || job.template_id === id),
      );
      const page = pageOf(rows, pageSize(limit));
      return { ...page, items: page.items.map(jobInfo) };
    },
    job(id) {
      const job = record.job(id);
      if (job === undefined) {
        throw new AppError("job_not_found", `job ${JSON.stringify(id)} not found`);
      }
      return jobInfo(job);
    },
    async jobLog(id, options = {}) {
      const job = queries.job(id);
      const node = options.node === undefined ? {} : { node: queries.node(options.node).node_id };
      const sources = { self: nodeId, jobLog, ask: deps.askJobLog };
      return readClusterLog(sources, job, { ...options, ...node });
    },
    artifact: (id) => artifactInfo(knownArtifact(id)),
    provenanceStatus: async (id) => deps.provenances.statusOf(knownArtifact(id)),
    packages: async (id) => deps.packageLists.read(knownArtifact(id)),
    listArtifacts(page = {}) {
      const after = keyOfToken(page.next_token);
      const rows = artifactsFrom(catalog, after);
      const found = pageOf(rows, wantsPage(page) ? pageSize(page.limit) : Infinity);
      return { ...found, items: found.items.map(artifactInfo) };
    },
    ...snapshots,
    lineage: (id) => snapshots.lineage(id === undefined ? undefined : idMeant(id)),
    ...createTagQueries(catalog),
    whyArtifact: (id) => deps.collection.whyArtifact(id),
    async whyTemplate(id) {
      const template = record.template(findTemplate(id).template_id);
      if (template !== undefined) return deps.collection.whyTemplate(template);
      throw withoutRecord(deps.records, findTemplate(id).template_id);
    },
    async runtimeRefs(id) {
      const found = await deps.clusterRefs.find({ templateId: findTemplate(id).template_id });
      const { refs, count, unanswered } = found;
      return { items: refs, count, unanswered };
    },
    async runtimeRefOf(sandboxId) {
      const { refs, unanswered } = await deps.clusterRefs.find({ sandboxId });
      const [newest] = [...refs].sort((a, b) => (a.attached_at < b.attached_at ? 1 : -1));
      if (newest !== undefined) return newest;
      const silent = unanswered.map(({ node_id }) => node_id).sort();
      throw new AppError(
        "runtime_ref_not_found",
        `sandbox ${JSON.stringify(sandboxId)} has no active runtime ref` +
          (silent.length === 0 ? "" : `; no answer from ${silent.join(", ")}`),
        { meta: { unanswered: silent } },
      );
    },
    cluster: () => deps.cluster(),
    onlyCopies: (node) => onlyCopies(deps, node),
    refusedMessages: () => deps.refusedMessages(),
    caughtUp: deps.caughtUp,
    swarms(artifactId) {
      const all = deps.swarms();
      if (artifactId === undefined) return all;
      queries.artifact(artifactId);
      return all.filter((swarm) => swarm.artifact_id === artifactId);
    },
    compat: ({ template_id, ...page } = {}) =>
      deps.compat.matrix(
        template_id === undefined ? page : { ...page, template_id: idMeant(template_id) },
      ),
    compatPreview: (upgrade) => deps.compat.preview(upgrade),
    resnapshot: () => deps.resnapshot.view(),
    nodes: () => deps.nodes.all(),
    node(idOrAddress) {
      const node = deps.nodes.get(idOrAddress === "self" ? nodeId : idOrAddress);
      if (node !== undefined) return node;
      const [found, other] = deps.nodes.all().filter(({ node_ip }) => node_ip === idOrAddress);
      if (found !== undefined && other === undefined) return found;
      const why = found === undefined ? "not found" : "is the address of several nodes: give an id";
      throw new AppError("node_not_found", `node ${JSON.stringify(idOrAddress)} ${why}`);
    },
    storage: () => deps.storage.list(),
    refreshStorage: (options) => deps.storage.refresh(options),
    ...createSandboxQueries(deps),
    listVolumes: () => deps.volumeService.listVolumes(),
    volume: (name) => deps.volumeService.volume(name),
    accessTokens: () => deps.accessTokens(),
    audit: (request) => deps.auditTrail.search(request),
    verifyAudit: (id) => deps.auditTrail.verify(id),
    subscribe: (listener) => hub.subscribe(listener),
    eventsSince: (id) => hub.since(id),
    lastEventId: () => hub.lastId(),
    resolveRevision: () => revision,
  };
  return queries;
}

function* matching<T>(rows: Iterable<Row<T>>, isWanted: (item: T) => boolean): Iterable<Row<T>> {
  for (const row of rows) if (isWanted(row.item)) yield row;
}

function* artifactsFrom(catalog: Catalog, after?: string): Iterable<Row<ArtifactRecord>> {
  const start = after === undefined ? {} : { after };
  for (const { id, value } of catalog.list("artifact", { owner: CLUSTER, ...start })) {
    if (value !== undefined) yield { key: id, item: value };
  }
}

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
    labels: template.labels ?? {},
    protected: template.protected ?? false,
    last_error: template.last_error,
    warning: template.warning ?? "",
    ...shownNotice(template.retention_notice),
    origin_sandbox_id: template.origin_sandbox_id ?? "",
    parent_id: template.parent_id ?? "",
    created_at: template.created_at,
    updated_at: template.updated_at,
    image_info: template.image_info ?? "",
    job_id: template.job_id ?? "",
    artifact_id: template.artifact_id ?? "",
    artifact_digest: artifact?.digest ?? "",
    artifact_size_bytes: artifact?.ext4_size_bytes ?? 0,
    replicas: [...replicas],
    desired_nodes: template.desired_nodes,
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
    status: job.template_status || job.status || "PENDING",
    kind: "template",
    display_name: job.request?.display_name ?? job.display_name ?? "",
    labels: job.request?.labels ?? {},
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
    cube_egress_ca_baked: false,
    cube_egress_ca_fingerprint: "",
    cube_egress_ca_targets_written: 0,
  };
}

function jobView(
  { request, definition, build, trace, ...job }: JobRecord,
  catalog: Catalog,
  artifact: ArtifactRecord | undefined,
): JobInfo {
  let progress;
  for (const { owner, value } of catalog.list("job-progress", { id: job.job_id })) {
    if (progress === undefined || owner === job.worked_by) progress = value;
  }
  return {
    ...job,
    ready_node_count: readyNodeCount(job),
    pull_total_bytes: progress?.pull_total_bytes ?? 0,
    pull_downloaded_bytes: progress?.pull_downloaded_bytes ?? 0,
    pull_total_layers: progress?.pull_total_layers ?? 0,
    pull_completed_layers: progress?.pull_completed_layers ?? 0,
    pull_speed_bps: isActiveJob(job) ? (progress?.pull_speed_bps ?? 0) : 0,
    written_bytes: progress?.written_bytes ?? 0,
    entries: progress?.entries ?? 0,
    phase_ratio: isActiveJob(job) ? (progress?.phase_ratio ?? 0) : 1,
    note: isActiveJob(job) ? (progress?.note ?? "") : "",
    artifact_digest: artifact?.digest ?? "",
  };
}
