/** Carries out `import cubesandbox`: imports templates one after the other, and reports on each. */
import { lstat, rm, rmdir } from "node:fs/promises";
import { join, resolve } from "node:path";
import {
  AppError,
  errorText,
  isAppError,
  parseSizeBytes,
  timestampNow,
  type JobInfo,
  formatProblems,
  listsProblems,
} from "../../domain/index.ts";
import { makeFolders } from "../../system/durable.ts";
import { newSigner, type Signer } from "../../gossip/index.ts";
import type { Client } from "../../client/api/client.ts";
import type { CliContext } from "../kit/context.ts";
import { followJob, hintFor, Interrupted } from "../../client/api/job-follow.ts";
import { formatError } from "../kit/error-text.ts";
import { ExitCode } from "../../client/api/io.ts";
import { json, table } from "../kit/table.ts";
import { newKey } from "../kit/template-args.ts";
import { downloadRootfs, type WantedFile } from "./download.ts";
import {
  chosen,
  nameHere,
  OLD_ID,
  planFor,
  planWithout,
  toRebuildRequest,
  type Found,
  type Plan,
} from "./plan.ts";
import { readArtifact } from "./request.ts";
import { ensureFreeSpace } from "./rootfs.ts";
import { openCubeService, type CubeService, type ListedTemplate } from "./service.ts";
import { uploadTemplate } from "./upload.ts";
import type { Output } from "../../client/api/plain-text.ts";

export interface CubeFlags {
  readonly all?: true;
  readonly dryRun?: true;
  readonly rebuild?: true;
  readonly node?: readonly string[];
  readonly downloadDir?: string;
  readonly detach?: true;
  readonly json?: boolean;
}

/** `planned_…`: what a dry run would do. `importing`, `rebuilding`: the job has not ended. */
type Outcome =
  | "imported"
  | "rebuilt"
  | "importing"
  | "rebuilding"
  | "present"
  | "refused"
  | "failed"
  | "planned_import"
  | "planned_rebuild";

/** One template in the report. */
interface Result {
  readonly template_id: string;
  readonly name: string;
  readonly outcome: Outcome;
  /** Its id here; blank if it is not here. */
  readonly local_template_id: string;
  readonly job_id: string;
  readonly note: string;
}

interface Run {
  readonly context: CliContext;
  readonly client: Client;
  readonly service: CubeService;
  readonly flags: CubeFlags;
  readonly signer: Signer;
  readonly folder: string;
  readonly names: Set<string>;
}

/** Errors with which every further template would fail as well. */
const COMMON = [
  ...["daemon_unreachable", "unauthorized", "forbidden", "no_quorum", "no_template_nodes"],
  ...["disk_space_low", "storage_not_writable", "daemon_draining", "catalog_degraded"],
];

const describeFailure = (error: unknown): string => {
  const hint = isAppError(error) ? error.meta["hint"] : undefined;
  const problems = isAppError(error) ? (error.meta.errors ?? []) : [];
  const message = isAppError(error) ? formatError(error) : errorText(error);
  const text = listsProblems(message, problems) ? formatProblems(problems) : message;
  return `${text}${typeof hint === "string" ? `; ${hint}` : ""}`;
};

const createResult = (
  template: ListedTemplate,
  outcome: Outcome,
  more: Partial<Result> = {},
): Result => ({
  template_id: template.template_id,
  name: template.display_name,
  outcome,
  local_template_id: "",
  job_id: "",
  note: "",
  ...more,
});

/**
 * Opens a folder of this user for downloads. It is on a disk and outlives restarts, so that a
 * download can continue.
 */
async function downloadFolder({ io }: CliContext, given: string | undefined): Promise<string> {
  const user = process.getuid?.() ?? 0;
  const usual = join(io.env["TMPDIR"] || "/var/tmp", `templatecenter-cubesandbox-${user}`);
  const folder = given === undefined ? usual : resolve(given);
  const refuse = (why: string, cause?: unknown) =>
    new AppError("invalid_request", `${folder} can't be used for downloads: ${why}`, {
      cause,
      meta: { hint: "name another folder: --download-dir DIR" },
    });
  await makeFolders(folder, 0o700).catch((cause: unknown) => {
    throw refuse("it can't be created", cause);
  });
  const found = await lstat(folder);
  // Others can write to the default parent folder, and may have made the folder before.
  if (given === undefined && (!found.isDirectory() || found.uid !== user)) {
    throw refuse("it belongs to another user");
  }
  return folder;
}

