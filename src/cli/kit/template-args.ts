/** Shared by the commands on templates: the template's id, waiting for the job, lists in pages. */
import type { Command } from "commander";
import { AppError, isTooDeep, TOO_DEEP_DETAIL } from "../../domain/core.ts";
import type { JobInfo } from "../../domain/index.ts";
import { readTextFile } from "../../system/text-file.ts";
import type { Client } from "../../client/api/client.ts";
import { withJson, type CliContext } from "./context.ts";
import { followJob, requireReady } from "../../client/api/job-follow.ts";
import type { CliIo } from "../../client/api/io.ts";
import { printJobResult, verifyName } from "./job-result.ts";
import { json } from "./table.ts";
import { setFieldSources } from "./field-sources.ts";

/**
 * A new idempotency key for each run of a command: the daemon acts once, even if the connection
 * breaks and the request is repeated.
 */
export const newKey = (): string => globalThis.crypto.randomUUID();

/**
 * The id as an argument, or as the Go package's --template-id. @throws AppError
 * template_id_required
 */
export function requireTemplateId(
  positional: string | undefined,
  flags: { templateId?: string },
): string {
  const id = positional ?? flags.templateId;
  if (id === undefined || id.trim() === "") {
    throw new AppError("template_id_required", "template id is required");
  }
  return id;
}

export const withId = (command: Command): Command =>
  withJson(command.argument("[template]", "id or name")).option(
    "--template-id <id>",
    "the template, as an option",
  );

export interface WaitFlags {
  readonly json?: boolean;
  readonly wait?: boolean;
  readonly detach?: boolean;
  readonly interval?: number;
}

export const withWait = (command: Command): Command =>
  command
    .option("--wait", "wait until the job ends (default on a terminal)")
    .option("--detach", "print the job and return at once");

/**
 * Prints the job at once, or follows it to its end first.
 * @throws AppError with the job's error when it ended FAILED
 */
export async function showJob(
  context: CliContext,
  client: Client,
  job: JobInfo,
  flags: WaitFlags & { readonly name?: string | undefined },
): Promise<void> {
  const { io } = context;
  const print = (job: JobInfo, name: string | undefined) =>
    flags.json === true ? io.out(json(job)) : printJobResult(io, job, name);
  if (flags.detach === true || (flags.wait !== true && !io.isTty)) {
    print(job, flags.name);
    if (flags.json !== true) io.err(`hint: follow it: templatecenter tpl watch ${job.job_id}\n`);
    return;
  }
  const ended = await followJob(context.io, client, job.job_id, {
    ...(flags.json === undefined ? {} : { quiet: flags.json }),
    ...(flags.interval === undefined ? {} : { intervalMs: Math.max(0.1, flags.interval) * 1_000 }),
  });
  print(ended, io.isOutputTty === true ? await verifyName(client, ended, flags.name) : undefined);
  requireReady(ended);
}

/**
 * Reads a sandbox create request as JSON.
 * @param file `-`: standard input
 * @throws AppError invalid_request
 */
export async function readRequest(io: CliIo, file: string): Promise<Record<string, unknown>> {
  const name = file === "-" ? "standard input" : `the request file ${file}`;
  setFieldSources(io, { file: file === "-" ? name : file });
  const refuse = (detail: string, cause?: unknown) =>
    new AppError("invalid_request", `${name} ${detail}`, cause === undefined ? {} : { cause });
  const text = file === "-" ? await io.readStdin() : await readTextFile(file, "the request file");
  if (isTooDeep(text)) throw refuse(TOO_DEEP_DETAIL);
  let value: unknown;
  try {
    value = JSON.parse(text);
  } catch (cause) {
    throw refuse("is not JSON", cause);
  }
  if (typeof value === "object" && value !== null && !Array.isArray(value)) {
    return value as Record<string, unknown>;
  }
  throw refuse("must hold one JSON object");
}
