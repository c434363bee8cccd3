/** Defines the routes of E2B's API, which are the same with and without a version in front. */
import type { Hono } from "hono";
import { isAppError } from "../../../domain/index.ts";
import type { SandboxGuests } from "../../control/lifecycle/guests.ts";
import type { AppContext, AppEnv, RouteDeps } from "../kit/ports.ts";
import { param } from "../kit/route.ts";
import { addRoute, withCatchUp, type RouteDefinition } from "../kit/route-table.ts";
import type { SandboxApi } from "../page/sandbox-api.ts";
import type { BuildLogs } from "./build-logs.ts";
import type { MetricsHistory } from "./metrics-history.ts";
import { lookUpTemplate } from "./templates.ts";
import type { UploadPermits } from "./upload-permits.ts";

export interface E2bDeps extends RouteDeps {
  readonly guests: SandboxGuests;
  readonly metricsHistory: MetricsHistory;
  readonly buildLogs: BuildLogs;
  readonly permits: UploadPermits;
  readonly sandboxApi: SandboxApi;
}

/** The path is below `/e2b` or `/cubeapi`. */
export type E2bRoute = RouteDefinition & {
  readonly handle: (deps: E2bDeps, c: AppContext) => Response | Promise<Response>;
};

/** The audit trail has ids, and only this dialect knows its names. */
function setAuditSubject({ services }: E2bDeps, c: AppContext): void {
  try {
    const named = lookUpTemplate(services, param(c));
    if (named !== undefined) c.set("subject", named.template_id);
  } catch (error) {
    // The route's handler decides whether the name is an error.
    if (!isAppError(error)) throw error;
  }
}

export function register(app: Hono<AppEnv>, route: E2bRoute, deps: E2bDeps, base: string): void {
  const changesTemplate = route.method !== "get" && route.path.startsWith("/templates/{id}");
  const handle = (c: AppContext) => {
    const scoped = deps.scope(deps, c);
    if (changesTemplate) setAuditSubject(scoped, c);
    return route.handle(scoped, c);
  };
  addRoute(app, route, withCatchUp(deps, route, handle), [base, `${base}/:version{v[0-9]}`]);
}

/** Reports whether the request is from one of E2B's own clients, which all say so. */
export const isE2bClient = (c: AppContext): boolean => c.req.header("publisher") === "e2b";

/** The version in the request's path: 1 without one. */
export const apiVersion = (c: AppContext): number =>
  Number(c.req.param("version")?.slice("v".length) ?? 1);

/** Headers for a page of a list. Clients read the next page's token from a header. */
export const pageHeaders = (next: string | undefined): Record<string, string> =>
  next === undefined ? {} : { "x-next-token": next };