/** Submits a build from the template's image. */
async function rebuild(run: Run, found: Found, name: string): Promise<JobInfo> {
  const { client, flags } = run;
  const request = toRebuildRequest(found);
  const body = {
    ...request,
    ...(name === "" ? {} : { display_name: name }),
    labels: { ...request.labels, [OLD_ID]: found.old.template_id },
    ...(flags.node === undefined ? {} : { distribution_scope: flags.node }),
  };
  const headers = { "idempotency-key": newKey() };
  return await client.call("POST /v1/templates/from-image", { body, headers });
}

/** Downloads the file unless it was fetched for an earlier template, and sends it to the daemon. */
async function take(run: Run, found: Found, file: WantedFile, name: string) {
  const { context, client, service, flags, signer, folder } = run;
  const { io } = context;
  const signal = io.interrupted;
  const { old, templateId } = found;
  const path = join(folder, `${file.sha256}.ext4`);
  const copy = `${path}.roomy`;
  const say = (text: string) => io.err(`${old.template_id}: ${text}\n`);
  await downloadRootfs(service, file, path, { clock: io.clock, signal, say });
  const wanted = parseSizeBytes(readArtifact(found.request).writableLayerSize) ?? 0;
  try {
    const resized = await ensureFreeSpace(path, copy, wanted, { env: io.env, signal });
    const isSame = templateId === old.template_id;
    const labels: Record<string, string> = isSame ? {} : { [OLD_ID]: old.template_id };
    const deps = { ...found, name, labels };
    const now = timestampNow(io.clock);
    say("importing");
    const options = { client, signer, from: service.name, nodes: flags.node, now, signal };
    return { job: await uploadTemplate(resized.path, deps, options), note: resized.note };
  } finally {
    await rm(copy, { force: true });
  }
}

async function carryOut(run: Run, template: ListedTemplate, plan: Plan): Promise<Result> {
  if (plan.do === "refuse") return createResult(template, "refused", { note: plan.why });
  if (plan.do === "nothing") {
    const { template_id, status, last_error } = plan.here;
    const isFailed = status === "FAILED";
    const note = isFailed
      ? `FAILED here: ${last_error}; templatecenter tpl redo ${template_id}`
      : "";
    return createResult(template, isFailed ? "failed" : "present", {
      local_template_id: template_id,
      note,
    });
  }
  const { found } = plan;
  const notes = [...found.notes];
  if (run.flags.dryRun === true) {
    const isTaken = plan.do === "take";
    const local_template_id = isTaken ? found.templateId : "";
    const outcome = isTaken ? "planned_import" : "planned_rebuild";
    return createResult(template, outcome, { local_template_id, note: notes.join("; ") });
  }
  const { name, note } = await nameHere(run.client, template.display_name, run.names);
  if (note !== "") notes.push(note);
  if (name !== "") run.names.add(name);
  if (plan.do === "rebuild") {
    const { template_id, job_id } = await rebuild(run, found, name);
    return createResult(template, "rebuilding", {
      local_template_id: template_id,
      job_id,
      note: notes.join("; "),
    });
  }
  const { job, note: resizeNote } = await take(run, found, plan.file, name);
  if (resizeNote !== "") notes.push(resizeNote);
  const done = { local_template_id: job.template_id, note: notes.join("; ") };
  return job.outcome === "present"
    ? createResult(template, "present", done)
    : createResult(template, "importing", { ...done, job_id: job.job_id });
}

/** Falls back to a build from the image if the template's file is missing or corrupt. */
async function carryOutOrRebuild(run: Run, template: ListedTemplate, plan: Plan): Promise<Result> {
  try {
    return await carryOut(run, template, plan);
  } catch (error) {
    const isFile =
      isAppError(error, "artifact_corrupt") || isAppError(error, "artifact_source_missing");
    if (!isFile || plan.do !== "take") throw error;
    run.names.delete(template.display_name);
    const other = planWithout(plan.found, error.message, { rebuild: run.flags.rebuild === true });
    if (other.do === "refuse") return createResult(template, "failed", { note: other.why });
    return carryOut(run, template, other);
  }
}

