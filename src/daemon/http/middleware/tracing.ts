/**
 * Records a span for each change, and for each read whose caller sends a `traceparent`: polls and
 * probes would bury the rest. Spans name the route's pattern, since paths and queries hold secrets.
 */
import { spanErrorCode, type Tracer } from "../../../domain/index.ts";
import type { AwaitResponse } from "../../control/lifecycle/sandbox-traces.ts";
import { isChange, routePattern, routePolicy, targetParam } from "../kit/route-table.ts";
import { listenerKind, type AppContext, type AppMiddleware } from "../kit/ports.ts";

export const traceRequests =
  (tracer: Tracer): AppMiddleware =>
  async (c, next) => {
    const { method } = c.req;
    const parent = c.req.header("traceparent");
    if (parent === undefined && !isChange(method)) return next();
    const startMs = tracer.now();
    const context = tracer.begin(parent);
    c.set("span", context.span);
    await tracer.within(context, next);
    const route = routePattern(c);
    const outgoing = c.env?.outgoing;
    // A forwarded response has bypassed the router.
    const status = outgoing?.headersSent === true ? outgoing.statusCode : c.res.status;
    const failure = c.get("failure");
    const code = failure === undefined ? undefined : spanErrorCode(failure);
    tracer.record(context, {
      name: `${method} ${route}`,
      startMs,
      isRequest: true,
      attributes: {
        "http.request.method": method,
        "http.route": route,
        "http.response.status_code": status,
        request_id: c.get("requestId"),
        door: listenerKind(c),
        error_code: code,
      },
      errorCode: status >= 500 ? (code ?? String(status)) : undefined,
    });
  };

/** Reports responses of this node's sandboxes to requests for their processes and files. */
export const traceGuestResponses =
  (awaitResponse: AwaitResponse): AppMiddleware =>
  async (c, next) => {
    const onResponse =
      routePolicy(c).inside === "guest" ? awaitResponse(targetParam(c)) : undefined;
    await next();
    if (onResponse !== undefined && c.res.ok) onResponse();
  };

/** Returns the header by which another node continues the request's trace. */
export function traceHeader(c: AppContext): { traceparent?: string } {
  const traceparent = c.get("span") ?? c.req.header("traceparent");
  return traceparent === undefined ? {} : { traceparent };
}
