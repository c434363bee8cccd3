/**
 * A token bucket that is fair between peers: the peer that has got the least comes next. One grant
 * may take the bucket into debt, so that a large request never starves. Urgent requests come before
 * all others.
 */
import type { Clock } from "../../domain/index.ts";

/**
 * Seconds' worth of bytes that may go at once after a pause. Short, so that the rate holds over any
 * second.
 */
const BURST_SECONDS = 0.05;
/**
 * While a peer waits, up to this much time still counts, however late the process gets to run: on a
 * busy host that delay is often longer than a burst. A process that was stopped for longer does not
 * make up for it.
 */
const LATE_SECONDS = 0.5;

interface Waiter {
  readonly bytes: number;
  readonly grant: () => void;
}

interface Queue {
  /** Bytes granted, as a virtual time. A queue that was idle starts at the common time. */
  served: number;
  readonly isUrgent: boolean;
  readonly waiting: Waiter[];
}

const comesBefore = (queue: Queue, other: Queue): boolean =>
  queue.isUrgent === other.isUrgent ? queue.served < other.served : queue.isUrgent;

export class Limiter {
  readonly #clock: Clock;
  readonly #rateBps: number;
  readonly #queues = new Map<string, Queue>();
  #tokens: number;
  #filledAt: number;
  #virtual = 0;
  #urgentVirtual = 0;
  #timer: { cancel(): void } | undefined;

  /** @param rateBps bytes per second; Infinity: no limit */
  constructor(clock: Clock, rateBps: number) {
    this.#clock = clock;
    this.#rateBps = rateBps;
    this.#tokens = rateBps * BURST_SECONDS;
    this.#filledAt = clock.monotonic();
  }

  get waiting(): number {
    let count = 0;
    for (const queue of this.#queues.values()) count += queue.waiting.length;
    return count;
  }

  countWaiting(queue: string): number {
    return this.#queues.get(queue)?.waiting.length ?? 0;
  }

  /**
   * Resolves when `bytes` may be sent to `queue`.
   * @param isUrgent must be the same for all requests of a queue
   */
  take(queue: string, bytes: number, isUrgent = false): Promise<void> {
    if (this.#rateBps === Infinity) return Promise.resolve();
    return new Promise((resolve) => {
      // Time that passed before anybody waited counts as a pause.
      this.#fill();
      let known = this.#queues.get(queue);
      if (known === undefined) {
        known = { served: isUrgent ? this.#urgentVirtual : this.#virtual, isUrgent, waiting: [] };
        this.#queues.set(queue, known);
      }
      known.waiting.push({ bytes, grant: resolve });
      this.#pump();
    });
  }

  /** Returns bytes that were taken but not sent. */
  giveBack(bytes: number): void {
    if (this.#rateBps === Infinity) return;
    this.#tokens += bytes;
    this.#pump();
  }

  close(): void {
    this.#timer?.cancel();
    for (const { waiting } of this.#queues.values()) for (const { grant } of waiting) grant();
    this.#queues.clear();
  }

  #fill(): void {
    const now = this.#clock.monotonic();
    const gained = ((now - this.#filledAt) / 1_000) * this.#rateBps;
    const seconds = this.#queues.size > 0 ? LATE_SECONDS : BURST_SECONDS;
    this.#tokens = Math.min(this.#rateBps * seconds, this.#tokens + gained);
    this.#filledAt = now;
  }

  #next(): [string, Queue] | undefined {
    let best: [string, Queue] | undefined;
    for (const entry of this.#queues) {
      if (best === undefined || comesBefore(entry[1], best[1])) best = entry;
    }
    return best;
  }

  #pump(): void {
    this.#fill();
    for (let next = this.#next(); next !== undefined; next = this.#next()) {
      if (this.#tokens <= 0) {
        if (this.#timer !== undefined) return;
        const ms = Math.max(1, Math.ceil((-this.#tokens / this.#rateBps) * 1_000));
        this.#timer = this.#clock.after(ms, () => {
          this.#timer = undefined;
          this.#pump();
        });
        return;
      }
      const [name, queue] = next;
      const waiter = queue.waiting.shift();
      if (waiter !== undefined) {
        if (queue.isUrgent) this.#urgentVirtual = queue.served;
        else this.#virtual = queue.served;
        queue.served += waiter.bytes;
        this.#tokens -= waiter.bytes;
        waiter.grant();
      }
      if (queue.waiting.length === 0) this.#queues.delete(name);
    }
  }
}

/** Bytes per second over the last few seconds. */
export class Meter {
  readonly #clock: Clock;
  #rate = 0;
  #bytes = 0;
  #since: number;

  constructor(clock: Clock) {
    this.#clock = clock;
    this.#since = clock.monotonic();
  }

  add(bytes: number): void {
    this.#roll();
    this.#bytes += bytes;
  }

  get bps(): number {
    this.#roll();
    return Math.round(this.#rate);
  }

  #roll(): void {
    const passed = this.#clock.monotonic() - this.#since;
    if (passed < 1_000) return;
    const now = (this.#bytes / passed) * 1_000;
    const weight = Math.min(1, passed / 3_000);
    this.#rate = this.#rate * (1 - weight) + now * weight;
    this.#bytes = 0;
    this.#since += passed;
  }
}