async function removeUnused(run: Run, plan: Plan, later: readonly Plan[]): Promise<void> {
  if (plan.do !== "take") return;
  const { sha256 } = plan.file;
  if (later.some((other) => other.do === "take" && other.file.sha256 === sha256)) return;
  await rm(join(run.folder, `${sha256}.ext4`), { force: true });
}

async function planAll(run: Run, wanted: readonly ListedTemplate[]): Promise<Plan[]> {
  const { client, service, flags, context } = run;
  const signal = context.io.interrupted;
  const deps = { client, service, rebuild: flags.rebuild === true, signal };
  const plans: Plan[] = [];
  for (const template of wanted) plans.push(await planFor(deps, template, flags.all !== true));
  return plans;
}

/** Imports the templates sequentially. After an error in `COMMON`, the rest is not tried. */
async function takeAll(
  run: Run,
  wanted: readonly ListedTemplate[],
  plans: readonly Plan[],
): Promise<Result[]> {
  const results: Result[] = [];
  let common = "";
  for (const [index, template] of wanted.entries()) {
    const plan = plans[index];
    if (plan === undefined) continue;
    const isWork = plan.do === "take" || plan.do === "rebuild";
    if (common !== "" && isWork) {
      results.push(createResult(template, "failed", { note: `not tried after: ${common}` }));
      continue;
    }
    try {
      const result = await carryOutOrRebuild(run, template, plan);
      results.push(result);
      if (result.outcome !== "failed") await removeUnused(run, plan, plans.slice(index + 1));
    } catch (error) {
      run.context.io.interrupted.throwIfAborted();
      const note = describeFailure(error);
      if (isAppError(error) && COMMON.includes(error.code)) common = note;
      results.push(createResult(template, "failed", { note }));
    }
  }
  return results;
}

/** Waits until the nodes have booted the template, or could not. */
async function ended({ context, client }: Run, result: Result): Promise<Result> {
  if (result.job_id === "") return result;
  const job = await followJob(context.io, client, result.job_id, { quiet: true });
  if (job.status === "READY") {
    const note = [result.note, job.warning ?? ""].filter((text) => text !== "").join("; ");
    return { ...result, outcome: result.outcome === "rebuilding" ? "rebuilt" : "imported", note };
  }
  return {
    ...result,
    outcome: "failed",
    note: `${job.phase}: ${job.error_message}; ${hintFor(job)}`,
  };
}

const HEAD = ["TEMPLATE_ID", "NAME", "RESULT", "HERE", "NOTE"];

const reportText = (results: readonly Result[]): Output =>
  table(
    HEAD,
    results.map(({ template_id, name, outcome, local_template_id, note }) => [
      ...[template_id, name, outcome.replaceAll("_", " "), local_template_id, note],
    ]),
  );

/**
 * Prints a table of what was imported and what was not.
 * @throws ExitCode 1 if a template that was wanted is not here
 */
export async function importFromCube(
  context: CliContext,
  client: Client,
  address: string,
  names: readonly string[],
  given: CubeFlags,
): Promise<void> {
  const { io } = context;
  if (given.all === true && names.length > 0) {
    throw new AppError("invalid_request", "name templates or give --all, not both");
  }
  const isList = given.all !== true && names.length === 0;
  const flags: CubeFlags = isList ? { ...given, all: true, dryRun: true } : given;
  const service = openCubeService(address, io.interrupted);
  const all = await service.templates();
  const wanted = names.length === 0 ? all : chosen(all, names, service.name);
  const folder = flags.dryRun === true ? "" : await downloadFolder(context, flags.downloadDir);
  const signer = await newSigner();
  const run: Run = { context, client, service, flags, signer, folder, names: new Set() };
  let results: Result[];
  try {
    results = await takeAll(run, wanted, await planAll(run, wanted));
    if (flags.detach !== true)
      results = await Promise.all(results.map((result) => ended(run, result)));
  } catch (error) {
    if (!io.interrupted.aborted || error instanceof Interrupted) throw error;
    throw new Interrupted("run the same command again to continue");
  } finally {
    if (folder !== "" && flags.downloadDir === undefined)
      await rmdir(folder).catch(() => undefined);
  }
  io.out(flags.json === true ? json(results) : reportText(results));
  if (isList && flags.json !== true) {
    io.err("hint: nothing was taken: name templates, or give --all\n");
  }
  const isMissing = ({ outcome }: Result) =>
    outcome === "failed" || (outcome === "refused" && names.length > 0);
  if (results.some(isMissing)) throw new ExitCode(1);
}
