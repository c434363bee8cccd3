/** Corrects the clocks of all running sandboxes from time to time. */
import { isAppError, type Log } from "../../../domain/index.ts";
import { correctClock } from "../../agent/guest-clock.ts";
import type { AgentConnection } from "../../agent/agent-connection.ts";
import { stopAll, type WorkQueues } from "../../../system/work/work-queues.ts";
import type { WorkQueue } from "../../../system/work/work-queue.ts";

/** An unsteady clock loses less than 0.1 s in this time. */
const PERIOD_MS = 30_000;
/** A guest that has just continued has other work first. */
const SOON_MS = 1_000;
/** Several at a time, so that the daemon is woken once for their responses. */
const AT_ONCE = 4;

export interface ClockDeps {
  readonly queues: WorkQueues;
  readonly log: Log;
  /** Ids of the running sandboxes. */
  readonly ids: () => readonly string[];
  readonly isRunning: (sandboxId: string) => boolean;
  readonly connect: (sandboxId: string) => Promise<AgentConnection>;
  readonly onResponse: (sandboxId: string) => void;
}

export class GuestClocks {
  readonly #deps: ClockDeps;
  readonly #offsets = new Map<string, number>();
  /** Sandboxes whose agents take no connections. */
  readonly #unable = new Set<string>();
  readonly #periodic: WorkQueue;
  /** A first check also connects to the agent, so it must not wait for guests that hang. */
  readonly #first: WorkQueue;

  constructor(deps: ClockDeps) {
    this.#deps = deps;
    const check = {
      name: "guest-clocks",
      retry: { firstMs: PERIOD_MS, maxMs: PERIOD_MS },
      // A check of a sandbox that is being stopped would connect to it again.
      isDue: (id: string) => deps.isRunning(id) && !this.#unable.has(id),
      run: (id: string) => this.#correct(id),
    };
    this.#first = deps.queues.start({ ...check, concurrency: Infinity });
    this.#periodic = deps.queues.start({
      ...check,
      concurrency: AT_ONCE,
      resyncMs: PERIOD_MS,
      waitsForResync: true,
      list: () => {
        this.#forgetEnded();
        return deps.ids();
      },
    });
  }

  /** Milliseconds by which the guest was ahead at the last check. Undefined before any. */
  offset = (sandboxId: string): number | undefined => this.#offsets.get(sandboxId);

  /** Checks a guest that has just continued, or that was paused. */
  soon(sandboxId: string): void {
    // The failure of an earlier VM must not delay this check.
    this.#first.forget(sandboxId);
    this.#first.addAfter(SOON_MS, sandboxId);
  }

  close(): void {
    void stopAll([this.#first, this.#periodic]);
  }

  #forgetEnded(): void {
    for (const known of [this.#offsets, this.#unable]) {
      for (const id of known.keys()) if (!this.#deps.isRunning(id)) known.delete(id);
    }
  }

  async #correct(sandboxId: string): Promise<void> {
    try {
      const connection = await this.#deps.connect(sandboxId);
      this.#offsets.set(sandboxId, Math.round(await correctClock(connection)));
      this.#deps.onResponse(sandboxId);
    } catch (error) {
      // A guest that does not respond is reported by its sandbox's note, and is no fault of the node.
      if (!isAppError(error) && this.#deps.isRunning(sandboxId)) throw error;
      if (isAppError(error, "driver_unsupported")) this.#unable.add(sandboxId);
      else this.#deps.log.debug("a guest's clock could not be read", { err: error });
    }
  }
}
