import type { Command } from "commander";
import { reachedPercent } from "../../domain/core.ts";
import type { JobInfo, JobLogLine } from "../../domain/index.ts";
import { addListFlags, type ListFlags } from "../lists/list-flags.ts";
import { withJson, type CliContext } from "../kit/context.ts";
import { hintFor } from "../../client/api/job-follow.ts";
import { followLog, logReader } from "../../client/api/job-lines.ts";
import { jobLines } from "../kit/job-result.ts";
import { watchJob } from "../../client/api/job-watch.ts";
import { json, table } from "../kit/table.ts";
import type { Output } from "../../client/api/plain-text.ts";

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
        const job = await client.call("POST /v1/jobs/{id}/cancel", { params: { id } });
        context.io.out(flags.json === true ? json(job) : `job is being cancelled: ${job.job_id}\n`);
      }),
    );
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
        const page = await client.call("GET /v1/jobs", { query });
        const more = page.next_token === undefined ? "" : `more: --next-token ${page.next_token}\n`;
        const { printList, JOB_VIEW } = await import("../lists/views.ts");
        printList(io, JOB_VIEW, page, flags, (items) => [jobTable(items), more]);
      }),
    );
  withJson(group.command("get").alias("info"))
    .description("show one job")
    .argument("<job>", "job id")
    .action(async (id: string, flags: { json?: boolean }, command: Command) =>
      context.withClient(command, async (client) => {
        const job = await client.call("GET /v1/jobs/{id}", { params: { id } });
        io.out(flags.json === true ? json(job) : jobLines(job));
        if (job.status === "FAILED" && flags.json !== true) io.err(`hint: ${hintFor(job)}\n`);
      }),
    );
}

const jobTable = (items: readonly JobInfo[]): Output =>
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
  `${line.at} ${line.level.padEnd(5)} ${line.message}\n`;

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
