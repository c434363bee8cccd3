/**
 * Runs background work by key, like client-go's workqueue. A key has one run at a time, a request
 * during that run causes one more, and a failed run is repeated after a pause that doubles.
 */
import {
  AppError,
  FairQueue,
  backoffMs,
  errorText,
  isAppError,
  type BackoffPolicy,
  type Clock,
  type Log,
  type WorkQueueStatus,
} from "../../domain/index.ts";

/** Result of a run that is to be repeated after a pause, but is not reported as a failure. */
export const NOT_YET = Symbol("not yet");
/** The usual period in which all keys are checked, for changes that have no event. */
export const RESYNC_MS = 30_000;

export const RETRY = {
  /** For writes to the catalog, which should follow soon when a quorum is back. */
  write: { firstMs: 1_000, maxMs: 4_000 },
  /** For work of which much may fail at once. */
  bulk: { firstMs: 500, maxMs: 30_000 },
  /** For work that reads or sends whole files. */
  transfer: { firstMs: 2_000, maxMs: 5 * 60_000 },
  /** For costly work on data that may be lost for good. */
  rebuild: { firstMs: 10_000, maxMs: 60 * 60_000 },
} as const;

export interface WorkKind {
  /** Names the queue in metrics, in the log and in `doctor`. */
  readonly name: string;
  run(key: string, signal: AbortSignal): unknown;
  /** Checked before each run, with any key. A key that is not due loses its failures. */
  isDue?(key: string): boolean;
  /** Finds the owner of a key, so that projects take turns. Undefined stands for the operator. */
  findProject?(key: string): string | undefined;
  /** Lists the keys that may be due, over several turns. Undefined stands for a skipped entry. */
  list?(): Iterable<string | undefined>;
  /** Subscribes to events at the start. @returns the functions that unsubscribe */
  watch?(): (() => void)[];
  /** Period in which `list` is checked, besides at the start. */
  readonly resyncMs?: number;
  /** True if `list` is not checked at the start, when the node knows little of the others. */
  readonly waitsForResync?: boolean;
  /** Delay that groups requests which arrive together. */
  readonly settleMs?: number;
  /** Default: 1. */
  readonly concurrency?: number;
  /** Default: `RETRY.write`. */
  readonly retry?: BackoffPolicy;
  /** Keys that are checked in one turn of the event loop. Default: 250. */
  readonly keysPerTurn?: number;
}

export interface WorkDeps {
  readonly clock: Pick<Clock, "after" | "monotonic">;
  readonly log: Log;
  readonly onRun?: (queue: string, result: "done" | "failed", milliseconds: number) => void;
}

interface QueueDeps extends WorkDeps {
  /** Contains each queue from its start to its stop. */
  readonly active: Set<WorkQueue>;
  readonly atTick: (ms: number, callback: () => void) => Timer;
}

export type Timer = { cancel(): void };
type TimerName = "settle" | "list" | "turn";

interface Run {
  readonly abort: AbortController;
  readonly done: Promise<void>;
  /** A request that has arrived during the run. */
  again?: "add" | "hurry";
}

interface Retry {
  /** Runs in a row that have not succeeded. */
  readonly count: number;
  /** Undefined after `NOT_YET`. */
  readonly error: string | undefined;
  pause: Timer | undefined;
}

/** A queue that has only one piece of work leaves the key out. */
export class WorkQueue {
  readonly #deps: QueueDeps;
  readonly #kind: WorkKind;
  readonly #settling = new Set<string>();
  /** Keys that wait for a free run. The queues alternate, so that a long list delays no event. */
  readonly #waiting = { added: new FairQueue<string>(), listed: new FairQueue<string>() };
  readonly #running = new Map<string, Run>();
  readonly #retries = new Map<string, Retry>();
  readonly #delayed = new Map<string, { readonly at: number; readonly timer: Timer }>();
  readonly #timers = new Map<TimerName, Timer>();
  #listing: Iterator<string | undefined> | undefined;
  #mustList = false;
  /** Keys that were checked since the queue has last yielded or been empty. */
  #checked = 0;
  #isListedNext = false;
  #unsubscribe: (() => void)[] = [];
  #isActive = false;
  #resync: Timer | undefined;
  /** Shared by the runs without a key: a new signal costs more than most periodic runs. */
  readonly #keylessAbort = new AbortController();

  constructor(deps: QueueDeps, kind: WorkKind) {
    this.#deps = deps;
    this.#kind = kind;
  }

