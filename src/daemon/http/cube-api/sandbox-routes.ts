/** CubeAPI's routes for sandboxes that differ from E2B's: every timeout is an idle timeout. */
import { z } from "zod";
import {
  nextTimeoutAt,
  type SandboxInfo,
  type Services,
  AppError,
  sandboxTimeoutS,
} from "../../../domain/index.ts";
import { readE2bBody } from "../e2b/body.ts";
import { sandboxDomain } from "../e2b/host.ts";
import { apiVersion, pageHeaders, type E2bDeps, type E2bRoute } from "../e2b/route.ts";
import { listSandboxes } from "../e2b/sandbox-list.ts";
import { resumeMonitored, sandboxFor } from "../e2b/sandbox-routes.ts";
import { startOnce } from "../e2b/start.ts";
import { findTemplate } from "../e2b/templates.ts";
import { infoView, sandboxView } from "../e2b/views.ts";
import { CUBE_API_BASE, type AppContext } from "../kit/ports.ts";
import { json } from "../kit/response.ts";
import { createSchema, findScopeNodes, toRunRequest, idleTimeoutSchema } from "./create-request.ts";

const CHANGE = { method: "post", role: "use", target: "sandbox", ownership: "sandbox" } as const;

/** A sandbox that does not run, or has no timeout, has no `endAt`. */
const cubeInfoView = (services: Services, sandbox: SandboxInfo) => ({
  ...infoView(services, sandbox),
  endAt: nextTimeoutAt(sandbox),
  volumeMounts: (sandbox.volumes ?? []).map(({ name, path, read_only }) => ({
    name,
    path,
    ...(read_only === true ? { readOnly: true } : {}),
  })),
});

const create: E2bRoute = {
  method: "post",
  path: "/sandboxes",
  role: "use",
  target: "local",
  ownership: "none",
  async handle(deps, c) {
    const body = await readE2bBody(c, createSchema);
    const { template_id } = findTemplate(deps.services, body.templateID);
    return startOnce(deps, c, {
      body,
      wanted: toRunRequest(body, template_id),
      among: findScopeNodes(body, deps.services.nodes.list()),
      base: CUBE_API_BASE,
    });
  },
};

const list: E2bRoute = {
  method: "get",
  path: "/sandboxes",
  role: "read",
  target: "local",
  ownership: "none",
  async handle(deps, c) {
    // The SDKs send no limit, and never ask for a second page.
    const isWhole = apiVersion(c) === 1 || c.req.query("limit") === undefined;
    const { items, next } = await listSandboxes(deps, c, { showsPaused: true, isWhole });
    const views = items.map((sandbox) => cubeInfoView(deps.services, sandbox));
    return json(views, 200, pageHeaders(next));
  },
};

const info: E2bRoute = {
  method: "get",
  path: "/sandboxes/{id}",
  role: "read",
  target: "sandbox",
  ownership: "sandbox",
  handle: (deps, c) =>
    json({ ...cubeInfoView(deps.services, sandboxFor(deps, c)), domain: sandboxDomain(c) }),
};

/** Idle seconds; null for no timeout; undefined keeps the sandbox's timeout. */
type WantedTimeout = number | null | undefined;

async function readTimeout(c: AppContext): Promise<number | null> {
  return (await readE2bBody(c, z.object({ timeout: idleTimeoutSchema }))).timeout;
}

/** A duration of 0 only restarts the idle time, as does none. */
async function readRefresh(c: AppContext): Promise<WantedTimeout> {
  const { duration } = await readE2bBody(c, z.object({ duration: sandboxTimeoutS.optional() }));
  return duration === 0 ? undefined : duration;
}

async function readResume(c: AppContext): Promise<WantedTimeout> {
  return (await readE2bBody(c, z.object({ timeout: idleTimeoutSchema.optional() }))).timeout;
}

const alreadyRunningError = (sandboxId: string): AppError =>
  new AppError("wrong_status", `sandbox ${sandboxId} is already running`);

/** Restarts the idle time in any case. */
async function applyTimeout(deps: E2bDeps, c: AppContext, timeout_s: WantedTimeout): Promise<void> {
  const { sandbox_id } = sandboxFor(deps, c);
  if (timeout_s === undefined) deps.guests.noteUse(sandbox_id);
  else await deps.services.sandboxes.setTimeout(sandbox_id, { timeout_s, idle: true });
}

const changeTimeout = (
  name: string,
  read: (c: AppContext) => Promise<WantedTimeout>,
): E2bRoute => ({
  ...CHANGE,
  path: `/sandboxes/{id}/${name}`,
  async handle(deps, c) {
    await applyTimeout(deps, c, await read(c));
    return new Response(null, { status: 204 });
  },
});

/** Both routes resume a paused sandbox. Only `connect` also accepts a running one. */
const resume = (name: "connect" | "resume"): E2bRoute => ({
  ...CHANGE,
  path: `/sandboxes/{id}/${name}`,
  async handle(deps, c) {
    const timeoutS = await readResume(c);
    const { sandbox, resumed } = await resumeMonitored(deps, c, {});
    if (resumed) await applyTimeout(deps, c, timeoutS);
    else if (name === "resume") throw alreadyRunningError(sandbox.sandbox_id);
    return json(await sandboxView(c, sandbox, deps), name === "resume" ? 201 : 200);
  },
});

export const sandboxRoutes: readonly E2bRoute[] = [
  ...[create, list, info, resume("connect"), resume("resume")],
  ...[changeTimeout("timeout", readTimeout), changeTimeout("refreshes", readRefresh)],
];
