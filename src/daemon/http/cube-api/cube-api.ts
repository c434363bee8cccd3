/**
 * Serves CubeAPI, the API of CubeSandbox's SDKs, below `/cubeapi`. Its paths are those of E2B's
 * API, but timeouts and lists mean something else. Its clients do not name themselves, so only the
 * address can tell them from E2B's.
 */
import type { Hono } from "hono";
import { AppError, mayWorkIn } from "../../../domain/index.ts";
import { E2B_ROUTES } from "../e2b/e2b.ts";
import { e2bErrorResponse } from "../e2b/error-response.ts";
import { register, type E2bDeps, type E2bRoute } from "../e2b/route.ts";
import { notReady } from "../e2b/watch-routes.ts";
import { CUBE_API_BASE, type AppContext, type AppEnv } from "../kit/ports.ts";
import { json, toAppError } from "../kit/response.ts";
import { sandboxRoutes } from "./sandbox-routes.ts";
import { volumeRoutes } from "./volume-routes.ts";

/** The routes that mean the same in both APIs. */
const SHARED: ReadonlySet<string> = new Set([
  "delete /sandboxes/{id}",
  "post /sandboxes/{id}/pause",
  "get /sandboxes/{id}/logs",
  "post /sandboxes/{id}/snapshots",
  "post /sandboxes/{id}/rollback",
  "get /snapshots",
  "get /templates",
  "post /templates",
  "get /templates/compat",
  "post /templates/compat/{id}/adopt-baseline",
  "get /templates/aliases/{name}",
  "get /templates/{id}",
  "post /templates/{id}",
  "patch /templates/{id}",
  "delete /templates/{id}",
  "put /templates/{id}/alias",
  "post /templates/{id}/builds/{build}",
  "get /templates/{id}/builds/{build}/status",
  "get /templates/{id}/builds/{build}/logs",
  "get /volumes",
]);

const health: E2bRoute = {
  method: "get",
  path: "/health",
  role: "open",
  target: "local",
  ownership: "none",
  handle({ health, services }, c) {
    if (!health.ready().ok) return notReady();
    const caller = c.get("caller");
    // The route needs no token, but the number is not for everybody.
    const all = caller.role === undefined ? [] : services.sandboxes.listLocal();
    const running = all.filter(
      (sandbox) => sandbox.status === "RUNNING" && mayWorkIn(caller, sandbox),
    );
    return json({ status: "ok", sandboxes: running.length });
  },
};

export const CUBE_API_ROUTES: readonly E2bRoute[] = [
  ...E2B_ROUTES.filter(({ method, path }) => SHARED.has(`${method} ${path}`)),
  ...sandboxRoutes,
  ...volumeRoutes,
  health,
];

export function registerCubeApi(app: Hono<AppEnv>, deps: E2bDeps): void {
  for (const route of CUBE_API_ROUTES) register(app, route, deps, CUBE_API_BASE);
}

export const isForCubeApi = (c: AppContext): boolean => c.req.path.startsWith(`${CUBE_API_BASE}/`);

/** The SDKs choose the class of an error by the words of its message. */
function withSdkWords(error: AppError): AppError {
  const { code, message, row } = error;
  if (code === "volume_in_use") return new AppError(code, `a volume is in use: ${message}`);
  // A 404 with the word "template" counts as a missing template, and hints name `templatecenter`.
  return row.status === 404 ? new AppError(code, message) : error;
}

export const cubeApiErrorResponse = (error: unknown): Response =>
  e2bErrorResponse(withSdkWords(toAppError(error)));
