/** What the records of snapshots and commits say about the sandbox that they were made from. */
import {
  originSnapshotId,
  pickFields,
  projectField,
  withoutFields,
  type JobRecord,
  type SandboxInfo,
  type SandboxRequest,
  type TemplateRecord,
} from "../../../domain/index.ts";

/**
 * Returns the request of the sandboxes that continue from the saved sandbox. It has the user, the
 * folder and the main command.
 */
export function toSavedRequest(spec: SandboxRequest, job: JobRecord): SandboxRequest {
  const request = { ...spec, template_id: job.resource_id };
  // Only a guest's memory has the mounts of host folders.
  return job.snapshot_mode === "filesystem" && spec.guest !== undefined
    ? { ...request, guest: withoutFields(spec.guest, "folders") }
    : request;
}

export const describeSavedSandbox = (
  job: JobRecord,
  sandbox: SandboxInfo,
  parent: TemplateRecord | undefined,
) =>
  ({
    template_id: job.resource_id,
    instance_type: parent?.instance_type ?? job.instance_type,
    version: parent?.version ?? "v2",
    ...pickFields(job, ["display_name"]),
    // The sandbox's project, whoever has made the request.
    ...projectField(sandbox),
    origin_sandbox_id: sandbox.sandbox_id,
    origin_node_id: sandbox.node_id,
    parent_id: originSnapshotId(sandbox),
    ...(parent && pickFields(parent, ["image_info"])),
    job_id: job.job_id,
    generation: 1,
    last_error: "",
  }) satisfies Partial<TemplateRecord>;
