/** Routes that start, list and show sandboxes, and change their timeouts. */
import { z } from "zod";
import {
  AppError,
  MAX_FORKS,
  assertMayWorkIn,
  isErrorCode,
  sandboxTimeoutS,
  withTimeLimit,
  type ResumedSandbox,
  type ResumeSandboxRequest,
  type SandboxInfo,
} from "../../../domain/index.ts";
import { json } from "../kit/response.ts";
import type { AppContext } from "../kit/ports.ts";
import { param } from "../kit/route.ts";
import { callContext } from "../v1/templates.ts";
import { readE2bBody, notOffered } from "./body.ts";
import {
  createSchema,
  DEFAULT_TIMEOUT_S,
  UNVERSIONED_TIMEOUT_S,
  pausedRetentionSchema,
  toRunRequest,
} from "./create-request.ts";
import { toE2bError } from "./error-response.ts";
import { toNetworkUpdate, updateNetworkSchema } from "./network-update.ts";
import { pageHeaders, apiVersion, type E2bDeps, type E2bRoute } from "./route.ts";
import { listSandboxes } from "./sandbox-list.ts";
import { sizeSchema, toResize } from "./sizes.ts";
import { assertNetworkRules, startOnce } from "./start.ts";
import { findTemplate } from "./templates.ts";
import { infoView, sandboxView } from "./views.ts";

const empty = () => new Response(null, { status: 204 });

/**
 * Returns a sandbox of this node that its caller may use. A sandbox that has stopped by itself is
 * gone for E2B's clients, although it keeps its disk.
 * @throws AppError sandbox_not_found, forbidden
 */
export function sandboxFor({ services }: E2bDeps, c: AppContext): SandboxInfo {
  const id = param(c);
  const sandbox = services.sandboxes.get(id);
  assertMayWorkIn(c.get("caller"), sandbox);
  if (sandbox.status !== "STOPPED") return sandbox;
  throw new AppError("sandbox_not_found", `sandbox ${JSON.stringify(id)} has ended`);
}

const create: E2bRoute = {
  method: "post",
  path: "/sandboxes",
  role: "use",
  target: "local",
  ownership: "none",
  async handle(deps, c) {
    const body = await readE2bBody(c, createSchema);
    const version = apiVersion(c);
    const template = findTemplate(deps.services, body.templateID);
    const timeout = body.timeout ?? (version > 1 ? DEFAULT_TIMEOUT_S : UNVERSIONED_TIMEOUT_S);
    const wanted = toRunRequest({ ...body, timeout }, template.template_id);
    return startOnce(deps, c, { body, wanted });
  },
};

const list: E2bRoute = {
  method: "get",
  path: "/sandboxes",
  role: "read",
  target: "local",
  ownership: "none",
  async handle(deps, c) {
    const { items, next } = await listSandboxes(deps, c, { showsPaused: apiVersion(c) > 1 });
    const views = items.map((sandbox) => infoView(deps.services, sandbox));
    return json(views, 200, pageHeaders(next));
  },
};

const info: E2bRoute = {
  method: "get",
  path: "/sandboxes/{id}",
  role: "read",
  target: "sandbox",
  ownership: "sandbox",
  handle: (deps, c) => json(infoView(deps.services, sandboxFor(deps, c))),
};

const kill: E2bRoute = {
  method: "delete",
  path: "/sandboxes/{id}",
  role: "use",
  target: "sandbox",
  deletesTarget: true,
  ownership: "sandbox",
  async handle({ services }, c) {
    await services.sandboxes.delete(param(c), callContext(c));
    return empty();
  },
};

const setTimeout: E2bRoute = {
  method: "post",
  path: "/sandboxes/{id}/timeout",
  role: "use",
  target: "sandbox",
  ownership: "sandbox",
  async handle(deps, c) {
    const { timeout } = await readE2bBody(c, z.object({ timeout: sandboxTimeoutS }));
    const { sandbox_id } = sandboxFor(deps, c);
    await deps.services.sandboxes.setTimeout(sandbox_id, { timeout_s: timeout });
    return empty();
  },
};

const refresh: E2bRoute = {
  method: "post",
  path: "/sandboxes/{id}/refreshes",
  role: "use",
  target: "sandbox",
  ownership: "sandbox",
  async handle(deps, c) {
    const schema = z.object({ duration: sandboxTimeoutS.default(UNVERSIONED_TIMEOUT_S) });
    const { duration } = await readE2bBody(c, schema);
    const { sandbox_id } = sandboxFor(deps, c);
    await deps.services.sandboxes.setTimeout(sandbox_id, {
      timeout_s: duration,
      extend_only: true,
    });
    return empty();
  },
};

const memory = z.boolean().optional();

/** Resumes a paused sandbox, and collects its metrics and log lines again. */
export async function resumeMonitored(
  deps: E2bDeps,
  c: AppContext,
  request: ResumeSandboxRequest,
): Promise<ResumedSandbox> {
  const { sandbox_id } = sandboxFor(deps, c);
  const done = await deps.services.sandboxes.resume(sandbox_id, request, callContext(c));
  deps.metricsHistory.follow(sandbox_id);
  return done;
}

