/** Serves the REST API of E2B's clients below `/e2b`, and at host names `api.DOMAIN`. */
import type { Hono } from "hono";
import { getPath } from "hono/utils/url";
import { AppError, type Log } from "../../../domain/index.ts";
import { hostName } from "../kit/shared-address.ts";
import { createSandboxDomains } from "../middleware/host.ts";
import {
  CUBE_API_BASE,
  E2B_BASE,
  type AppContext,
  type AppEnv,
  type RouteDeps,
} from "../kit/ports.ts";
import { BuildLogs } from "./build-logs.ts";
import { buildRoutes } from "./build-routes.ts";
import { cubeCompatRoutes, cubeRoutes } from "./cube-routes.ts";
import { MetricsHistory } from "./metrics-history.ts";
import { e2bErrorResponse } from "./error-response.ts";
import { isE2bClient, register, type E2bDeps, type E2bRoute } from "./route.ts";
import { sandboxRoutes } from "./sandbox-routes.ts";
import { tagRoutes } from "./tag-routes.ts";
import { templateRoutes } from "./template-routes.ts";
import { UploadPermits } from "./upload-permits.ts";
import { eventRoutes } from "./event-routes.ts";
import { volumeContentRoutes } from "./volume-content-routes.ts";
import { webhookRoutes } from "./webhook-routes.ts";
import { secretRoutes } from "./secret-routes.ts";
import { volumeRoutes } from "./volume-routes.ts";
import { createSandboxApi } from "../page/sandbox-api.ts";
import { watchRoutes } from "./watch-routes.ts";

export const E2B_ROUTES: readonly E2bRoute[] = [
  ...cubeCompatRoutes,
  ...tagRoutes,
  ...buildRoutes,
  ...templateRoutes,
  // `/sandboxes/metrics` would otherwise be taken for a sandbox's id.
  ...watchRoutes,
  ...sandboxRoutes,
  ...volumeRoutes,
  ...volumeContentRoutes,
  ...secretRoutes,
  ...eventRoutes,
  ...webhookRoutes,
  ...cubeRoutes,
];

const BASE = new RegExp(`^(?:${E2B_BASE}|${CUBE_API_BASE})(?=/|$)`);

/** Also true for CubeSandbox's variant of the API, whose errors have the same form. */
export const isE2bPath = (path: string): boolean => BASE.test(path);

/** Returns the path for the router: at `api.DOMAIN` it has no prefix of its own. */
export function createGetPath(allowedHosts: readonly string[]): (request: Request) => string {
  const domains = createSandboxDomains(allowedHosts);
  return (request) => {
    const path = getPath(request);
    const host = request.headers.get("host") ?? "";
    if (!/api\./i.test(host) || !domains.isApi(hostName(host)) || isE2bPath(path)) return path;
    return `${E2B_BASE}${path}`;
  };
}

/** Name and version of the client, for the log. */
const describeClient = (c: AppContext): string =>
  c.req.header("user-agent") ?? c.req.header("package_version") ?? "unknown";

/** Reports whether the response is for one of E2B's clients, which may have a wrong path. */
export const isForE2b = (c: AppContext): boolean => isE2bPath(c.req.path) || isE2bClient(c);

/** An SDK would take a 404 for the news that its sandbox or template is gone. */
export function unknownRouteResponse(c: AppContext, log: Log): Response {
  const { method, path } = c.req;
  log.warn("a client of E2B asked for a route that is not served", {
    method,
    path,
    client: describeClient(c),
    sdk_version: c.req.header("package_version"),
  });
  const route = `${method} ${path.replace(BASE, "")}`;
  const error = new AppError("not_implemented", `${route} is not implemented here`);
  c.set("failure", error);
  return e2bErrorResponse(error);
}

/** @returns the dependencies of the routes; undefined if the daemon has no guests and no routes */
export function registerE2b(app: Hono<AppEnv>, deps: RouteDeps): E2bDeps | undefined {
  const { guests, services, clock, streams } = deps;
  if (guests === undefined) return undefined;
  const metricsHistory = new MetricsHistory({
    clock,
    measure: (id) => services.sandboxes.stats(id),
    listSandboxes: () => services.sandboxes.listLocal(),
    closing: streams.closing,
  });
  services.sandboxes.onMonitoredStart((sandbox) => {
    metricsHistory.follow(sandbox.sandbox_id);
  });
  const builds = { buildLogs: new BuildLogs(), permits: new UploadPermits(clock, deps.random) };
  const sandboxApi = createSandboxApi({
    ...deps,
    fetch: (request, env) => app.fetch(request, env),
  });
  const own = {
    ...deps,
    guests,
    sandboxApi,
    metricsHistory,
    ...builds,
  };
  for (const route of E2B_ROUTES) register(app, route, own, E2B_BASE);
  return own;
}
