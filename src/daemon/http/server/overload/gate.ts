/**
 * Sorts arriving requests into queues by listener and kind, so that a flood of one kind gets no
 * other kind rejected, and the unix socket stays usable when the port is flooded.
 */
import { waitSeconds } from "../../middleware/prefer-wait.ts";
import { single } from "../../gateway/target.ts";
import type { AppDeps, ListenerKind } from "../../kit/ports.ts";
import type { RoutePolicy } from "../../kit/route-table.ts";
import type { OverloadMetrics } from "../../middleware/metrics.ts";
import { type Queued, QUEUE_LIMITS } from "./queue.ts";
import { createReject, type Arrival } from "./error-response.ts";
import { findProject } from "./find-project.ts";
import { Scheduler } from "./scheduler.ts";

/** Shortest time between two warnings in the log. */
const WARN_MS = 60_000;

type RoutedArrival = Arrival & { readonly policy: RoutePolicy };

function queueKind({ request: { method }, policy, isForPort }: RoutedArrival) {
  if (isForPort) return "sandbox";
  if (policy.queue !== undefined) return policy.queue;
  return method === "GET" || method === "HEAD" ? "read" : "change";
}

const staysOpen = ({ request, response, policy }: RoutedArrival): boolean =>
  response.headersSent ||
  policy.upload !== undefined ||
  waitSeconds(single(request.headers["prefer"])) !== undefined;

export interface Gate {
  /**
   * Calls `serve` now or later, or responds with 429. Its promise settles at the end of the
   * response.
   */
  enter(
    arrival: RoutedArrival,
    listener: ListenerKind,
    serve: () => Promise<unknown> | undefined,
  ): void;
  /** Notes a new connection. */
  accepted(): void;
}

const REJECTIONS_PER_TURN = 32;

/**
 * Sends only a few rejections in each turn of the event loop. A client that is rejected sends its
 * next request, so hundreds at once would make this turn long, and the next one as well.
 */
export function createPaced(): (reject: () => void) => void {
  const due: (() => void)[] = [];
  const turn = (): void => {
    const some = due.splice(0, REJECTIONS_PER_TURN);
    if (due.length > 0) setImmediate(turn);
    for (const reject of some) reject();
  };
  return (reject) => {
    // Each waiting rejection holds its request in memory.
    if (due.length >= QUEUE_LIMITS.maxWaiting) reject();
    else if (due.push(reject) === 1) setImmediate(turn);
  };
}

export function createGate(deps: AppDeps, metrics: OverloadMetrics): Gate {
  const { clock, log } = deps;
  const scheduler = new Scheduler(clock);
  metrics.watchWaiting(() => scheduler.waiting);
  const reject = createReject(deps);
  const paced = createPaced();
  let warnedAt = -Infinity;
  const note = (listener: ListenerKind, kind: string): void => {
    metrics.shed(listener, kind);
    if (clock.monotonic() - warnedAt < WARN_MS) return;
    warnedAt = clock.monotonic();
    log.warn("the node is overloaded and refuses requests", { door: listener, kind });
  };
  return {
    accepted: () => scheduler.accepted(),
    enter(arrival, listener, serve) {
      const kind = queueKind(arrival);
      if (kind === "none") return void serve();
      const queue = scheduler.queue(`${listener} ${kind}`);
      const leave = () => queue.remove(queued);
      const queued: Queued = {
        project: findProject(deps, arrival, listener),
        start() {
          arrival.response.off("close", leave);
          if (arrival.request.destroyed) return undefined;
          const ended = serve();
          // A guest takes as long as its user likes, which is no work of this process.
          return kind === "sandbox" ? undefined : ended;
        },
        staysOpen: () => staysOpen(arrival),
        refuse() {
          note(listener, kind);
          paced(() => {
            if (!arrival.request.destroyed) reject(arrival);
          });
        },
      };
      arrival.response.on("close", leave);
      queue.add(queued);
    },
  };
}
