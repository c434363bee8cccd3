/**
 * Serves the HTTP API of CubeMaster, with which scripts and clients of a central service go on
 * working against any node.
 */
import type { Hono } from "hono";
import type { Log } from "../../../domain/index.ts";
import type { AppContext, AppEnv, RouteDeps } from "../kit/ports.ts";
import { compatRoutes } from "./compat-routes.ts";
import { fileRoutes } from "./file-routes.ts";
import { jobRoutes } from "./job-routes.ts";
import { nodeRoutes } from "./node-routes.ts";
import { register, type CubeRoute } from "./route.ts";
import { snapshotRoutes } from "./snapshot-routes.ts";
import { templateRoutes, previewRoute } from "./template-routes.ts";

export const CUBE_ROUTES: readonly CubeRoute[] = [
  ...templateRoutes,
  ...jobRoutes,
  ...compatRoutes,
  ...snapshotRoutes,
  previewRoute,
  ...fileRoutes,
  ...nodeRoutes,
];

export function registerCube(app: Hono<AppEnv>, deps: RouteDeps): void {
  for (const route of CUBE_ROUTES) register(app, route, deps);
}

/** Logs a request for a route that is not served, which a script may need. It gets a real 404. */
export function noteUnserved(c: AppContext, log: Log): void {
  const { method, path } = c.req;
  const client = c.req.header("user-agent") ?? "unknown";
  log.warn("a client of CubeMaster asked for a route that is not served", { method, path, client });
}
