/**
 * Assembles the HTTP application: a fast path for resolve, the middleware, the routes, the status
 * page, and responses for unknown paths.
 */
import { Hono, type Next } from "hono";
import { TrieRouter } from "hono/router/trie-router";
import { AppError } from "../../../domain/index.ts";
import { problem } from "../kit/response.ts";
import { noteUnserved, registerCube } from "../cube/cube.ts";
import { isForCube, cubeErrorResponse as refuseCube } from "../cube/envelope.ts";
import { cubeApiErrorResponse, isForCubeApi, registerCubeApi } from "../cube-api/cube-api.ts";
import { logFailure } from "../middleware/access-log.ts";
import { createGetPath, isForE2b, unknownRouteResponse, registerE2b } from "../e2b/e2b.ts";
import { e2bErrorResponse } from "../e2b/error-response.ts";
import { createIdentify, createTokenCheck, isOpen } from "../kit/callers.ts";
import { createHostCheck } from "../middleware/host.ts";
import { createHttpMetrics } from "../middleware/metrics.ts";
import { traceGuestResponses, traceRequests } from "../middleware/tracing.ts";
import { keepPageNode } from "../forward/page-node.ts";
import { openApiDocument } from "../v1/openapi.ts";
import { requestSteps } from "./request-steps.ts";
import { createGate, type Gate } from "./overload/gate.ts";
import { explainLoss } from "../kit/lost-objects.ts";
import {
  type AppContext,
  type AppDeps,
  type AppEnv,
  type Bindings,
  type EventStreams,
  type RouteDeps,
} from "../kit/ports.ts";
import {
  OPEN,
  addRoute,
  createFindPolicy,
  routePattern,
  routerPath,
  withPolicy,
  type FindPolicy,
} from "../kit/route-table.ts";
import { ROUTES } from "../v1/all.ts";
import { createResolve, isResolve, identifyReader } from "../v1/resolve.ts";
import { createServicesFor, scopeDeps } from "../scope/views.ts";
import { createEventStreams } from "../kit/streams.ts";

export interface HttpApp {
  fetch(request: Request, bindings?: Bindings): Response | Promise<Response>;
  /** Open event streams. `listen` ends them when it closes. */
  readonly streams: EventStreams;
  /** Decides when the listeners hand a request to the application. */
  readonly gate: Gate;
  readonly findPolicy: FindPolicy;
  /** True while no token exists, so that listeners must find the users of the Unix socket. */
  isOpen(): boolean;
}

/** Creates the application without listening. */
export function createApp(given: AppDeps): HttpApp {
  const streams = createEventStreams({ clock: given.clock });
  const servicesFor = createServicesFor(given.services);
  let text: string | undefined;
  const document = () => (text ??= JSON.stringify(openApiDocument(given.version)));
  const deps: RouteDeps = { ...given, streams, servicesFor, scope: scopeDeps, document };
  const { clock, log } = deps;
  const metrics = createHttpMetrics(deps.metrics, () => streams.size());
  const checkHost = createHostCheck(deps.allowedHosts);
  const app = new Hono<AppEnv>({
    getPath: createGetPath(deps.allowedHosts),
    router: new TrieRouter(),
  });

  const onError = (thrown: Error, c: AppContext): Response => {
    const error = explainLoss(given.services, thrown, c);
    c.set("failure", error);
    const fields = { request_id: c.get("requestId"), method: c.req.method, route: routePattern(c) };
    logFailure(log, error, fields);
    if (isForCube(c)) return refuseCube(c, error);
    if (isForCubeApi(c)) return cubeApiErrorResponse(error);
    return isForE2b(c) ? e2bErrorResponse(error) : problem(error, c.get("requestId"));
  };
  app.onError(onError);
  const identify = createIdentify(deps.auth, createTokenCheck(deps.auth, clock));
  const resolve = createResolve(deps, { checkHost, metrics });
  if (deps.tracer !== undefined) app.use(traceRequests(deps.tracer));
  if (deps.awaitResponse !== undefined) app.use(traceGuestResponses(deps.awaitResponse));
  app.use(requestSteps(deps, { checkHost, identify, metrics, onError }));
  for (const route of ROUTES) route.register(app, deps);
  const e2bDeps = registerE2b(app, deps);
  if (e2bDeps !== undefined) registerCubeApi(app, e2bDeps);
  registerCube(app, deps);
  mountPage(app, deps);
  const onUnmatched = unmatched(app);
  app.notFound((c: AppContext) => {
    if (isForE2b(c)) return unknownRouteResponse(c, log);
    if (isForCube(c)) noteUnserved(c, log);
    return onUnmatched(c);
  });
  return {
    streams,
    gate: createGate(deps, metrics),
    findPolicy: createFindPolicy(app),
    isOpen: () => isOpen(deps.auth),
    fetch(request, bindings) {
      if (!isResolve(request)) return app.fetch(request, bindings);
      const caller = identifyReader(deps, identify, request, bindings);
      // The middleware sends the error response, and writes it to log and audit trail.
      if (caller instanceof Error) return app.fetch(request, { ...bindings, authError: caller });
      return resolve(request, bindings, caller);
    },
  };
}

/** The page is `open` here, because it has its own sign-in and checks the roles of its actions. */
function mountPage(app: Hono<AppEnv>, deps: AppDeps): void {
  const { ui } = deps;
  const page = { role: "open", target: "page", ownership: "none" } as const;
  const toPage = (c: AppContext, next: Next) => keepPageNode(deps, c, next);
  addRoute(app, { ...OPEN, method: "get", path: "/" }, (c) => c.redirect("/ui/", 302));
  const upload = { type: "multipart/form-data" };
  for (const path of ui?.uploadPaths ?? []) {
    addRoute(app, { ...page, method: "post", path, upload }, toPage, ["/ui"]);
  }
  app.all("/ui/*", withPolicy(page, toPage));
  if (ui !== undefined) app.route("/ui", ui);
}

/** Responds with 405 with Allow if the path exists for other methods, otherwise 404. */
function unmatched(app: Hono<AppEnv>) {
  let table: { pattern: RegExp; method: string }[] | undefined;
  const build = () =>
    app.routes
      .filter((route) => route.method !== "ALL")
      .map(({ path, method }) => ({
        method,
        pattern: new RegExp(
          `^${routerPath(path).replaceAll(/:\w+/g, "[^/]+").replace("*", ".*")}$`,
        ),
      }));
  return (c: AppContext): Response => {
    table ??= build();
    const methods = new Set(
      table.filter((row) => row.pattern.test(c.req.path)).map((row) => row.method),
    );
    if (methods.has("GET")) methods.add("HEAD");
    const error =
      methods.size === 0
        ? new AppError("not_found", `${c.req.path} does not exist`)
        : new AppError("method_not_allowed", `${c.req.path} does not support ${c.req.method}`, {
            meta: { allow: [...methods].sort() },
          });
    c.set("failure", error);
    return problem(error, c.get("requestId"));
  };
}
