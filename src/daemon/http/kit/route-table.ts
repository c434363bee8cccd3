/**
 * What a route of any REST dialect declares beside its handler, and the lookup by which listeners
 * and middleware find that declaration. They keep no lists of paths of their own.
 */
import type { Hono, Next } from "hono";
import { matchedRoutes } from "hono/route";
import type { RouterRoute } from "hono/types";
import { tryDecodeURIComponent } from "hono/utils/url";
import { ownReference, reaches, type Caller, type Role } from "../../../domain/index.ts";
import type { AppContext, AppDeps, AppEnv } from "./ports.ts";

/** `open`: needs no role, because the route shows nothing or checks a secret of its own. */
type RequiredRole = Role | "open";

/**
 * The node that serves the request. Any other node forwards the request there.
 * - `local`: the node that received the request
 * - `sandbox`: the node of the sandbox `{id}`
 * - `volume`: the node of the volume `{name}`
 * - `node`: the node `{node}`
 * - `artifact`: a node that has the bytes of the artifact `{id}`, or else `?artifact_id=`
 * - `page`: the node that has shown the page to this browser before
 */
type Target = "local" | "sandbox" | "volume" | "node" | "artifact" | "page";

/**
 * With `ownership: "sandbox"`, a caller with the role `use` must have started the sandbox `{id}`.
 * A project's token reaches only the project's sandboxes with either value. Only the sandbox's node
 * can check that. A route that this role needs for a sandbox can't opt out.
 */
type Access =
  | { readonly role: RequiredRole; readonly target: "sandbox"; readonly ownership: "sandbox" }
  | {
      readonly role: Exclude<RequiredRole, "use">;
      readonly target: Target;
      readonly ownership: "none";
    }
  | {
      readonly role: "use";
      readonly target: Exclude<Target, "sandbox">;
      readonly ownership: "none";
    };

interface Handling {
  /**
   * The handler reads the body as a stream of this media type. Middleware does not read such a
   * body, and only an idle timeout applies. An `interactive` body has no timeout, because a person
   * may be typing it, and its route is also served over a WebSocket.
   */
  readonly upload?: { readonly type: string; readonly interactive?: true };
  /** Largest body, if it may exceed the usual limit. */
  readonly maxBodyBytes?: number;
  /**
   * The route exposes the inside of a sandbox, so reads are audited too. `guest`: the response
   * comes from the running guest.
   */
  readonly inside?: "guest" | "log";
  /**
   * Queue under overload; by default that of reads or that of changes. `none` is for responses from
   * memory, which cost about as much as a rejection.
   */
  readonly queue?: "none" | "sandbox" | "metrics";
  /** The role that suffices for a project's token, which reaches only what the project owns. */
  readonly projectRole?: Role;
  /** Ignores Idempotency-Key, for requests or responses with a secret that must not be stored. */
  readonly replayable?: false;
  /** The token of the volume `{name}` stands for an API key. */
  readonly takesVolumeToken?: true;
  /** The route deletes its sandbox or volume. While the target's node is down, any node does that. */
  readonly deletesTarget?: true;
  /** The route adds to a sandbox's rules, which a node that is not upgraded would replace. */
  readonly changesRules?: true;
}

export type RoutePolicy = Access & Handling;

export type RouteDefinition = RoutePolicy & {
  readonly method: "get" | "post" | "put" | "patch" | "delete";
  /** Path with parameters in braces, as in OpenAPI. */
  readonly path: string;
};

type Handler = (c: AppContext, next: Next) => Response | Promise<Response> | Promise<void>;

/** Keyed by handler, so that the policy of a request is always that of the handler that runs. */
const POLICIES = new WeakMap<object, RoutePolicy>();

const PATH_PARAMETERS: Partial<Record<Target, string>> = {
  sandbox: "id",
  volume: "name",
  node: "node",
  artifact: "id",
};

const local = (role: RequiredRole): RoutePolicy => ({ role, target: "local", ownership: "none" });
export const OPEN = local("open");
/** For a handler that was added to the router without a policy. */
const UNDECLARED = local("admin");
/** For a change that gets 404 or 405. */
const UNMATCHED_CHANGE = local("use");

/** Returns the role that the route needs, if the caller lacks it. */
export function findMissingRole(caller: Caller, policy: RoutePolicy): Role | undefined {
  const need = caller.project === undefined ? policy.role : (policy.projectRole ?? policy.role);
  return need === "open" || reaches(caller.role, need) ? undefined : need;
}

export const isChange = (method: string): boolean =>
  method !== "GET" && method !== "HEAD" && method !== "OPTIONS";

/** Converts `/v1/jobs/{id}` to the router's syntax. */
export const routerPath = (path: string): string => path.replaceAll(/\{(\w+)\}/g, ":$1");

/**
 * @param prefixes in the router's syntax; the route is served below each
 * @throws Error if the path lacks the parameter that names the route's target
 */
