/** Corrects the clocks of all running sandboxes from time to time. */
import PQueue from "p-queue";
import { isAppError, type Clock, type Log } from "../../../../domain/index.ts";
import { correctClock } from "../../agent/guest-clock.ts";
import type { AgentConnection } from "../../agent/agent-connection.ts";

/** An unsteady clock loses less than 0.1 s in this time. */
const PERIOD_MS = 30_000;
/** A guest that has just continued has other work first. */
const SOON_MS = 1_000;
const AT_ONCE = 4;

export interface ClockDeps {
  readonly clock: Clock;
  readonly log: Log;
  /** Ids of the running sandboxes. */
  readonly ids: () => readonly string[];
  readonly connect: (sandboxId: string) => Promise<AgentConnection>;
  readonly onResponse: (sandboxId: string) => void;
}

export class GuestClocks {
  readonly #deps: ClockDeps;
  readonly #offsets = new Map<string, number>();
  /** Sandboxes whose agents are too old. */
  readonly #unable = new Set<string>();
  #timer: { cancel(): void } | undefined;
  #isClosed = false;

  constructor(deps: ClockDeps) {
    this.#deps = deps;
    this.#wait();
  }

  /** Milliseconds by which the guest was ahead at the last check. Undefined before any. */
  offset = (sandboxId: string): number | undefined => this.#offsets.get(sandboxId);

  /** Checks a guest that has just continued, or that was paused. */
  soon(sandboxId: string): void {
    const { clock, ids } = this.#deps;
    clock.after(SOON_MS, () => {
      // A check of a sandbox that is being stopped would connect to it again.
      if (ids().includes(sandboxId)) void this.#correct(sandboxId);
    });
  }

  close(): void {
    this.#isClosed = true;
    this.#timer?.cancel();
  }

  #wait(): void {
    if (this.#isClosed) return;
    this.#timer = this.#deps.clock.after(PERIOD_MS, () => {
      void this.#correctAll().finally(() => this.#wait());
    });
  }

  async #correctAll(): Promise<void> {
    const ids = new Set(this.#deps.ids());
    for (const known of [this.#offsets, this.#unable]) {
      for (const id of known.keys()) if (!ids.has(id)) known.delete(id);
    }
    // Several at a time, so that the daemon is woken once for their responses.
    await new PQueue({ concurrency: AT_ONCE }).addAll(
      [...ids].map((id) => () => this.#correct(id)),
    );
  }

  async #correct(sandboxId: string): Promise<void> {
    if (this.#isClosed || this.#unable.has(sandboxId)) return;
    try {
      const connection = await this.#deps.connect(sandboxId);
      this.#offsets.set(sandboxId, Math.round(await correctClock(connection)));
      this.#deps.onResponse(sandboxId);
    } catch (error) {
      if (isAppError(error, "driver_unsupported")) this.#unable.add(sandboxId);
      else this.#deps.log.debug("a guest's clock could not be read", { err: error });
    }
  }
}
