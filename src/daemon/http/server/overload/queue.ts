/**
 * Holds the requests of one kind until they may start, and decides when they are too many. That
 * takes a long queue and a long wait together: a slow host alone makes only the wait long, and a
 * burst alone only the queue. The wait is also predicted from the cost of recent requests: until
 * the first rejection a flood opens a connection for each request, and probes queue behind those.
 */
import type { Clock } from "../../../../domain/index.ts";

export const QUEUE_LIMITS = {
  /** Requests that may wait for any time without being rejected. */
  waiting: 256,
  /** Longest wait in a longer queue, and thus the time that a recovery takes. */
  waitMs: 1_000,
  /** Requests that may wait at all: each holds memory. */
  maxWaiting: 8_192,
  /** Requests in progress. Writes that share a flush end in one turn, which has to stay short. */
  running: 64,
  /** A request that takes longer waits for something else than this process, and frees its slot. */
  runningMs: 250,
  /** Such slow requests in progress. */
  slow: 256,
  /** A request no longer counts after this time, so that hanging ones can't block the queue. */
  slowMs: 30_000,
} as const;

/** The mean cost follows about this many requests, and one pause of the process barely moves it. */
const COST = { samples: 32, maxMs: 20 } as const;

export interface Queued {
  /** Starts the request. It counts as in progress only if this returns a promise of its end. */
  start(): Promise<unknown> | undefined;
  /** Reports whether a started request is open by design, as a stream or a long poll is. */
  staysOpen(): boolean;
  refuse(): void;
}

export class RequestQueue {
  readonly #clock: Clock;
  readonly #onCapacity: () => void;
  /** Times of arrival, oldest first. */
  readonly #waiting = new Map<Queued, number>();
  readonly #started = { running: 0, slow: 0 };
  #meanCostMs = 0;
  #isOverloaded = false;
  #isWatched = false;

  /** @param onCapacity is called when a waiting request may be able to start */
  constructor(clock: Clock, onCapacity: () => void) {
    this.#clock = clock;
    this.#onCapacity = onCapacity;
  }

  get size(): number {
    return this.#waiting.size;
  }

  get canStart(): boolean {
    const { running, slow } = this.#started;
    return this.size > 0 && running < QUEUE_LIMITS.running && slow < QUEUE_LIMITS.slow;
  }

  add(request: Queued): void {
    if (this.size >= QUEUE_LIMITS.waiting) {
      this.#isOverloaded ||=
        this.size >= QUEUE_LIMITS.maxWaiting ||
        this.size * this.#meanCostMs >= QUEUE_LIMITS.waitMs ||
        this.#late() !== undefined;
      if (this.#isOverloaded) {
        this.#watch();
        return request.refuse();
      }
    }
    this.#waiting.set(request, this.#clock.monotonic());
    this.#onCapacity();
  }

  /** Takes out a waiting request. An overload ends with the last one. */
  remove(request: Queued): void {
    this.#waiting.delete(request);
    if (this.size === 0) this.#isOverloaded = false;
  }

  startNext(): void {
    const [request] = this.#waiting.keys();
    if (request === undefined) return;
    this.remove(request);
    const ended = request.start();
    if (ended !== undefined) this.#count(request, ended);
  }

  /** Notes how long the start of a request has held the event loop. */
  noteCost(ms: number): void {
    this.#meanCostMs += (Math.min(ms, COST.maxMs) - this.#meanCostMs) / COST.samples;
  }

  #count(request: Queued, ended: Promise<unknown>): void {
    let stage: "running" | "slow" | undefined;
    const enter = (next: typeof stage): void => {
      if (stage !== undefined) this.#started[stage]--;
      if (next !== undefined) this.#started[next]++;
      stage = next;
      if (this.canStart) this.#onCapacity();
    };
    const end = (): void => {
      timer.cancel();
      enter(undefined);
    };
    let timer = this.#clock.after(QUEUE_LIMITS.runningMs, () => {
      if (request.staysOpen()) return end();
      timer = this.#clock.after(QUEUE_LIMITS.slowMs, end);
      enter("slow");
    });
    enter("running");
    ended.then(end, end);
  }

  /** Returns the oldest request if it has waited too long. */
  #late(): Queued | undefined {
    const [oldest] = this.#waiting;
    const isLate = oldest && this.#clock.monotonic() - oldest[1] >= QUEUE_LIMITS.waitMs;
    return isLate === true ? oldest?.[0] : undefined;
  }

  /** Rejects late requests while the overload lasts, a part at a time to keep turns short. */
  #watch(): void {
    if (this.#isWatched) return;
    this.#isWatched = true;
    this.#clock.after(QUEUE_LIMITS.waitMs / 100, () => {
      this.#isWatched = false;
      for (let count = 0; this.#isOverloaded && count < QUEUE_LIMITS.running; count++) {
        const late = this.#late();
        if (late === undefined) break;
        this.remove(late);
        late.refuse();
      }
      if (this.#isOverloaded) this.#watch();
    });
  }
}
