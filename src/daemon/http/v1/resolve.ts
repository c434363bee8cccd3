/**
 * Serves resolve requests, which precede every sandbox start, as fast as possible: it bypasses the
 * middleware chain, makes the same checks with plain calls, and writes the headers once.
 */
import type { Caller, Services } from "../../../domain/index.ts";
import { problem } from "../kit/response.ts";
import {
  checkDeclaredLength,
  checkJsonType,
  countedBody,
  decodeBody,
  parseBody,
} from "../kit/body.ts";
import { logFailure } from "../middleware/access-log.ts";
import type { HostCheck } from "../middleware/host.ts";
import type { HttpMetrics } from "../middleware/metrics.ts";
import { chooseRequestId } from "../middleware/common-headers.ts";
import { needsTokenError } from "../kit/callers.ts";
import type { Identify } from "../middleware/auth.ts";
import { toPeer, type Bindings, type RouteDeps } from "../kit/ports.ts";
import { noQuery, type Route } from "../kit/route.ts";
import { addRoute } from "../kit/route-table.ts";
import { Resolved, SandboxRequestBody } from "./schemas.ts";

const RESOLVE_PATH = "/v1/resolve";

const spec: Route["spec"] = {
  method: "post",
  path: RESOLVE_PATH,
  role: "read",
  target: "local",
  ownership: "none",
  queue: "none",
  summary:
    "Find the template or snapshot, node, replica and effective request for a sandbox request",
  tag: "resolve",
  query: noQuery,
  body: SandboxRequestBody,
  responses: { 200: { description: "the node and the effective request", schema: Resolved } },
};

/**
 * Only programs read this response, so it needs no headers for browsers except those for caches and
 * content sniffing.
 */
const HEADERS: Readonly<Record<string, string>> = {
  "content-type": "application/json",
  "cache-control": "no-store",
  "x-content-type-options": "nosniff",
};

export type ResolveHandler = (
  request: Request,
  bindings: Bindings | undefined,
  caller: Caller,
) => Promise<Response>;

/**
 * Uses the headers that Node.js has parsed. In tests without a listener it reads those of the
 * request.
 */
const readHeader = (request: Request, bindings: Bindings | undefined, name: string) => {
  const value =
    bindings?.incoming === undefined
      ? (request.headers.get(name) ?? undefined)
      : bindings.incoming.headers[name];
  return typeof value === "string" ? value : undefined;
};

/** Number of cached responses. The other limit is the longest request whose response is cached. */
const MAX_CACHED_RESPONSES = 1_024;
const MAX_CACHED_REQUEST_CHARACTERS = 4_096;

/**
 * Caches responses until a template, replica or node changes. The response depends only on the
 * request's text and the state, and a fleet sends the same requests over and over.
 */
function createResolveCache(deps: RouteDeps): (text: string, view: Services) => string {
  const { templates } = deps.services;
  /** By the caller's view of the services. */
  const kept = new Map<Services, Map<string, string>>();
  let [revision, size] = [-1, 0];
  return (text, view) => {
    if (templates.resolveRevision() !== revision) {
      kept.clear();
      [revision, size] = [templates.resolveRevision(), 0];
    }
    const known = kept.get(view)?.get(text);
    if (known !== undefined) return known;
    const response = JSON.stringify(view.templates.resolve(parseBody(text, SandboxRequestBody)));
    if (text.length <= MAX_CACHED_REQUEST_CHARACTERS && size < MAX_CACHED_RESPONSES) {
      kept.set(view, (kept.get(view) ?? new Map<string, string>()).set(text, response));
      size++;
    }
    return response;
  };
}

/** Returns the caller, or the error for a caller who may not read. */
export function identifyReader(
  { auth }: Pick<RouteDeps, "auth">,
  identify: Identify,
  request: Request,
  bindings: Bindings | undefined,
): Caller | Error {
  const from = bindings?.incoming?.socket.remoteAddress ?? "";
  try {
    const caller = identify(toPeer(bindings), (name) => readHeader(request, bindings, name), from);
    return caller.role === undefined ? needsTokenError(auth) : caller;
  } catch (error) {
    return error as Error;
  }
}

/** Serves requests that match `isResolve`, without the middleware chain. */
export function createResolve(
  deps: RouteDeps,
  parts: { checkHost: HostCheck; metrics: HttpMetrics },
): ResolveHandler {
  const { clock, log, random } = deps;
  const resolveText = createResolveCache(deps);
  const readText = (request: Request, header: (name: string) => string | undefined) => {
    checkDeclaredLength(header("content-length"));
    checkJsonType(header("content-type"));
    if (header("transfer-encoding") !== undefined) return countedBody(request).then(decodeBody);
    return request.arrayBuffer().then((bytes) => decodeBody(new Uint8Array(bytes)));
  };
  return async (request, bindings, caller) => {
    const started = clock.monotonic();
    const header = (name: string) => readHeader(request, bindings, name);
    const requestId = chooseRequestId(header("x-request-id"), random);
    const listener = bindings?.listener ?? "tcp";
    let response: Response;
    try {
      parts.checkHost(listener, header("host"));
      const view = deps.servicesFor(caller);
      const text = await readText(request, header);
      const headers = { ...HEADERS, "x-request-id": requestId };
      response = new Response(resolveText(text, view), { headers });
    } catch (error) {
      logFailure(log, error, { request_id: requestId, route: RESOLVE_PATH });
      response = problem(error, requestId, { "x-request-id": requestId });
    }
    const ms = clock.monotonic() - started;
    parts.metrics.observe(RESOLVE_PATH, "POST", response.status, ms / 1_000);
    log.debug("request", { request_id: requestId, route: RESOLVE_PATH, door: listener, ms });
    return response;
  };
}

/** Reports whether the request goes to this fast path, with any query. */
export function isResolve(request: Request): boolean {
  if (request.method !== "POST") return false;
  const { url } = request;
  const at = url.indexOf("/", 8);
  const end = at + RESOLVE_PATH.length;
  return url.startsWith(RESOLVE_PATH, at) && (url.length === end || url[end] === "?");
}

/** Only rejected requests reach the router, and the middleware responds before this handler. */
export const resolveRoute: Route = {
  spec,
  register: (app) => addRoute(app, spec, (c) => problem(c.env.authError, c.get("requestId"))),
};
