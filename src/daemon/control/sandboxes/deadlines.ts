/**
 * Reports when each sandbox's timeout expires. The deadline is stored as wall-clock time, but
 * measured by the monotonic clock, so that a host whose clock is set ends no sandbox too early.
 */
import type { Clock } from "../../../domain/index.ts";

/** Timers of the host cannot be longer than 24 days. */
const LONGEST_MS = 24 * 60 * 60_000;

interface Due {
  readonly at: number;
  timer: { cancel(): void };
}

export class Deadlines {
  readonly #clock: Clock;
  readonly #onDue: (sandboxId: string) => void;
  readonly #dues = new Map<string, Due>();
  #isClosed = false;

  constructor(clock: Clock, onDue: (sandboxId: string) => void) {
    this.#clock = clock;
    this.#onDue = onDue;
  }

  /** @param endAt RFC 3339; absent when the sandbox has no end */
  set(sandboxId: string, endAt: string | undefined): void {
    this.#dues.get(sandboxId)?.timer.cancel();
    this.#dues.delete(sandboxId);
    const leftMs = endAt === undefined ? NaN : Date.parse(endAt) - this.#clock.now();
    if (!Number.isNaN(leftMs)) this.#add(sandboxId, Math.max(0, leftMs));
  }

  /** Calls back again after this time, because the timeout's action has failed. */
  repeat(sandboxId: string, afterMs: number): void {
    if (!this.#dues.has(sandboxId)) return;
    this.#dues.get(sandboxId)?.timer.cancel();
    this.#add(sandboxId, afterMs);
  }

  isOver(sandboxId: string): boolean {
    const due = this.#dues.get(sandboxId);
    return due !== undefined && due.at <= this.#clock.monotonic();
  }

  close(): void {
    this.#isClosed = true;
    for (const { timer } of this.#dues.values()) timer.cancel();
    this.#dues.clear();
  }

  #add(sandboxId: string, afterMs: number): void {
    if (this.#isClosed) return;
    const at = this.#clock.monotonic() + afterMs;
    const due: Due = { at, timer: this.#wait(sandboxId, at) };
    this.#dues.set(sandboxId, due);
  }

  #wait(sandboxId: string, at: number): { cancel(): void } {
    const leftMs = Math.max(0, at - this.#clock.monotonic());
    return this.#clock.after(Math.min(leftMs, LONGEST_MS), () => {
      const due = this.#dues.get(sandboxId);
      if (due?.at !== at) return;
      if (this.isOver(sandboxId)) this.#onDue(sandboxId);
      else due.timer = this.#wait(sandboxId, at);
    });
  }
}
