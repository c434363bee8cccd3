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

export const templateSummary = (one: TemplateInfo) =>
  filled({
    template_id: one.template_id,
    instance_type: one.instance_type,
    version: one.version,
    status: one.status,
    last_error: one.last_error,
    display_name: one.display_name,
    created_at: timeText(one.created_at),
    image_info: one.image_info,
    job_id: one.job_id,
  });

export type TemplateDetail = ResponseOf<"GET /v1/templates/{id}">;

export const templateResponse = (one: TemplateDetail) => ({
  ...templateSummary(one),
  replicas: one.replicas,
  ...(one.create_request === undefined ? {} : { create_request: one.create_request }),
  cube_egress_ca_baked: one.cube_egress_ca_baked,
  cube_egress_ca_fingerprint: one.cube_egress_ca_fingerprint,
  cube_egress_ca_targets_written: one.cube_egress_ca_targets_written,
});

export const renderResponse = (one: RenderedRequest) => ({
  api_request: one.api_request,
  merged_request: one.merged_request,
  cubelet_request: one.host_request,
});

export const snapshotResponse = (one: SnapshotInfo) => {
  const { parent_id: _parent, protected: _protected, ...fields } = one;
  const { created_at: created, updated_at: updated } = one;
  return filled({ ...fields, created_at: timeText(created), updated_at: timeText(updated) });
};

export const operationResponse = (one: SnapshotOperation) => {
  const { nodes: _nodes, skipped: _skipped, ...fields } = one;
  return filled(fields);
};

export const storageResponse = ({ items }: StorageList) =>
  items.map((one) => ({
    node_id: one.node_id,
    node_ip: one.node_ip,
    usage_pct: one.usage_pct,
    mode: one.mode,
    last_error: one.last_error,
    last_updated_at: one.last_updated_at,
  }));

/** The rules for the network in one line. */
export function networkText(config: NetworkConfig | undefined): string {
  const { allow_internet_access: allowed, allow_out = [], deny_out = [] } = config ?? {};
  const access = allowed === undefined ? "default(true)" : String(allowed);
  const [allow, deny] = [allow_out, deny_out].map((all) => `[${all.join(" ")}]`);
  return `allow_internet_access=${access} allow_out=${allow} deny_out=${deny} rules=0`;
}
