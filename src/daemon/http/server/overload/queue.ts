/**
 * Holds the requests of one kind until they may start, and decides when they are too many. That
 * takes a long queue and a long wait together: a slow host alone makes only the wait long, and a
 * burst alone only the queue. The wait is also predicted from the cost of recent requests: until
 * the first rejection a flood opens a connection for each request, and probes queue behind those.
 * Projects take turns, and each is overloaded on its own.
 */
import { FairQueue, FairShares, hasShareLeft, type Clock } from "../../../../domain/index.ts";

export const QUEUE_LIMITS = {
  /** Requests of one project that may wait for any time without being rejected. */
  waiting: 256,
  /** Longest wait in a longer queue, and thus the time that a recovery takes. */
  waitMs: 1_000,
  /** Requests that may wait at all: each holds memory. */
  maxWaiting: 8_192,
  /** Requests in progress. Writes that share a flush end in one turn, which has to stay short. */
  running: 64,
  /** A request that takes longer waits for something else than this process, and frees its slot. */
  runningMs: 250,
  /** Such slow requests in progress: of one project, and of all. */
  slow: 256,
  maxSlow: 1_024,
  /** A request no longer counts after this time, so that hanging ones can't block the queue. */
  slowMs: 30_000,
} as const;

/** The mean cost follows about this many requests, and one pause of the process barely moves it. */
const COST = { samples: 32, maxMs: 20 } as const;

const WAITING_SHARES = { each: QUEUE_LIMITS.maxWaiting, total: QUEUE_LIMITS.maxWaiting };
const SLOW_SHARES = { each: QUEUE_LIMITS.slow, total: QUEUE_LIMITS.maxSlow };

export interface Queued {
  /** Absent for the operator. */
  readonly project?: string | undefined;
  /** Starts the request. It counts as in progress only if this returns a promise of its end. */
  start(): Promise<unknown> | undefined;
  /** Reports whether a started request is open by design, as a stream or a long poll is. */
  staysOpen(): boolean;
  refuse(): void;
}

/** A request in progress. */
interface Started {
  readonly request: Queued;
  readonly at: number;
  readonly endTurn: () => void;
}

export class RequestQueue {
  readonly #clock: Clock;
  readonly #onCapacity: () => void;
  readonly #waiting = new FairQueue<Queued>();
  /** Times of arrival. */
  readonly #arrivals = new FairShares<Queued, number>(WAITING_SHARES);
  /** Both have the oldest first. */
  readonly #running = new Set<Started>();
  readonly #slow = new Set<Started>();
  readonly #slowByProject = new Map<Queued["project"], number>();
  readonly #overloaded = new Set<Queued["project"]>();
  #meanCostMs = 0;
  #isWatched = false;
  #isAging = false;

  /** @param onCapacity is called when a waiting request may be able to start */
  constructor(clock: Clock, onCapacity: () => void) {
    this.#clock = clock;
    this.#onCapacity = onCapacity;
  }

  get size(): number {
    return this.#waiting.size;
  }

