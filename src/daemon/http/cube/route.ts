/** Defines the routes below `/cube/`, whose clients read the outcome from the body. */
import type { Hono } from "hono";
import type { AppContext, AppEnv, RouteDeps } from "../kit/ports.ts";
import { addRoute, withCatchUp, type RouteDefinition } from "../kit/route-table.ts";
import { keepRequestId } from "./body.ts";
import type { EnvelopeOptions } from "./envelope.ts";

export type CubeRoute = RouteDefinition &
  EnvelopeOptions & {
    readonly handle: (deps: RouteDeps, c: AppContext) => Response | Promise<Response>;
  };

export function register(app: Hono<AppEnv>, route: CubeRoute, deps: RouteDeps): void {
  const handle = (c: AppContext) => {
    keepRequestId(deps, c, c.req.query("request_id") ?? c.req.query("requestID"));
    return route.handle(deps.scope(deps, c), c);
  };
  addRoute(app, route, withCatchUp(deps, route, handle));
}
