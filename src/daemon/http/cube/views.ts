/** Templates, jobs and artifacts as clients of `/cube/` know them. */
import {
  type ArtifactInfo,
  type JobInfo,
  type ReplicaStatus,
  type Services,
  type TemplateInfo,
  toReadiness,
} from "../../../domain/index.ts";
import type { RouteDeps } from "../kit/ports.ts";

const replicaView = (templateId: string, instanceType: string) => (replica: ReplicaStatus) => ({
  template_id: templateId,
  node_id: replica.node_id,
  node_ip: replica.node_ip,
  instance_type: replica.instance_type ?? instanceType,
  spec: replica.spec ?? "",
  status: toReadiness(replica.status),
  phase: replica.phase,
  artifact_id: replica.artifact_id ?? "",
  last_job_id: replica.last_job_id ?? "",
  last_error_phase: replica.last_error_phase ?? "",
  cleanup_required: replica.cleanup_required ?? false,
  error_message: replica.error_message ?? "",
  guest_image_version: replica.guest_image_version ?? "",
  agent_version: replica.agent_version ?? "",
  kernel_version: replica.kernel_version ?? "",
  compat_status: replica.compat_status ?? "UNKNOWN",
  compat_policy: replica.compat_policy ?? "STRICT",
  compat_checked_unix: replica.compat_checked_unix ?? 0,
});

export const replicaViews = (
  id: string,
  instanceType: string,
  replicas: readonly ReplicaStatus[],
) => replicas.map(replicaView(id, instanceType));

/** An entry of the list. */
export const summaryView = (template: TemplateInfo) => {
  const { template_id, instance_type, version, status, last_error } = template;
  const { display_name, created_at, image_info, job_id } = template;
  return {
    template_id,
    instance_type,
    version,
    status,
    last_error,
    display_name,
    created_at,
    image_info,
    job_id,
  };
};

export const templateView = (template: TemplateInfo) => {
  const { template_id, instance_type, replicas } = template;
  const { cube_egress_ca_baked, cube_egress_ca_fingerprint } = template;
  return {
    ...summaryView(template),
    replicas: replicaViews(template_id, instance_type, replicas),
    cube_egress_ca_baked,
    cube_egress_ca_fingerprint,
    cube_egress_ca_targets_written: template.cube_egress_ca_targets_written,
  };
};

/** Returns undefined instead of throwing for what does not exist, or no longer. */
function found<T>(lookup: () => T): T | undefined {
  try {
    return lookup();
  } catch {
    return undefined;
  }
}

/** @param sum SHA-256 of its bytes; blank if it is not known here */
export function artifactView(services: Services, artifact: ArtifactInfo, sum: string) {
  const { artifact_id, template_spec_fingerprint, source_image_ref, source_image_digest } =
    artifact;
  const { ext4_size_bytes, writable_layer_size, status, last_error } = artifact;
  const holder = artifact.built_on ?? artifact.holders[0] ?? "";
  return {
    artifact_id,
    template_spec_fingerprint,
    source_image_ref,
    source_image_digest,
    master_node_id: holder,
    /** The address for downloads. */
    master_node_ip: found(() => services.nodes.get(holder).address) ?? "",
    // Each node has a path of its own.
    ext4_path: "",
    ext4_sha256: sum,
    ext4_size_bytes,
    writable_layer_size,
    status,
    last_error,
  };
}

/** Operations that clients know by another name. */
const OPERATION: Readonly<Partial<Record<JobInfo["operation"], string>>> = {
  BUILD: "CREATE",
  IMPORT: "CREATE",
};

/** Clients read whole numbers only. */
const whole = (number: number): number => Math.round(number);

const isBuilt = ({ status, resource_type }: JobInfo): boolean =>
  status === "READY" && resource_type === "template";

export function jobView({ services, artifactSums }: RouteDeps, job: JobInfo) {
  const { artifact_id = "", template_id } = job;
  const artifact =
    artifact_id === "" ? undefined : found(() => services.artifacts.get(artifact_id));
  const sum = artifact?.digest ? (artifactSums?.known(artifact.digest) ?? "") : "";
  const template = isBuilt(job) ? found(() => services.templates.get(template_id)) : undefined;
  const ended = job.status === "FAILED" ? "the job has failed" : "";
  return {
    job_id: job.job_id,
    template_id,
    request_id: job.request_id,
    sandbox_id: job.sandbox_id ?? "",
    resource_type: job.resource_type,
    resource_id: job.resource_id,
    attempt_no: job.attempt_no,
    retry_of_job_id: job.retry_of_job_id ?? "",
    operation: OPERATION[job.operation] ?? job.operation,
    redo_mode: job.redo_mode ?? "",
    redo_scope: job.redo_scope ?? [],
    resume_phase: job.resume_phase ?? "",
    artifact_id,
    template_spec_fingerprint: job.template_spec_fingerprint ?? "",
    status: job.status,
    phase: job.phase,
    progress: whole(job.progress),
    error_message: job.error_message || ended,
    expected_node_count: job.expected_node_count,
    ready_node_count: job.ready_node_count,
    failed_node_count: job.failed_node_count,
    template_status: job.template_status ?? template?.status ?? "",
    artifact_status: job.artifact_status ?? artifact?.status ?? "",
    pull_total_bytes: whole(job.pull_total_bytes),
    pull_downloaded_bytes: whole(job.pull_downloaded_bytes),
    pull_total_layers: whole(job.pull_total_layers),
    pull_completed_layers: whole(job.pull_completed_layers),
    pull_speed_bps: whole(job.pull_speed_bps),
    ...(artifact === undefined ? {} : { artifact: artifactView(services, artifact, sum) }),
    ...(template === undefined ? {} : { template: templateView(template) }),
  };
}
