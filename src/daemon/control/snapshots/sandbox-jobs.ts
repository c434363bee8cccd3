/** Ends failed sandbox operations, on whichever node detects the failure. */
import {
  toErrorCode,
  errorText,
  isActiveJob,
  isAppError,
  templateMachine,
  timestampNow,
  type JobRecord,
  type TemplateRecord,
} from "../../../domain/index.ts";
import { DELETE, UNCHANGED } from "../records/records.ts";
import type { NodeDeps } from "../deps/node-deps.ts";
import { failJob } from "../jobs/job-record.ts";
import { dropDelivery } from "./delivery-work.ts";

export interface SandboxJobDeps extends NodeDeps<"clock" | "catalog" | "records"> {
  /** Releases at once an artifact that only this job refers to. */
  readonly release: (artifactId: string, except: { readonly jobId: string }) => Promise<void>;
}

/** What a failed job reports about the objects that it was to create. */
const FAILED_RESULTS: Partial<Record<JobRecord["operation"], Partial<JobRecord>>> = {
  COMMIT: { template_status: "FAILED", artifact_status: "FAILED" },
  SNAPSHOT_CREATE: { template_status: "FAILED" },
};

/**
 * Marks the operation's snapshot as FAILED, cleans up after a commit or delivery, and ends the job
 * with the error. The files on the disk are left to their node.
 * @throws AppError no_quorum, catalog_degraded; call it again later
 */
export async function failSandboxJob(
  deps: SandboxJobDeps,
  job: JobRecord,
  error: unknown,
): Promise<void> {
  const message = errorText(error);
  const id = job.resource_id;
  if (job.operation === "SNAPSHOT_CREATE") {
    await changeStatus(deps, id, { from: "CREATING", event: "fail" }, { last_error: message });
  }
  if (job.operation === "COMMIT") await dropCommit(deps, job);
  if (job.operation === "SNAPSHOT_DELIVER") {
    await dropDelivery(deps, job, isAppError(error, "job_cancelled"));
  }
  const at = timestampNow(deps.clock);
  const code = toErrorCode(error);
  const event = code === "job_cancelled" ? "cancel" : "fail";
  const statuses = FAILED_RESULTS[job.operation];
  await deps.records.update("job", job.job_id, (current) =>
    current === undefined || !isActiveJob(current)
      ? undefined
      : { ...failJob(current, event, { message, code }, at), ...statuses },
  );
}

/** Changes the snapshot's status, if it is still `from`. */
export async function changeStatus(
  { records, clock }: Pick<SandboxJobDeps, "records" | "clock">,
  id: string,
  { from, event }: { readonly from: TemplateRecord["status"]; readonly event: "ready" | "fail" },
  change: Partial<TemplateRecord>,
): Promise<void> {
  const at = timestampNow(clock);
  await records.update("template", id, (current) =>
    current?.status === from
      ? {
          ...current,
          ...change,
          status: templateMachine.next(id, current.status, event),
          updated_at: at,
        }
      : undefined,
  );
}

/** Releases what a failed commit has published. */
async function dropCommit(
  { records, release }: SandboxJobDeps,
  { job_id, resource_id }: JobRecord,
): Promise<void> {
  // The node may have died after writing the record, and the job was cancelled meanwhile.
  await records.update("template", resource_id, (current) =>
    current?.job_id === job_id ? DELETE : UNCHANGED,
  );
  const job = await records.read("job", job_id);
  for (const id of [job?.artifact_id ?? "", ...(job?.artifact_ids ?? [])]) {
    if (records.get("artifact", id) !== undefined) await release(id, { jobId: job_id });
  }
}
