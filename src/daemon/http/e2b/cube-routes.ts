/**
 * Routes of CubeSandbox's API that E2B's does not have. Its clients may use them with any base
 * address of E2B's API.
 */
import { z } from "zod";
import { isAppError, type JobInfo, type Services } from "../../../domain/index.ts";
import { json } from "../kit/response.ts";
import { readBodyText, parseJson } from "../kit/body.ts";
import type { AppContext } from "../kit/ports.ts";
import { param } from "../kit/route.ts";
import { callContext } from "../v1/templates.ts";
import { readE2bBody, notOffered, rejectUnknownFields } from "./body.ts";
import { cubeCompat, cubeJob } from "./cube-views.ts";
import { readCount } from "./query.ts";
import type { E2bDeps, E2bRoute } from "./route.ts";
import { findTemplate, snapshotsNamed } from "./templates.ts";

const MAX_LINES = 100;

const compat: E2bRoute = {
  method: "get",
  path: "/templates/compat",
  role: "read",
  target: "local",
  ownership: "none",
  async handle({ services }) {
    await services.status.caughtUp?.();
    return cubeCompat(services);
  },
};

const adopt: E2bRoute = {
  method: "post",
  path: "/templates/compat/{id}/adopt-baseline",
  role: "write",
  target: "local",
  ownership: "none",
  async handle({ services }, c) {
    const { template_id } = findTemplate(services, param(c));
    const { updated } = await services.compat.adoptBaseline(template_id, callContext(c));
    return json({ updated });
  },
};

const redoSchema = z.looseObject({
  distribution_scope: z.array(z.string()).nullish(),
  nodes: z.array(z.string()).nullish(),
  failed_only: z.boolean().nullish(),
  failedOnly: z.boolean().nullish(),
  dockerfile: z.string().nullish(),
  // CubeAPI passes these on to CubeMaster, and they change nothing about the template.
  wait: z.unknown().optional(),
  requestID: z.unknown().optional(),
  template_id: z.unknown().optional(),
});

/**
 * Makes the template's replicas again. @throws AppError as `TemplateService.redo`;
 * invalid_request for a Dockerfile, which E2B's first CLI sent here
 */
async function redo({ services }: E2bDeps, c: AppContext): Promise<Response> {
  const text = await readBodyText(c);
  const body = redoSchema.safeParse(text.trim() === "" ? {} : parseJson(text));
  if (!body.success) throw notOffered("nodes", "must be a list of node ids or addresses");
  const { distribution_scope, nodes, failed_only, failedOnly, dockerfile } = body.data;
  if (dockerfile) throw notOffered("dockerfile", "is not built here: use templatecenter tpl build");
  rejectUnknownFields(body.data, Object.keys(redoSchema.shape));
  const scope = distribution_scope ?? nodes ?? [];
  const request = {
    ...(scope.length === 0 ? {} : { distribution_scope: scope }),
    ...((failed_only ?? failedOnly) === true ? { failed_only: true } : {}),
  };
  const { template_id } = findTemplate(services, param(c));
  return json(cubeJob(await services.templates.redo(template_id, request, callContext(c))), 202);
}

const rebuild: E2bRoute = {
  method: "post",
  path: "/templates/{id}",
  role: "write",
  target: "local",
  ownership: "none",
  handle: redo,
};

/** Reports whether the job is a build of E2B's clients that has not got its steps yet. */
function isReserved(services: Services, jobId: string): boolean {
  try {
    const { operation, status, source_image_ref: source } = services.jobs.get(jobId);
    return operation === "BUILD" && status === "PENDING" && source === undefined;
  } catch (error) {
    if (isAppError(error, "job_not_found")) return false;
    throw error;
  }
}

/**
 * Makes the template again when its client starts a build that has no steps to run. E2B's clients
 * always name what they build on.
 * @returns undefined for a request of E2B's clients
 */
export async function redoOfBuild(deps: E2bDeps, c: AppContext): Promise<Response | undefined> {
  const text = (await readBodyText(c)).trim();
  if (text !== "" && text !== "{}" && text !== "null") return undefined;
  return isReserved(deps.services, param(c, "build")) ? undefined : redo(deps, c);
}

const STATUS: Readonly<Record<string, string>> = { READY: "ready", FAILED: "error" };

/** Fields that a build's status has beside those of E2B. */
export const cubeBuild = (job: JobInfo) => ({
  progress: Math.floor(job.progress),
  message: job.error_message,
});

/** A queued build is `building` too: E2B's `waiting` means that the client has not started it. */
export const toBuildStatus = (job: JobInfo): string => STATUS[job.status] ?? "building";

const logs: E2bRoute = {
  method: "get",
  path: "/templates/{id}/builds/{build}/logs",
  role: "read",
  target: "local",
  ownership: "none",
  async handle({ services, buildLogs }, c) {
    const job = services.jobs.get(param(c, "build"));
    const limit = Math.min(readCount(c, "limit") ?? MAX_LINES, MAX_LINES);
    const offset = readCount(c, "offset") ?? readCount(c, "nextToken") ?? 0;
    const lines = await buildLogs.read(services, job, { offset, limit });
    const status = toBuildStatus(job);
    const { progress, message } = cubeBuild(job);
    return json({
      buildID: job.job_id,
      status,
      progress,
      // Always one line, which clients read as a summary. The log itself is in E2B's field.
      lines: [`[${status}] ${message || `progress=${progress}%`}`],
      logs: lines.map(({ at: timestamp, level, message: text }) => ({
        timestamp,
        level,
        message: text,
      })),
    });
  },
};

const rollback: E2bRoute = {
  method: "post",
  path: "/sandboxes/{id}/rollback",
  role: "write",
  target: "sandbox",
  ownership: "none",
  async handle({ services }, c) {
    const schema = z.object({ snapshotID: z.string().trim().min(1, "must not be blank").max(256) });
    const { snapshotID } = await readE2bBody(c, schema);
    const id = param(c);
    // Other sandboxes may have snapshots with the same name.
    const named = snapshotsNamed(services, snapshotID);
    const own = named.find((snapshot) => snapshot.origin_sandbox_id === id) ?? named[0];
    const request = { snapshot_id: own?.snapshot_id ?? snapshotID };
    const done = await services.snapshots.rollback(id, request, callContext(c));
    const { sandbox_id, snapshot_id, operation_id, status } = done;
    return json(
      { sandboxID: sandbox_id, snapshotID: snapshot_id, operationID: operation_id, status },
      200,
      { "x-operation-id": operation_id },
    );
  },
};

/** Paths that would otherwise be taken for a template's id. */
export const cubeCompatRoutes: readonly E2bRoute[] = [compat, adopt];
export const cubeRoutes: readonly E2bRoute[] = [rebuild, logs, rollback];
