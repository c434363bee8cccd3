/** Waits for a job while showing its progress, and turns its failure into an error. */
import { AppError, errorText } from "../../domain/core.ts";
import type { JobInfo } from "../../domain/index.ts";
import type { Client } from "./client.ts";
import type { CliIo } from "./io.ts";
import { wantsColor } from "./io.ts";
import { phaseText, progressBar, progressLine, watchJob } from "./job-watch.ts";
import { createWaitPrinter, findWait } from "./registry-wait.ts";
import { CLEAR_LINE, formatOutput } from "./plain-text.ts";

/**
 * Follows a job: with a progress bar on a terminal, with plain lines elsewhere.
 * @throws AppError the job's own failure; `Interrupted` on Ctrl-C
 */
export async function followJob(
  io: CliIo,
  client: Client,
  jobId: string,
  options: {
    intervalMs?: number;
    quiet?: boolean;
    /** Standard output belongs to something else, so plain lines go to standard error. */
    isAside?: boolean;
  } = {},
): Promise<JobInfo> {
  const show = options.quiet === true ? () => undefined : progressPrinter(io, options.isAside);
  let drawn = false;
  const handlers = {
    onJob(job: JobInfo) {
      drawn = io.isTty;
      show(job);
    },
    onTrouble: (error: unknown) =>
      io.err([drawn ? "\n" : "", `warning: ${errorText(error)}; still trying\n`]),
  };
  const signal = io.interrupted;
  const job = await watchJob(client, io, jobId, handlers, {
    signal,
    intervalMs: options.intervalMs ?? 2_000,
  }).catch((error: unknown) => {
    if (!signal.aborted) throw error;
    throw new Interrupted(`the job continues; follow it with: templatecenter tpl watch ${jobId}`);
  });
  if (drawn && options.quiet !== true) io.err(CLEAR_LINE);
  return job;
}

/** The next step after a failed job. */
export const hintFor = ({ error_code, job_id, template_id }: JobInfo): string =>
  error_code === "registry_unauthorized"
    ? `correct the login, which needs no restart, then: templatecenter tpl redo ${template_id}`
    : `see its log: templatecenter job log ${job_id}`;

/** @throws AppError with the job's error when it ended FAILED */
export function requireReady(job: JobInfo): void {
  if (job.status !== "FAILED") return;
  const code = job.error_code === "job_deadline_exceeded" ? "job_deadline_exceeded" : "internal";
  throw new AppError(code, `job ${job.job_id} failed in ${job.phase}: ${job.error_message}`, {
    meta: { hint: hintFor(job) },
  });
}

/** Ctrl-C: exit code 130. The message says what continues on the daemon. */
export class Interrupted extends Error {
  override readonly name = "Interrupted";
}

function progressPrinter(io: CliIo, isAside = false): (job: JobInfo) => void {
  let last = "";
  const plainLine = isAside ? phaseText : progressLine;
  const printWait = createWaitPrinter(io);
  return (job) => {
    const wait = findWait(job);
    if (wait !== undefined) printWait(wait);
    const line = io.isTty
      ? [CLEAR_LINE, progressBar(job, io.columns || 80, wantsColor(io))]
      : `${plainLine(job)}\n`;
    if (formatOutput(line) === last) return;
    last = formatOutput(line);
    (io.isTty || isAside ? io.err : io.out)(line);
  };
}
