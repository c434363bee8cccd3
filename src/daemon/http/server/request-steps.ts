/**
 * The steps around the handler of every request, in their order. They are one middleware, and are
 * synchronous where they can be: a chain of promises would cost more than the steps themselves.
 */
import { RESPONSE_ALREADY_SENT } from "@hono/node-server/utils/response";
import { relayToNode } from "../forward/relay.ts";
import { limitBody } from "../kit/body.ts";
import { listenerKind, type AppContext, type AppMiddleware, type RouteDeps } from "../kit/ports.ts";
import { createRevocations, endWithToken } from "../kit/revocations.ts";
import { isChange, routePattern, routePolicy, targetParam } from "../kit/route-table.ts";
import { startBody } from "../kit/written-body.ts";
import { logRequest } from "../middleware/access-log.ts";
import { noteSubject } from "../middleware/audit-subject.ts";
import { createAudit } from "../middleware/audit.ts";
import { createAuthenticate, type Identify } from "../middleware/auth.ts";
import { addCommonHeaders, chooseRequestId } from "../middleware/common-headers.ts";
import type { HostCheck } from "../middleware/host.ts";
import { findIdempotencyKey, replayDeletion, serveOnce } from "../middleware/idempotency.ts";
import type { HttpMetrics } from "../middleware/metrics.ts";
import { assertSameOrigin } from "../middleware/origin.ts";
import { checkOwnership } from "../middleware/ownership.ts";
import { preferWait } from "../middleware/prefer-wait.ts";

interface StepDeps {
  readonly checkHost: HostCheck;
  readonly identify: Identify;
  readonly metrics: HttpMetrics;
  readonly onError: (error: Error, c: AppContext) => Response;
}

/** For a request whose body has not ended, the adapter starts timers that would drain it. */
function endEmptyBody(c: AppContext): void {
  // The response to an upload may begin before its reader.
  if (!isChange(c.req.method) || routePolicy(c).upload !== undefined) return;
  const incoming = c.env?.incoming;
  if (incoming?.complete === true && incoming.readableLength === 0) incoming.resume();
}

/**
 * Counts requests for a sandbox's processes and files as its use, which an idle timeout awaits.
 * Runs on the node that has the sandbox, after the caller was checked.
 */
function noteSandboxUse({ guests }: Pick<RouteDeps, "guests">, c: AppContext): void {
  if (routePolicy(c).inside !== "guest") return;
  // The page's requests have no connection of their own, and count as a use of one moment.
  guests?.noteUse(c.get("sandboxId") ?? targetParam(c), c.env?.outgoing);
}

export function requestSteps(
  deps: RouteDeps,
  { checkHost, identify, metrics, onError }: StepDeps,
): AppMiddleware {
  const { clock, log, random } = deps;
  const revocations = createRevocations(deps.auth, clock);
  const audit = createAudit(deps);
  const authenticate = createAuthenticate(deps, identify);
  const serve: AppMiddleware = async (c, next) => {
    if (listenerKind(c) === "tcp") checkHost("tcp", c.req.header("host"));
    assertSameOrigin(c);
    const identifying = authenticate(c);
    if (identifying !== undefined) await identifying;
    endWithToken(revocations, c, deps.ui);
    const replaying = replayDeletion(deps.idempotency, c);
    if (replaying !== undefined && (await replaying))
      return c.res.status === 202 ? preferWait(deps, c) : undefined;
    const forwarded = routePolicy(c).target === "local" ? undefined : await relayToNode(deps, c);
    if (forwarded !== undefined) return void (c.res = forwarded);
    noteSubject(deps, c);
    checkOwnership(deps, c);
    noteSandboxUse(deps, c);
    const counting = limitBody(c);
    if (counting !== undefined) await counting;
    const key = findIdempotencyKey(c);
    await (key === undefined ? next() : serveOnce(deps.idempotency, key, c, next));
    if (c.res.status === 202) await preferWait(deps, c);
  };
  return async (c, next) => {
    const started = clock.monotonic();
    c.set("requestId", chooseRequestId(c.req.header("x-request-id"), random));
    try {
      await serve(c, next);
    } catch (error) {
      if (!(error instanceof Error)) throw error;
      c.res = onError(error, c);
    }
    const auditing = audit(c);
    if (auditing !== undefined) await auditing;
    const { status } = c.res;
    endEmptyBody(c);
    if (startBody(c)) {
      // Hono would otherwise merge both responses.
      c.res = undefined;
      c.res = RESPONSE_ALREADY_SENT;
    } else addCommonHeaders(c);
    const ms = clock.monotonic() - started;
    metrics.observe(routePattern(c), c.req.method, status, ms / 1_000);
    logRequest(log, c, status, ms);
  };
}
