/** Sends the build of a Dockerfile to the daemon, and follows it. */
import type { Command } from "commander";
import { AppError, ERRORS, errorText, type ErrorCode } from "../../domain/core.ts";
import type { JobInfo } from "../../domain/index.ts";
import {
  type BuildSettings,
  planDockerfileBuild,
} from "../../client/sandboxes/dockerfile-build.ts";
import type { Client } from "../../client/api/client.ts";
import type { CliContext } from "../kit/context.ts";
import { hintFor, Interrupted } from "../../client/api/job-follow.ts";
import type { PreparedBuild } from "../../client/dockerfile/prepare.ts";
import { plainDisplay, SILENT_DISPLAY, terminalDisplay } from "./build-display.ts";
import { BuildProgress } from "../../client/dockerfile/progress.ts";
import type { CliIo } from "../../client/api/io.ts";
import { printJobResult, verifyName } from "../kit/job-result.ts";
import { followLog } from "../../client/api/job-lines.ts";
import { readLabels } from "../kit/pair-files.ts";
import { readStorageFlags, type StorageFlags } from "../kit/storage-flags.ts";
import { json } from "../kit/table.ts";
import { newKey } from "../kit/template-args.ts";
import { sendUploads, cancelBuild } from "../../client/dockerfile/build-calls.ts";
import { setFieldSources } from "../kit/field-sources.ts";
import { findLine } from "../../client/dockerfile/field-lines.ts";

export interface BuildFlags extends BuildSettings, StorageFlags {
  readonly cpu: number;
  readonly label?: string[];
  readonly labelFile?: string[];
  readonly detach?: boolean;
  readonly progress?: string;
  readonly json?: boolean;
}

export async function runBuild(
  context: CliContext,
  command: Command,
  dir: string,
  flags: BuildFlags,
): Promise<void> {
  const { io } = context;
  const planned = await planDockerfileBuild(
    io,
    (use) => context.withClient(command, use),
    dir,
    flags,
  );
  const { files, uploads } = planned;
  const body = { ...planned.body, labels: await readLabels(flags), ...readStorageFlags(flags) };
  const { checkRequest } = await import("./build-check.ts");
  setFieldSources(io, { nameSource: (path) => findLine(path, body) });
  checkRequest(body);
  if (flags.check === true) {
    io.out(json({ ...body, registry_password: undefined }));
    return;
  }
  await context.withClient(command, async (client) => {
    await sendUploads(io, client, uploads, flags.quiet !== true && flags.json !== true);
    const headers = { "idempotency-key": newKey() };
    const job = await client.call("POST /v1/templates/build", { body, headers });
    await showBuild(io, client, { job, files, flags });
  });
}

interface RunningBuild {
  readonly job: JobInfo;
  readonly files: PreparedBuild;
  readonly flags: BuildFlags;
}

async function showBuild(io: CliIo, client: Client, running: RunningBuild): Promise<void> {
  const { job, files, flags } = running;
  const isSilent = flags.quiet === true || flags.json === true;
  const given = flags.name ?? flags.tag?.[0];
  const print = (job: JobInfo, name: string | undefined): void => {
    if (flags.quiet === true) io.out(`${job.template_id}\n`);
    else if (flags.json === true) io.out(json(job));
    else printJobResult(io, job, name);
  };
  if (flags.detach === true) {
    print(job, given);
    if (!isSilent) io.err(`hint: follow it: templatecenter tpl watch ${job.job_id}\n`);
    return;
  }
  const progress = new BuildProgress(files.stages, files.labels);
  const visible =
    io.isTty && flags.progress !== "plain"
      ? terminalDisplay(io, progress, job)
      : plainDisplay(io, progress);
  const display = isSilent ? SILENT_DISPLAY : visible;
  const ended = await followLog(
    io,
    client,
    {
      jobId: job.job_id,
      print: (line) => display.onLine(line),
      onJob: (now) => display.onJob(now),
    },
    (error) => {
      display.clear();
      io.err(`warning: ${errorText(error)}; still trying\n`);
    },
  )
    .finally(() => display.clear())
    .catch(async (error: unknown) => {
      if (!io.interrupted.aborted) throw error;
      throw new Interrupted(await cancelBuild(client, job.job_id));
    });
  const name = io.isOutputTty === true ? await verifyName(client, ended, given) : undefined;
  if (ended.status !== "FAILED" || flags.json === true) print(ended, name);
  if (ended.status === "FAILED") throw failure(io, ended, !display.keepsOutput);
}

/**
 * Names the line of the Dockerfile. The end of the output is printed unless it was already shown.
 */
function failure(io: CliIo, job: JobInfo, printsOutput: boolean): AppError {
  const [first = "", ...output] = (job.error_message ?? "").split("\n");
  if (printsOutput) for (const line of output) io.err(`${line}\n`);
  const code = job.error_code ?? "";
  const known = code in ERRORS ? (code as ErrorCode) : "internal";
  const hasEnded = first.includes("command ended") && first.includes("before it was ready");
  const hint = hasEnded ? "if its sandboxes are for other commands, add --idle" : hintFor(job);
  return new AppError(known, first.replace(/:$/, ""), { meta: { hint } });
}