const connect = (path: string): E2bRoute => ({
  method: "post",
  path,
  role: "use",
  target: "sandbox",
  ownership: "sandbox",
  async handle(deps, c) {
    const schema = z.object({ timeout: sandboxTimeoutS.default(DEFAULT_TIMEOUT_S), memory });
    const more = { ...sizeSchema.shape, autoPause: z.boolean().optional() };
    const body = await readE2bBody(c, schema.extend(more));
    const before = sandboxFor(deps, c);
    if (body.autoPause === true && before.on_timeout !== "pause") {
      throw notOffered("autoPause", "can only be chosen when the sandbox is created");
    }
    const request = { timeout_s: body.timeout, boot: body.memory === false };
    const size = toResize(before, body);
    const { sandbox, resumed } = await resumeMonitored(deps, c, request);
    const sized =
      resumed && size !== undefined
        ? await deps.services.sandboxes.resize(sandbox.sandbox_id, size, callContext(c))
        : sandbox;
    return json(await sandboxView(c, sized, deps), resumed ? 201 : 200);
  },
});

/** As long as a snapshot waits for the agent. */
const AGENT_RESPONSE_MS = 8_000;

/** @throws AppError sandbox_unavailable if a guest that runs does not respond */
async function assertResponds({ guests, clock }: E2bDeps, sandbox: SandboxInfo): Promise<void> {
  const { sandbox_id: id, status, asleep_since } = sandbox;
  if (status !== "RUNNING" || asleep_since !== undefined) return;
  const response = guests.access(id).then((guest) => guest.measure());
  if ((await withTimeLimit(response, { clock, ms: AGENT_RESPONSE_MS })) !== undefined) return;
  throw new AppError("sandbox_unavailable", `sandbox ${id} does not respond, and keeps running`);
}

const setPausedRetention: E2bRoute = {
  method: "put",
  path: "/sandboxes/{id}/paused-retention",
  role: "use",
  target: "sandbox",
  ownership: "sandbox",
  async handle(deps, c) {
    const body = await readE2bBody(c, z.object({ pausedRetentionSeconds: pausedRetentionSchema }));
    const { sandbox_id } = sandboxFor(deps, c);
    await deps.services.sandboxes.setDeleteAfter(sandbox_id, body.pausedRetentionSeconds);
    return empty();
  },
};

const pause: E2bRoute = {
  method: "post",
  path: "/sandboxes/{id}/pause",
  role: "use",
  target: "sandbox",
  ownership: "sandbox",
  async handle(deps, c) {
    const requireHealthyGuest = z.boolean().optional();
    const body = await readE2bBody(c, z.object({ memory, requireHealthyGuest }));
    const sandbox = sandboxFor(deps, c);
    const { sandbox_id } = sandbox;
    if (body.requireHealthyGuest === true) await assertResponds(deps, sandbox);
    const mode = body.memory === false ? "filesystem" : "full";
    await deps.services.sandboxes.pause(sandbox_id, { mode }, callContext(c));
    return empty();
  },
};

const fork: E2bRoute = {
  method: "post",
  path: "/sandboxes/{id}/fork",
  role: "use",
  target: "sandbox",
  ownership: "sandbox",
  async handle(deps, c) {
    const schema = z.object({
      count: z.number().int().min(1).max(MAX_FORKS).default(1),
      timeout: sandboxTimeoutS.min(1).default(DEFAULT_TIMEOUT_S),
    });
    const { count, timeout } = await readE2bBody(c, schema);
    const { sandbox_id } = sandboxFor(deps, c);
    const request = { count, timeout_s: timeout };
    const forks = await deps.services.sandboxes.fork(sandbox_id, request, callContext(c));
    const view = forks.map(async ({ sandbox, error }) => {
      if (sandbox !== undefined) {
        deps.metricsHistory.follow(sandbox.sandbox_id);
        return { sandbox: await sandboxView(c, sandbox, deps) };
      }
      const { code = "internal", detail } = error ?? {};
      return { error: toE2bError(new AppError(isErrorCode(code) ? code : "internal", detail)) };
    });
    return json(await Promise.all(view), 201);
  },
};

const network: E2bRoute = {
  method: "put",
  path: "/sandboxes/{id}/network",
  changesRules: true,
  role: "use",
  target: "sandbox",
  ownership: "sandbox",
  async handle(deps, c) {
    const body = await readE2bBody(c, updateNetworkSchema);
    const sandbox = sandboxFor(deps, c);
    const { network: change, egress } = toNetworkUpdate(body, sandbox);
    assertNetworkRules(deps, "network");
    const { sandboxes } = deps.services;
    if (egress) await sandboxes.setEgress(sandbox.sandbox_id, egress, callContext(c), "e2b");
    if (change) await sandboxes.setNetwork(sandbox.sandbox_id, change, callContext(c), "e2b");
    return empty();
  },
};

export const sandboxRoutes: readonly E2bRoute[] = [
  ...[create, list, info, kill, setTimeout, refresh, pause, setPausedRetention, fork, network],
  connect("/sandboxes/{id}/connect"),
  connect("/sandboxes/{id}/resume"),
];