export function addRoute(
  app: Hono<AppEnv>,
  route: RouteDefinition,
  handle: Handler,
  prefixes: readonly string[] = [""],
): void {
  const parameter = PATH_PARAMETERS[route.target];
  const isRequired = parameter !== undefined && route.target !== "artifact";
  if (isRequired && !route.path.split("/").includes(`{${parameter}}`)) {
    throw new Error(`${route.path} has the target ${route.target}, but no {${parameter}}`);
  }
  const paths = prefixes.map((prefix) => prefix + routerPath(route.path));
  app.on(route.method.toUpperCase(), paths, withPolicy(route, handle));
}

/** Lets the handler find what another node has just created. An upload can be read only once. */
export const withCatchUp = (
  { retryIfBehind }: Pick<AppDeps, "retryIfBehind">,
  { upload }: RoutePolicy,
  handle: (c: AppContext) => Response | Promise<Response>,
): Handler =>
  retryIfBehind === undefined || upload !== undefined
    ? handle
    : (c) => retryIfBehind(() => handle(c));

/** Returns a handler whose requests have the policy. */
export function withPolicy(policy: RoutePolicy, handle: Handler): Handler {
  // A new function, because routes with different policies may share `handle`.
  const handler: Handler = (c, next) => handle(c, next);
  POLICIES.set(handler, policy);
  return handler;
}

const isEndpoint = ({ method, handler }: RouterRoute): boolean =>
  method !== "ALL" || POLICIES.has(handler);

function selectPolicy(method: string, matches: readonly RouterRoute[]): RoutePolicy {
  const endpoint = matches.find(isEndpoint);
  if (endpoint === undefined) return isChange(method) ? UNMATCHED_CHANGE : OPEN;
  return POLICIES.get(endpoint.handler) ?? UNDECLARED;
}

const PATTERNS = new Map<string, string>();

function toPattern(path: string): string {
  let pattern = PATTERNS.get(path);
  if (pattern === undefined) {
    pattern = path.replace("/:version{v[0-9]}", "").replaceAll(/:(\w+)(?:\{[^}]*\})?/g, "{$1}");
    PATTERNS.set(path, pattern);
  }
  return pattern;
}

interface MatchedRoute {
  readonly policy: RoutePolicy;
  readonly pattern: string;
  /** Decoded path parameter that names the target. */
  readonly target: string;
}

/** Each step of a request asks for its route. */
const MATCHED = new WeakMap<AppContext, MatchedRoute>();

function findRoute(c: AppContext): MatchedRoute {
  const known = MATCHED.get(c);
  if (known !== undefined) return known;
  const matches = matchedRoutes(c);
  const policy = selectPolicy(c.req.method, matches);
  const path = matches.find(({ method }) => method !== "ALL")?.path;
  const parameter = PATH_PARAMETERS[policy.target];
  let target = "";
  if (parameter !== undefined) {
    // In middleware, `c.req.param` has only the parameters of the middleware's own path.
    const index = matches.find(isEndpoint)?.path.split("/").indexOf(`:${parameter}`) ?? -1;
    target = tryDecodeURIComponent(c.req.path.split("/")[index] ?? "");
  }
  const route = { policy, pattern: path === undefined ? "unmatched" : toPattern(path), target };
  MATCHED.set(c, route);
  return route;
}

/** Returns the policy of the route that serves the request. */
export const routePolicy = (c: AppContext): RoutePolicy => findRoute(c).policy;

/** Pattern of the matching route with OpenAPI's braces, or `unmatched`. */
export const routePattern = (c: AppContext): string => findRoute(c).pattern;

/**
 * Returns the path parameter that names the route's target, decoded as for the handler. Names of
 * sandboxes and volumes are qualified by the caller's project.
 */
export function targetParam(c: AppContext): string {
  const { policy, target } = findRoute(c);
  if (policy.target === "artifact") return target || (c.req.query("artifact_id")?.trim() ?? "");
  return policy.target === "node" ? target : ownReference(c.get("caller")?.project, target);
}

export type FindPolicy = (method: string, path: string) => RoutePolicy;

/** Creates the lookup for listeners, which run before the application. Add all routes first. */
export function createFindPolicy(app: Hono<AppEnv>): FindPolicy {
  const match: FindPolicy = (method, path) => {
    const [matches] = app.router.match(method === "HEAD" ? "GET" : method, path);
    return selectPolicy(
      method,
      matches.map(([[, route]]) => route),
    );
  };
  // Routes that bypass the queues are too cheap to pay for the router.
  const unqueued = new Map<string, RoutePolicy>();
  for (const { method, path, handler } of app.routes) {
    const policy = POLICIES.get(handler);
    if (policy?.queue === "none") unqueued.set(`${method} ${path}`, policy);
  }
  return (method, path) => unqueued.get(`${method} ${path}`) ?? match(method, path);
}