  /** Requests before the start are ignored, because the start checks the whole list. */
  start(): this {
    this.#isActive = true;
    this.#deps.active.add(this);
    this.#unsubscribe = this.#kind.watch?.() ?? [];
    if (this.#kind.waitsForResync !== true) this.addAll();
    this.#planResync();
    return this;
  }

  /** Aborts the runs, and resolves when they have ended. */
  async stop(): Promise<void> {
    this.#isActive = false;
    this.#deps.active.delete(this);
    for (const unsubscribe of this.#unsubscribe.splice(0)) unsubscribe();
    this.#resync?.cancel();
    for (const timer of this.#timers.values()) timer.cancel();
    for (const key of [...this.#retries.keys(), ...this.#delayed.keys()]) this.forget(key);
    const reason = new AppError("daemon_draining", "the daemon is stopping");
    for (const key of this.#running.keys()) this.abort(key, reason);
    await Promise.all([...this.#running.values()].map(({ done }) => done));
  }

  /** Requests a run. A key that has failed still waits for the end of its pause. */
  add(key = ""): void {
    const { settleMs } = this.#kind;
    if (settleMs === undefined || this.#running.has(key)) return this.#check(key);
    this.#settling.add(key);
    this.#setTimer("settle", settleMs, () => {
      for (const settled of this.#settling) this.#wait(settled, this.#waiting.added);
      this.#settling.clear();
      this.#advance();
    });
  }

  /** Requests a run without any delay or pause, because the cause of a failure may be gone. */
  hurry(key = ""): void {
    const [run, retry] = [this.#running.get(key), this.#retries.get(key)];
    if (run !== undefined) run.again = "hurry";
    retry?.pause?.cancel();
    if (retry !== undefined) retry.pause = undefined;
    this.#check(key);
  }

  /**
   * Like `hurry`, for a queue without keys. Resolves at the end of a run that has begun after this
   * call, also if that run has failed.
   */
  async runNow(): Promise<void> {
    const earlier = this.running();
    this.hurry();
    await earlier;
    await this.running();
  }

  /** Requests a run after a delay. Of several delays, the one that ends first counts. */
  addAfter(ms: number, key = ""): void {
    const { clock } = this.#deps;
    const [at, earlier] = [clock.monotonic() + ms, this.#delayed.get(key)];
    if (!this.#isActive || (earlier !== undefined && earlier.at <= at)) return;
    earlier?.timer.cancel();
    const timer = clock.after(ms, () => {
      this.#delayed.delete(key);
      this.#check(key);
    });
    this.#delayed.set(key, { at, timer });
  }

  /** Requests a run of each listed key. */
  addAll(): void {
    const { settleMs } = this.#kind;
    if (settleMs === undefined) this.#list();
    else this.#setTimer("list", settleMs, () => this.#list());
  }

  /** Like `addAll`, and ends all pauses. */
  hurryAll(): void {
    for (const key of [...this.#retries.keys()]) this.hurry(key);
    this.addAll();
  }

  /** Drops the key's failures, and the requests that have not begun. */
  forget(key = ""): void {
    this.#delayed.get(key)?.timer.cancel();
    this.#dropRetry(key);
    const { added, listed } = this.#waiting;
    for (const keys of [this.#delayed, this.#settling, added, listed]) keys.delete(key);
  }

  abort(key: string, reason: Error): void {
    this.#running.get(key)?.abort.abort(reason);
  }

  /** The end of the key's current run, which never rejects. Undefined if the key has no run. */
  running(key = ""): Promise<void> | undefined {
    return this.#running.get(key)?.done;
  }

  /** Undefined unless the key's last run has failed. */
  lastError(key = ""): string | undefined {
    return this.#retries.get(key)?.error;
  }

  status(): WorkQueueStatus {
    const { added, listed } = this.#waiting;
    const failures = [...this.#retries].flatMap(([key, { count, error }]) =>
      error !== undefined && (this.#running.has(key) || this.#isDue(key))
        ? [{ key, count, error }]
        : [],
    );
    const { name } = this.#kind;
    return { name, waiting: added.size + listed.size, running: this.#running.size, failures };
  }

  #setTimer(name: TimerName, ms: number, callback: () => void): void {
    if (!this.#isActive || this.#timers.has(name)) return;
    const timer = this.#deps.clock.after(ms, () => {
      this.#timers.delete(name);
      callback();
    });
    this.#timers.set(name, timer);
  }

  #planResync(): void {
    if (this.#kind.resyncMs === undefined) return;
    this.#resync = this.#deps.atTick(this.#kind.resyncMs, () => {
      this.#planResync();
      this.#list();
    });
  }

  /** A pass that has begun is finished first, so that frequent requests cannot starve its end. */
  #list(): void {
    this.#mustList = true;
    this.#advance();
  }

  #advance(): void {
    const { keysPerTurn = 250 } = this.#kind;
    while (this.#isActive && this.#checked < keysPerTurn) {
      const checked = Number(this.#checkWaiting()) + Number(this.#checkListed());
      this.#checked += checked;
      if (checked > 0) continue;
      // While keys wait, the count goes on: their runs may all end within this turn.
      if (this.#waiting.added.size + this.#waiting.listed.size === 0) this.#checked = 0;
      return;
    }
    this.#setTimer("turn", 0, () => {
      this.#checked = 0;
      this.#advance();
    });
  }

  /** @returns false if no waiting key can begin */
  #checkWaiting(): boolean {
    const { added, listed } = this.#waiting;
    if (this.#isFull() || added.size + listed.size === 0) return false;
    const keys = added.size === 0 || (this.#isListedNext && listed.size > 0) ? listed : added;
    this.#isListedNext = keys === added;
    const key = keys.peek()?.item ?? "";
    keys.delete(key);
    this.#check(key);
    return true;
  }

  /** @returns false if nothing is left to list */
  #checkListed(): boolean {
    try {
      if (this.#listing === undefined && this.#mustList) {
        this.#mustList = false;
        this.#listing = this.#kind.list?.()[Symbol.iterator]();
      }
      const next = this.#listing?.next();
      if (next === undefined) return false;
      if (next.done === true) this.#listing = undefined;
      else if (next.value !== undefined) this.#check(next.value, this.#waiting.listed);
    } catch (err) {
      this.#listing = undefined;
      this.#deps.log.error("background work could not be listed", { queue: this.#kind.name, err });
    }
    return true;
  }

  #isFull(): boolean {
    return this.#running.size >= (this.#kind.concurrency ?? 1);
  }

  /** A check that throws counts as due: the run repeats the check, and reports the error. */
  #isDue(key: string): boolean {
    try {
      return this.#kind.isDue?.(key) ?? true;
    } catch {
      return true;
    }
  }

  #wait(key: string, waiting: FairQueue<string>): void {
    waiting.add(this.#kind.findProject?.(key), key);
  }

  #check(key: string, waiting = this.#waiting.added): void {
    if (!this.#isActive) return;
    const run = this.#running.get(key);
    if (run !== undefined) return void (run.again ??= "add");
    if (!this.#isDue(key)) return this.#dropRetry(key);
    if (this.#retries.get(key)?.pause !== undefined) return;
    if (this.#isFull()) return this.#wait(key, waiting);
    this.#waiting.added.delete(key);
    this.#waiting.listed.delete(key);
    const isShared = key === "" && !this.#keylessAbort.signal.aborted;
    const abort = isShared ? this.#keylessAbort : new AbortController();
    this.#running.set(key, { abort, done: this.#run(key, abort.signal) });
  }

  async #run(key: string, signal: AbortSignal): Promise<void> {
    const { clock, onRun } = this.#deps;
    const began = clock.monotonic();
    const project = this.#kind.findProject?.(key);
    const turns = [this.#waiting.added.begin(project), this.#waiting.listed.begin(project)];
    // The run must not begin within the write or the event that has requested it.
    await Promise.resolve();
    try {
      const isDue = this.#isActive && this.#kind.isDue?.(key) !== false;
      if (isDue && (await this.#kind.run(key, signal)) === NOT_YET) this.#pause(key);
      else this.#dropRetry(key);
    } catch (error) {
      if (this.#isActive) this.#logFailure(key, error, this.#pause(key, errorText(error)));
    }
    const result = this.lastError(key) === undefined ? "done" : "failed";
    onRun?.(this.#kind.name, result, clock.monotonic() - began);
    const again = this.#running.get(key)?.again;
    this.#running.delete(key);
    for (const end of turns) end();
    this.#advance();
    // The end of a pause checks the key anyway.
    if (again === "hurry" || (again === "add" && !this.#retries.has(key))) this[again](key);
  }

  /** @returns the number of runs in a row that have not succeeded */
  #pause(key: string, error?: string): number {
    if (!this.#isActive) return 0;
    const count = (this.#retries.get(key)?.count ?? 0) + 1;
    const pauseMs = backoffMs(this.#kind.retry ?? RETRY.write, count);
    const pause = this.#deps.clock.after(pauseMs, () => this.hurry(key));
    this.#retries.set(key, { count, error, pause });
    return count;
  }

  #dropRetry(key: string): void {
    this.#retries.get(key)?.pause?.cancel();
    this.#retries.delete(key);
  }

  /** Warns ever more rarely, and not at once about errors that usually pass, like `no_quorum`. */
  #logFailure(key: string, error: unknown, count: number): void {
    // Work that is repeated only once a minute would otherwise fail silently for minutes.
    const isRepeatedSoon = (this.#kind.retry ?? RETRY.write).firstMs < 60_000;
    const mayPass = isAppError(error) && error.row.retryable && isRepeatedSoon && count < 4;
    const level = !mayPass && Number.isInteger(Math.log2(count)) ? "warn" : "debug";
    const fields = { queue: this.#kind.name, subject: key, count, err: error };
    this.#deps.log[level]("background work has failed, and is repeated", fields);
  }
}