  get canStart(): boolean {
    if (this.size === 0 || this.#running.size >= QUEUE_LIMITS.running) return false;
    if (this.#slow.size === 0) return true;
    const own = this.#slowByProject.get(this.#waiting.peek()?.project) ?? 0;
    return hasShareLeft(SLOW_SHARES, own, this.#slow.size);
  }

  add(request: Queued): void {
    const { project } = request;
    if (
      this.#waiting.countWaiting(project) >= QUEUE_LIMITS.waiting &&
      this.#isOverloaded(project)
    ) {
      this.#overloaded.add(project);
      this.#watch();
      return request.refuse();
    }
    this.#waiting.add(project, request);
    for (const { key } of this.#arrivals.set(project, request, this.#clock.monotonic())) {
      this.#refuse(key);
    }
    this.#age();
    if (!this.canStart) this.#keepAging();
    this.#onCapacity();
  }

  /** Takes out a waiting request. A project's overload ends with its last request. */
  remove(request: Queued): void {
    this.#waiting.delete(request);
    this.#arrivals.delete(request);
    if (this.#waiting.countWaiting(request.project) === 0) this.#overloaded.delete(request.project);
  }

  startNext(): void {
    const request = this.#waiting.peek()?.item;
    if (request === undefined) return;
    this.remove(request);
    const endTurn = this.#waiting.begin(request.project);
    const ended = request.start();
    if (ended === undefined) endTurn();
    else {
      const started = { request, at: this.#clock.monotonic(), endTurn };
      this.#running.add(started);
      const end = (): void => {
        this.#end(started);
        if (this.canStart) this.#onCapacity();
      };
      ended.then(end, end);
    }
    if (this.size > 0) this.#keepAging();
  }

  /** Notes how long the start of a request has held the event loop. */
  noteCost(ms: number): void {
    this.#meanCostMs += (Math.min(ms, COST.maxMs) - this.#meanCostMs) / COST.samples;
  }

  #end(started: Started): void {
    if (this.#slow.delete(started)) this.#countSlow(started.request.project, -1);
    else if (!this.#running.delete(started)) return;
    started.endTurn();
  }

  /** Frees the slots of requests that take long. */
  #age(): void {
    if (this.#running.size + this.#slow.size === 0) return;
    const { runningMs, slowMs } = QUEUE_LIMITS;
    const now = this.#clock.monotonic();
    for (const started of this.#running) {
      if (now - started.at < runningMs) break;
      if (started.request.staysOpen()) this.#end(started);
      else {
        this.#running.delete(started);
        this.#slow.add(started);
        this.#countSlow(started.request.project, 1);
      }
    }
    for (const started of this.#slow) {
      if (now - started.at < runningMs + slowMs) break;
      this.#end(started);
    }
  }

  /** Slots matter only to waiting requests, so a request that starts at once costs no timer. */
  #keepAging(): void {
    if (this.#isAging) return;
    this.#isAging = true;
    this.#clock.after(QUEUE_LIMITS.runningMs / 10, () => {
      this.#isAging = false;
      this.#age();
      if (this.canStart) this.#onCapacity();
      if (this.size > 0) this.#keepAging();
    });
  }

  #countSlow(project: Queued["project"], change: number): void {
    const count = (this.#slowByProject.get(project) ?? 0) + change;
    if (count === 0) this.#slowByProject.delete(project);
    else this.#slowByProject.set(project, count);
  }

  #refuse(request: Queued): void {
    this.remove(request);
    request.refuse();
  }

  /** Decides about a project that has a long queue. */
  #isOverloaded(project: Queued["project"]): boolean {
    return (
      this.#overloaded.has(project) ||
      this.size >= QUEUE_LIMITS.maxWaiting ||
      this.size * this.#meanCostMs >= QUEUE_LIMITS.waitMs ||
      this.#late(project) !== undefined
    );
  }

  /** Returns the project's oldest request if it has waited too long. */
  #late(project: Queued["project"]): Queued | undefined {
    const oldest = this.#waiting.oldest(project);
    const since = (oldest && this.#arrivals.get(oldest)) ?? Infinity;
    return this.#clock.monotonic() - since >= QUEUE_LIMITS.waitMs ? oldest : undefined;
  }

  /** Rejects late requests while the overload lasts, a part at a time to keep turns short. */
  #watch(): void {
    if (this.#isWatched) return;
    this.#isWatched = true;
    this.#clock.after(QUEUE_LIMITS.waitMs / 100, () => {
      this.#isWatched = false;
      let left: number = QUEUE_LIMITS.running;
      for (const project of this.#overloaded) {
        for (let late = this.#late(project); late && left > 0; late = this.#late(project), left--) {
          this.#refuse(late);
        }
      }
      if (this.#overloaded.size > 0) this.#watch();
    });
  }
}
