/** Commands of `cubemastercli` that show jobs and follow them. */
import type { Command } from "commander";
import { AppError } from "../../domain/core.ts";
import type { JobInfo } from "../../domain/index.ts";
import type { Client } from "../../client/api/client.ts";
import { Interrupted } from "../../client/api/job-follow.ts";
import { watchJob } from "../../client/api/job-watch.ts";
import { seconds } from "../kit/quantities.ts";
import { buildResponse, toBuildStatus, envelope, jobResponse, digestHex } from "./responses.ts";
import type { Detail, OldOutput } from "./output.ts";
import { command, required, type CubeShell } from "./shell.ts";

const STEPS = 7;
const STEP: Readonly<Record<string, number>> = {
  PULLING: 1,
  UNPACKING: 2,
  BUILDING_EXT4: 3,
  GENERATING_JSON: 4,
  DISTRIBUTING: 5,
  CREATING_TEMPLATE: 6,
  READY: STEPS,
};

const distribution = (job: JobInfo): string =>
  `${job.ready_node_count}/${job.expected_node_count} ready, ${job.failed_node_count} failed`;

/** Lines that are left out when they have no value. */
const optional = (all: readonly (readonly [string, string | number | undefined])[]): Detail[] =>
  all.flatMap(([name, value]) =>
    value === undefined || value === "" ? [] : [[name, value] as const],
  );

export const jobDetails = (job: JobInfo): readonly Detail[] => [
  ["job_id", job.job_id],
  ["template_id", job.template_id],
  ...optional([
    ["attempt_no", job.attempt_no],
    ["retry_of_job_id", job.retry_of_job_id],
    ["operation", job.operation],
    ["redo_mode", job.redo_mode],
    ["redo_scope", job.redo_scope?.join(",")],
    ["resume_phase", job.resume_phase],
  ]),
  ["artifact_id", job.artifact_id ?? ""],
  ["status", job.status],
  ["phase", job.phase],
  ["progress", `${Math.floor(job.progress)}%`],
  ["distribution", distribution(job)],
  ...optional([
    ["template_spec_fingerprint", job.template_spec_fingerprint],
    ["artifact_status", job.artifact_status],
    ["artifact_sha256", digestHex(job.artifact_digest)],
    ["template_status", job.template_status],
    ["error", job.error_message],
  ]),
];

export const watchLine = (job: JobInfo): string =>
  `[${STEP[job.phase] ?? "?"}/${STEPS}] ${job.phase} progress=${Math.floor(job.progress)}%` +
  ` template_id=${job.template_id} job_id=${job.job_id} distribution=${distribution(job)}`;

const buildDetails = (job: JobInfo): readonly Detail[] => [
  ["build_id", job.job_id],
  ["template_id", job.template_id],
  ...optional([
    ["attempt_no", job.attempt_no],
    ["retry_of_job_id", job.retry_of_job_id],
  ]),
  ["status", toBuildStatus(job)],
  ["progress", `${Math.floor(job.progress)}%`],
  ...optional([["message", job.error_message]]),
];

const readJob = async (client: Client, id: string): Promise<JobInfo> =>
  await client.call("GET /v1/jobs/{id}", { params: { id } });

interface Following {
  /** Summarizes the job's state; `write` is called only when the summary changes. */
  readonly summarize: (job: JobInfo) => string;
  readonly write: (job: JobInfo) => void;
  /** Seconds between polls when there is no event stream. */
  readonly interval?: number | undefined;
}

/** Follows a job to its end. @throws AppError with the job's error when it ended FAILED */
export async function follow(
  { context: { io } }: CubeShell,
  client: Client,
  id: string,
  { summarize, write, interval = 2 }: Following,
): Promise<JobInfo> {
  let last: string | undefined;
  const onJob = (job: JobInfo): void => {
    const text = summarize(job);
    if (text !== last) write(job);
    last = text;
  };
  const options = { signal: io.interrupted, intervalMs: Math.max(0.1, interval) * 1_000 };
  return await watchJob(client, io, id, { onJob }, options).catch((error: unknown) => {
    if (!io.interrupted.aborted) throw error;
    throw new Interrupted(`the job continues; follow it with: tpl watch --job-id ${id}`);
  });
}

/** @throws AppError with the job's error when it ended FAILED */
export function assertReady({ status, error_message: message }: JobInfo): void {
  if (status !== "FAILED") return;
  throw new AppError("internal", message.trim() || "the job failed without a message");
}

export const watchJobLines = (output: OldOutput, interval?: number): Following => ({
  summarize: watchLine,
  write: (job) => output.line(watchLine(job)),
  interval,
});

interface JobFlags {
  readonly jobId?: string;
  readonly buildId?: string;
  readonly interval?: number;
  readonly json?: boolean;
}

export function registerJobCommands(group: Command, shell: CubeShell): void {
  const { context, output } = shell;
  command(shell, group, "status", "show the job of a template")
    .option("--job-id <id>", "the job")
    .action(async (flags: JobFlags, command: Command) =>
      context.withClient(command, async (client) => {
        const job = await readJob(client, required(flags.jobId, "job-id"));
        if (flags.json === true) output.json(envelope({ job: jobResponse(job) }));
        else output.details(jobDetails(job));
      }),
    );
  command(shell, group, "watch", "follow the job of a template to its end")
    .option("--job-id <id>", "the job")
    .option("--interval <time>", "polling interval", seconds, 2)
    .action(async (flags: JobFlags, command: Command) =>
      context.withClient(command, async (client) => {
        const id = required(flags.jobId, "job-id");
        const ended = await follow(shell, client, id, watchJobLines(output, flags.interval));
        if (flags.json === true) output.json(envelope({ job: jobResponse(ended) }));
        assertReady(ended);
      }),
    );
}

/** `build-status` and `build-watch`, for templates made from sandboxes. */
export function registerBuildCommands(group: Command, shell: CubeShell): readonly Command[] {
  const { context, output } = shell;
  const status = command(shell, group, "build-status", "show the progress of a sandbox's commit")
    .option("--build-id <id>", "the build, as tpl commit prints it")
    .action(async (flags: JobFlags, command: Command) =>
      context.withClient(command, async (client) => {
        const job = await readJob(client, required(flags.buildId, "build-id"));
        if (flags.json === true) output.json(envelope(buildResponse(job)));
        else output.details(buildDetails(job));
      }),
    );
  const watch = command(shell, group, "build-watch", "follow a sandbox's template until it is made")
    .option("--build-id <id>", "the build, as tpl commit prints it")
    .option("--interval <time>", "polling interval", seconds, 2)
    .action(async (flags: JobFlags, command: Command) =>
      context.withClient(command, async (client) => {
        const id = required(flags.buildId, "build-id");
        const ended = await follow(shell, client, id, {
          summarize: (job) => JSON.stringify(buildDetails(job)),
          write: (job) => output.details(buildDetails(job)),
          interval: flags.interval,
        });
        if (flags.json === true) output.json(envelope(buildResponse(ended)));
        assertReady(ended);
      }),
    );
  return [status, watch];
}
