/**
 * Starts waiting requests for a few milliseconds in each turn of the event loop, from each queue in
 * rotation. Resolves, probes, gossip and the timers of leaderships get their time between two turns.
 */
import type { Clock } from "../../../../domain/index.ts";
import { RequestQueue } from "./queue.ts";

/** A turn starts no more requests after this time, or after this many. */
const TURN = { ms: 4, requests: 32 } as const;
/** New connections that may go before waiting requests. A time would be too few on a slow host. */
const ACCEPTS_IN_A_ROW = 128;

export class Scheduler {
  readonly #clock: Clock;
  /** The queue that was served last is at the end. */
  readonly #queues = new Map<string, RequestQueue>();
  #isPlanned = false;
  #hasAccepted = false;
  #accepts = 0;

  constructor(clock: Clock) {
    this.#clock = clock;
  }

  get waiting(): number {
    let sum = 0;
    for (const queue of this.#queues.values()) sum += queue.size;
    return sum;
  }

  queue(name: string): RequestQueue {
    const queue = this.#queues.get(name) ?? new RequestQueue(this.#clock, () => this.#plan());
    this.#queues.set(name, queue);
    return queue;
  }

  /**
   * Notes a new connection. Node.js accepts only one in a turn, so turns stay empty while more are
   * coming. Otherwise a flood would wait uncounted in the kernel, and probes behind it.
   */
  accepted(): void {
    this.#hasAccepted = true;
    this.#plan();
  }

  /** Plans a callback for each request, so that its promises have run when the clock is read. */
  #plan(): void {
    if (this.#isPlanned) return;
    this.#isPlanned = true;
    let endsAt: number | undefined;
    let last: { readonly queue: RequestQueue | undefined; readonly at: number } | undefined;
    // The last callback only reads the clock.
    let left = 1 + Math.max(1, Math.min(this.waiting, TURN.requests));
    const step = (): void => {
      const now = this.#clock.monotonic();
      last?.queue?.noteCost(now - last.at);
      endsAt ??= this.#keepsAccepting() ? now : now + TURN.ms;
      last = now < endsAt && left > 1 ? { queue: this.#startNext(), at: now } : undefined;
      if (--left > 0) return;
      this.#isPlanned = false;
      if (this.#next() !== undefined) this.#plan();
    };
    for (let count = left; count > 0; count--) setImmediate(step);
  }

  #keepsAccepting(): boolean {
    const continues = this.#hasAccepted && this.waiting > 0 && this.#accepts < ACCEPTS_IN_A_ROW;
    this.#hasAccepted = false;
    this.#accepts = continues ? this.#accepts + 1 : 0;
    return continues;
  }

  #next(): [string, RequestQueue] | undefined {
    for (const entry of this.#queues) if (entry[1].canStart) return entry;
    return undefined;
  }

  #startNext(): RequestQueue | undefined {
    const next = this.#next();
    if (next === undefined) return undefined;
    const [name, queue] = next;
    this.#queues.delete(name);
    this.#queues.set(name, queue);
    queue.startNext();
    return queue;
  }
}
