/** Prints a job that a command has started, waited for or read. */
import { reachedPercent } from "../../domain/core.ts";
import type { JobInfo } from "../../domain/index.ts";
import type { Client } from "../../client/api/client.ts";
import type { CliIo } from "../../client/api/io.ts";
import { distribution } from "../../client/api/job-watch.ts";
import { lines } from "./table.ts";
import type { Output } from "../../client/api/plain-text.ts";

/** A job as `name: value` lines. */
export const jobLines = (job: JobInfo): Output =>
  lines([
    ["job_id", job.job_id],
    ["template_id", job.template_id],
    ["attempt_no", job.attempt_no],
    ["retry_of_job_id", job.retry_of_job_id],
    ["operation", job.operation],
    ["redo_mode", job.redo_mode],
    ["redo_scope", job.redo_scope?.join(",")],
    ["resume_phase", job.resume_phase],
    ["artifact_id", job.artifact_id],
    ["status", job.status],
    ["phase", job.phase],
    ["progress", `${Math.floor(reachedPercent(job))}%`],
    ["distribution", distribution(job)],
    ["template_spec_fingerprint", job.template_spec_fingerprint],
    ["artifact_status", job.artifact_status],
    ["artifact_digest", job.artifact_digest],
    ["artifact_sha256", job.artifact_digest.replace(/^sha256:/, "")],
    ["template_status", job.template_status],
    ["error", job.error_message],
    ["warning", job.warning],
    ["trace_id", job.trace_id],
    ["build_id", job.operation === "COMMIT" ? job.job_id : ""],
  ]);

/**
 * Returns the name only if it means the job's template to this caller. A later build may have taken
 * the name, and a commit belongs to the project of its sandbox, which has its own names.
 */
export async function verifyName(client: Client, job: JobInfo, name: string | undefined) {
  if (name === undefined) return undefined;
  const found = await client
    .call("GET /v1/templates/{id}", { params: { id: name } })
    .catch(() => undefined);
  return found?.template_id === job.template_id ? name : undefined;
}

/**
 * Prints the job that a command has started or waited for: all fields for scripts, and one line on
 * a terminal. The caller reports a failure.
 * @param name the name that was given to the template; after the job's end, see `verifyName`
 */
export function printJobResult(io: CliIo, job: JobInfo, name?: string): void {
  if (io.isOutputTty !== true) {
    // Where both streams go to one place, the caller's report would repeat the message.
    return io.out(jobLines(io.isOutputApart === false ? { ...job, error_message: "" } : job));
  }
  if (job.status === "FAILED") return;
  const { template_id: id, ready_node_count: ready, expected_node_count: expected } = job;
  const subject = `template ${name === undefined ? id : `${name} (${id})`}`;
  if (job.status !== "READY") return io.out(`${subject} is being made by job ${job.job_id}\n`);
  if (job.warning) io.err(`warning: ${job.warning}\n`);
  io.out(`${subject} is ready${expected > 1 ? ` on ${ready} of ${expected} nodes` : ""}\n`);
  io.err(`start it with: templatecenter run ${name ?? id}\n`);
}
