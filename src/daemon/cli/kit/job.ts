import type { Command } from "commander";
import { reachedPercent } from "../../../domain/core.ts";
import type { JobInfo, JobLogLine, Page } from "../../../domain/index.ts";
import { addListFlags, type ListFlags } from "../lists/list-flags.ts";
import type { CliIo } from "./io.ts";
import { hintFor, withJson, type CliContext } from "./context.ts";
import { followLog, logReader } from "./job-lines.ts";
import { distribution, watchJob } from "./job-watch.ts";
import { json, lines, plain, table } from "./table.ts";

const path = (id: string, rest = ""): string => `/v1/jobs/${encodeURIComponent(id)}${rest}`;

const EXAMPLES = `
Examples:
  templatecenter job list --status RUNNING
  templatecenter job log JOB --follow
  templatecenter job cancel JOB
`;

/** `job`: list, get, events, log, cancel. */
export function registerJob(program: Command, context: CliContext): void {
  const group = program
    .command("job")
    .description("list, follow and cancel jobs")
    .addHelpText("before", EXAMPLES);
  registerReads(group, context);
  registerLog(group, context);
  registerEvents(group, context);
  withJson(group.command("cancel"))
    .description("cancel a job")
    .argument("<job>", "job id")
    .action(async (id: string, flags: { json?: boolean }, command: Command) =>
      context.withClient(command, async (client) => {
        const job = (await client.json(path(id, "/cancel"), { method: "POST" })) as JobInfo;
        context.io.out(flags.json === true ? json(job) : `job is being cancelled: ${job.job_id}\n`);
      }),
    );
}

/** A job as `name: value` lines. */
export const jobLines = (job: JobInfo): string =>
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
 * Prints the job that a command has started or waited for: all fields for scripts, and one line on
 * a terminal. The caller reports a failure.
 * @param name the name that was given to the template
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
  if (job.warning) io.err(`warning: ${plain(job.warning)}\n`);
  io.out(`${subject} is ready${expected > 1 ? ` on ${ready} of ${expected} nodes` : ""}\n`);
  io.err(`start it with: templatecenter run ${name ?? id}\n`);
}

interface JobListFlags extends ListFlags {
  status?: string;
  templateId?: string;
  limit?: string;
  nextToken?: string;
}

function registerReads(group: Command, context: CliContext): void {
  const { io } = context;
  addListFlags(withJson(group.command("list").alias("ls")), "status, operation, template, owner")
    .description("list jobs, newest first")
    .option("--status <status>", "only jobs with this status")
    .option("--template-id <id>", "only jobs of this template, by id or name")
    .option("--limit <n>", "at most this many", "100")
    .option("--next-token <token>", "token of the next page, as the previous page printed it")
    .action(async (flags: JobListFlags, command: Command) =>
      context.withClient(command, async (client) => {
        const { status, templateId, limit, nextToken } = flags;
        const query = { status, template_id: templateId, limit, next_token: nextToken };
        const page = (await client.json("/v1/jobs", { query })) as Page<JobInfo>;
        const more = page.next_token === undefined ? "" : `more: --next-token ${page.next_token}\n`;
        const { printList, JOB_VIEW } = await import("../lists/views.ts");
        printList(io, JOB_VIEW, page, flags, (items) => `${jobTable(items)}${more}`);
      }),
    );
  withJson(group.command("get").alias("info"))
    .description("show one job")
    .argument("<job>", "job id")
    .action(async (id: string, flags: { json?: boolean }, command: Command) =>
      context.withClient(command, async (client) => {
        const job = (await client.json(path(id))) as JobInfo;
        io.out(flags.json === true ? json(job) : jobLines(job));
        if (job.status === "FAILED" && flags.json !== true) io.err(`hint: ${hintFor(job)}\n`);
      }),
    );
}

const jobTable = (items: readonly JobInfo[]): string =>
  table(
    ["JOB_ID", "TEMPLATE_ID", "OPERATION", "STATUS", "PHASE", "PROGRESS", "CREATED_AT", "ERROR"],
    items.map((job) => [
      job.job_id,
      job.template_id,
      job.operation,
      job.status,
      job.phase,
      `${Math.floor(reachedPercent(job))}%`,
      job.created_at,
      job.error_message,
    ]),
  );

const logText = (line: JobLogLine): string =>
  `${line.at} ${line.level.padEnd(5)} ${plain(line.message)}\n`;

interface LogFlags {
  json?: boolean;
  follow?: boolean;
  node?: string;
}

function registerLog(group: Command, context: CliContext): void {
  withJson(group.command("log").alias("logs"))
    .description("print a job's log from all nodes that worked on it")
    .argument("<job>", "job id")
    .option("-f, --follow", "keep printing until the job ends")
    .option(
      "--node <node>",
      "only the part that this node keeps, for instance about its own replica",
    )
    .action(async (id: string, flags: LogFlags, command: Command) =>
      context.withClient(command, async (client) => {
        const { io } = context;
        const print = (line: JobLogLine): void =>
          io.out(flags.json === true ? `${JSON.stringify(line)}\n` : logText(line));
        const reading = { jobId: id, node: flags.node, print };
        if (flags.follow === true) await followLog(io, client, reading);
        else await logReader(io, client, reading)();
      }),
    );
}

function registerEvents(group: Command, context: CliContext): void {
  group
    .command("events")
    .description("print each state and log line of a job as one line of JSON, until the job ends")
    .argument("<job>", "job id")
    .option("--json", "accepted for symmetry: the output is always JSON")
    .action(async (id: string, _flags: unknown, command: Command) =>
      context.withClient(command, async (client) => {
        const { io } = context;
        const print = (event: string, data: unknown): void =>
          io.out(`${JSON.stringify({ event, data })}\n`);
        const handlers = {
          onJob: (job: JobInfo) => print("job", job),
          onLog: (line: JobLogLine) => print("log", line),
        };
        const options = { signal: io.interrupted, intervalMs: 2_000 };
        await watchJob(client, io, id, handlers, options);
      }),
    );
}
