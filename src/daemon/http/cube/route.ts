/** Defines the routes below `/cube/`, whose clients read the outcome from the body. */
import type { Hono } from "hono";
import type { AppContext, AppEnv, RouteDeps } from "../kit/ports.ts";
import { routerPath } from "../kit/route.ts";
import { keepRequestId } from "./body.ts";

export interface CubeRoute {
  /** Method and path, such as `GET /cube/snapshot/{id}`. */
  readonly name: string;
  readonly handle: (deps: RouteDeps, c: AppContext) => Response | Promise<Response>;
}

export function register(app: Hono<AppEnv>, { name, handle }: CubeRoute, deps: RouteDeps): void {
  const [method = "", path = ""] = name.split(" ");
  app.on(method, routerPath(path), (c: AppContext) => {
    keepRequestId(deps, c, c.req.query("request_id") ?? c.req.query("requestID"));
    const queries = deps.queriesFor({ trusted: c.get("trusted") });
    return handle({ ...deps, queries }, c);
  });
}
