/** Responses in the JSON format of CubeSandbox's own service, which `--json` prints. */
import { isActiveJob } from "../../domain/core.ts";
import type {
  JobInfo,
  NetworkConfig,
  RenderedRequest,
  SnapshotInfo,
  SnapshotOperation,
  StorageList,
  TemplateInfo,
} from "../../domain/index.ts";
import { newKey } from "../kit/template-args.ts";
import type { ResponseOf } from "../../client/api/route-types.ts";

/** Leaves out what is blank. */
const filled = <T extends object>(fields: T): Partial<T> =>
  Object.fromEntries(
    Object.entries(fields).filter(([, value]) => value !== undefined && value !== ""),
  ) as Partial<T>;

/** Whole seconds, which scripts parse as `%Y-%m-%dT%H:%M:%SZ`. */
export const timeText = (time: string): string => time.replace(/\.\d+Z$/, "Z");

export const envelope = <T extends object>(fields: T) => ({
  requestID: newKey(),
  ret: { ret_code: 200, ret_msg: "success" },
  ...fields,
});

/** Hex digits that identify the root filesystem's bytes. */
export const digestHex = (digest: string): string => digest.replace(/^sha256:/, "");

export const jobResponse = (job: JobInfo) =>
  filled({
    job_id: job.job_id,
    template_id: job.template_id,
    request_id: job.request_id,
    sandbox_id: job.sandbox_id,
    resource_type: job.resource_type,
    resource_id: job.resource_id,
    attempt_no: job.attempt_no,
    retry_of_job_id: job.retry_of_job_id,
    operation: job.operation,
    redo_mode: job.redo_mode,
    redo_scope: job.redo_scope,
    resume_phase: job.resume_phase,
    artifact_id: job.artifact_id,
    template_spec_fingerprint: job.template_spec_fingerprint,
    status: job.status,
    phase: job.phase,
    progress: Math.floor(job.progress),
    error_message: job.error_message,
    expected_node_count: job.expected_node_count,
    ready_node_count: job.ready_node_count,
    failed_node_count: job.failed_node_count,
    template_status: job.template_status,
    artifact_status: job.artifact_status,
    pull_total_bytes: job.pull_total_bytes,
    pull_downloaded_bytes: job.pull_downloaded_bytes,
    pull_total_layers: job.pull_total_layers,
    pull_completed_layers: job.pull_completed_layers,
    pull_speed_bps: job.pull_speed_bps,
    artifact: artifactResponse(job),
  });

const artifactResponse = (job: JobInfo) =>
  job.artifact_id === undefined || job.artifact_status === undefined
    ? undefined
    : filled({
        artifact_id: job.artifact_id,
        template_spec_fingerprint: job.template_spec_fingerprint,
        source_image_ref: job.source_image_ref,
        source_image_digest: job.source_image_digest,
        ext4_sha256: digestHex(job.artifact_digest),
        writable_layer_size: job.writable_layer_size,
        status: job.artifact_status,
      });

/** Builds of sandboxes' commits have statuses of their own. */
export const toBuildStatus = (job: JobInfo): "building" | "ready" | "error" =>
  isActiveJob(job) ? "building" : job.status === "READY" ? "ready" : "error";

export const buildResponse = (job: JobInfo) =>
  filled({
    build_id: job.job_id,
    template_id: job.template_id,
    attempt_no: job.attempt_no,
    retry_of_job_id: job.retry_of_job_id,
    status: toBuildStatus(job),
    progress: Math.floor(job.progress),
    message: job.error_message,
  });

export const templateSummary = (template: TemplateInfo) =>
  filled({
    template_id: template.template_id,
    instance_type: template.instance_type,
    version: template.version,
    status: template.status,
    last_error: template.last_error,
    display_name: template.display_name,
    created_at: timeText(template.created_at),
    image_info: template.image_info,
    job_id: template.job_id,
  });

export type TemplateDetail = ResponseOf<"GET /v1/templates/{id}">;

export const templateResponse = (template: TemplateDetail) => ({
  ...templateSummary(template),
  replicas: template.replicas,
  ...(template.create_request === undefined ? {} : { create_request: template.create_request }),
  cube_egress_ca_baked: template.cube_egress_ca_baked,
  cube_egress_ca_fingerprint: template.cube_egress_ca_fingerprint,
  cube_egress_ca_targets_written: template.cube_egress_ca_targets_written,
});

export const renderResponse = (request: RenderedRequest) => ({
  api_request: request.api_request,
  merged_request: request.merged_request,
  cubelet_request: request.host_request,
});

export const snapshotResponse = (snapshot: SnapshotInfo) => {
  const { parent_id: _parent, protected: _protected, ...fields } = snapshot;
  const { created_at: created, updated_at: updated } = snapshot;
  return filled({ ...fields, created_at: timeText(created), updated_at: timeText(updated) });
};

export const operationResponse = (operation: SnapshotOperation) => {
  const { nodes: _nodes, skipped: _skipped, ...fields } = operation;
  return filled(fields);
};

export const storageResponse = ({ items }: StorageList) =>
  items.map((report) => ({
    node_id: report.node_id,
    node_ip: report.node_ip,
    usage_pct: report.usage_pct,
    mode: report.mode,
    last_error: report.last_error,
    last_updated_at: report.last_updated_at,
  }));

/** The rules for the network in one line. */
export function networkText(config: NetworkConfig | undefined): string {
  const { allow_internet_access: allowed, allow_out = [], deny_out = [] } = config ?? {};
  const access = allowed === undefined ? "default(true)" : String(allowed);
  const [allow, deny] = [allow_out, deny_out].map((all) => `[${all.join(" ")}]`);
  return `allow_internet_access=${access} allow_out=${allow} deny_out=${deny} rules=0`;
}
