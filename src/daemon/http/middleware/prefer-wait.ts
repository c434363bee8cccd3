/**
 * Implements `Prefer: wait=N` (RFC 7240) for requests that create a job: the response waits until
 * the job has ended, at most N seconds. It runs outside of the Idempotency-Key middleware, so that
 * a second request with the same key waits too, instead of being rejected.
 */
import { isActiveJob, type Clock, type Services, withTimeLimit } from "../../../domain/index.ts";
import { json } from "../kit/response.ts";
import type { AppContext, RouteDeps } from "../kit/ports.ts";
import { routePolicy } from "../kit/route-table.ts";

const MAX_WAIT_SECONDS = 900;

/** Requested seconds, limited to the maximum, or undefined. */
export function waitSeconds(prefer: string | undefined): number | undefined {
  if (prefer === undefined) return undefined;
  const match = /(?:^|[,;\s])wait\s*=\s*"?(\d{1,9})"?\s*(?:$|[,;])/i.exec(prefer);
  return match === null ? undefined : Math.min(Number(match[1]), MAX_WAIT_SECONDS);
}

/** Resolves when the job has ended, the time is up, or the caller gives up. */
async function jobEnded(
  services: Services,
  clock: Clock,
  jobId: string,
  options: { seconds: number; signals: readonly AbortSignal[] },
): Promise<void> {
  const signal = AbortSignal.any([...options.signals]);
  const hasEnded = () => !isActiveJob(services.jobs.get(jobId));
  if (signal.aborted || hasEnded()) return;
  let unsubscribe: (() => void) | undefined;
  const ended = new Promise<void>((resolve) => {
    unsubscribe = services.events.subscribe(({ type, subject }) => {
      if (type === "job" && subject === jobId && hasEnded()) resolve();
    });
  });
  await withTimeLimit(ended, { clock, ms: options.seconds * 1_000, signal })
    .catch(() => undefined)
    .finally(unsubscribe);
}

/** Call this when the handler has responded with 202. */
export async function preferWait(
  { services, clock, streams }: Pick<RouteDeps, "services" | "clock" | "streams">,
  c: AppContext,
): Promise<void> {
  if (routePolicy(c).upload !== undefined || !c.req.path.startsWith("/v1/")) return;
  const seconds = waitSeconds(c.req.header("prefer"));
  const jobId = /^\/v1\/jobs\/([^/]+)$/.exec(c.res.headers.get("location") ?? "")?.[1];
  if (seconds === undefined || jobId === undefined) return;
  const signals = [streams.closing, c.req.raw.signal];
  await jobEnded(services, clock, jobId, { seconds, signals });
  const job = services.jobs.get(jobId);
  // Hono copies the other headers of the first response to this one.
  c.res = json(job, isActiveJob(job) ? 202 : 200, { "preference-applied": `wait=${seconds}` });
}
