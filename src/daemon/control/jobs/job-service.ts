/** Reads jobs from the catalog in memory, and their logs from the nodes that worked on them. */
import {
  AppError,
  CLUSTER,
  JOB_STATUSES,
  isActiveJob,
  hasText,
  knownStatus,
  readyNodeCount,
  maySee,
  type ArtifactRecord,
  type Catalog,
  type JobInfo,
  type JobRecord,
  type JobService,
  type NodeService,
  type SortableJob,
  type SortableTemplate,
} from "../../../domain/index.ts";
import type { NodeDeps } from "../deps/node-deps.ts";
import type { CancelJob } from "./job-cancel.ts";
import { createJobList } from "./job-list.ts";
import { readClusterLog, type JobLog } from "./job-log.ts";
import type { JobRpc } from "./job-rpc.ts";
import { nodeWarning, type WarningDeps } from "../records/node-warning.ts";
import { keyOfToken, matching, takePage, takeSortedPage, pageSize } from "../records/pages.ts";

export interface JobServiceDeps extends WarningDeps, NodeDeps<"nodeId" | "catalog"> {
  readonly jobLog: JobLog;
  readonly jobRpc: Pick<JobRpc, "jobLog">;
  readonly cancelJob: CancelJob;
  readonly nodeService: Pick<NodeService, "get">;
  /** Finds the id that a template's id, tag or name means. */
  readonly filterId: (idOrName: string) => string;
  readonly findSortable: (templateId: string) => SortableTemplate | undefined;
}

export function createJobService(deps: JobServiceDeps): JobService {
  const { catalog, jobLog, jobRpc, nodeService, filterId } = deps;
  const jobs = createJobList(catalog);
  const jobInfo = (job: JobRecord): JobInfo =>
    jobView(
      { ...job, warning: nodeWarning(deps, job.warning, job.request?.cube_network_config) },
      catalog,
      catalog.get(CLUSTER, "artifact", job.artifact_id ?? "")?.value,
    );
  const get = (id: string): JobInfo => {
    const job = catalog.get(CLUSTER, "job", id)?.value;
    if (job !== undefined) return jobInfo(job);
    throw new AppError("job_not_found", `job ${JSON.stringify(id)} not found`);
  };
  const toSortable = (job: JobRecord): SortableJob => ({
    job,
    findSubject: () => deps.findSortable(job.resource_id),
  });
  const mentions = (job: JobRecord, text: string): boolean => {
    const requested = job.request?.display_name ?? job.display_name;
    if (hasText(text, job.job_id, job.template_id, job.source_image_ref, requested)) return true;
    // Lists show the present name of the job's template.
    const { display_name, image_info, image_names = [] } = deps.findSortable(job.resource_id) ?? {};
    return hasText(text, display_name, image_info, ...image_names);
  };
  return {
    get,
    list({ limit, next_token, count_up_to, order, text, ...filter } = {}) {
      const status = knownStatus(filter.status, JOB_STATUSES);
      const id = filter.template_id === undefined ? undefined : filterId(filter.template_id);
      const rows = matching(
        jobs.from(order ? undefined : keyOfToken(next_token), {
          template_id: id,
          project: filter.project,
        }),
        (job) =>
          (status === undefined || job.status === status) &&
          maySee(filter, job) &&
          (id === undefined || job.template_id === id) &&
          (text === undefined || mentions(job, text)),
      );
      const page = order
        ? takeSortedPage(rows, pageSize(limit), { order, next_token }, toSortable)
        : takePage(rows, pageSize(limit), "", count_up_to);
      return { ...page, items: page.items.map(jobInfo) };
    },
    async log(id, options = {}) {
      const job = get(id);
      const node =
        options.node === undefined ? {} : { node: nodeService.get(options.node).node_id };
      const sources = { self: deps.nodeId, jobLog, fetchLines: jobRpc.jobLog.bind(jobRpc) };
      return readClusterLog(sources, job, { ...options, ...node });
    },
    async cancel(id, context) {
      await deps.cancelJob(id, context.actor);
      return get(id);
    },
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
    ...(isActiveJob(job) && progress?.waiting_for && { waiting_for: progress.waiting_for }),
    ...(isActiveJob(job) && progress?.registry_wait && { registry_wait: progress.registry_wait }),
    artifact_digest: artifact?.digest ?? "",
  };
}
