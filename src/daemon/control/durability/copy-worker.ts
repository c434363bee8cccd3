/** Does the work that owner records call for, a few subjects at a time, and repeats what fails. */
import { backoffMs, errorText } from "../../../domain/index.ts";
import type { DurabilityDeps } from "./deps.ts";

export interface WorkKind {
  /** The line in the log when `run` has failed. */
  readonly failure: string;
  /** Lists the ids of the records for which work may be due. */
  list(): Iterable<string>;
  /** Judges by this node's catalog. May be called with any id. */
  isDue(recordId: string): boolean;
  run(recordId: string): Promise<void>;
}

type Deps = Pick<DurabilityDeps, "clock" | "log" | "closing" | "background">;

/** For each kind, so that long transfers delay no other work. */
const MAX_RUNNING = 4;
const RETRY = { firstMs: 500, maxMs: 60_000 };
/** Records that are judged in one turn of the event loop. */
const RECORDS_PER_TURN = 200;

class WorkQueue {
  readonly kind: WorkKind;
  readonly #deps: Deps;
  readonly #waiting = new Set<string>();
  readonly #running = new Set<string>();
  readonly #failed = new Map<string, { readonly count: number; readonly until: number }>();

  constructor(deps: Deps, kind: WorkKind) {
    this.#deps = deps;
    this.kind = kind;
  }

  /** @param isUrgent something has changed, so an earlier failure says little */
  add(recordId: string, isUrgent = false): void {
    const { clock, closing } = this.#deps;
    if (closing.aborted || this.#running.has(recordId)) return;
    if (!this.kind.isDue(recordId)) return void this.#failed.delete(recordId);
    if (!isUrgent && (this.#failed.get(recordId)?.until ?? 0) > clock.monotonic()) return;
    this.#waiting.add(recordId);
    this.#next();
  }

  #next(): void {
    for (const recordId of this.#waiting) {
      if (this.#running.size >= MAX_RUNNING || this.#deps.closing.aborted) return;
      this.#waiting.delete(recordId);
      if (!this.kind.isDue(recordId)) continue;
      this.#running.add(recordId);
      this.#deps.background(this.#run(recordId));
    }
  }

  async #run(record_id: string): Promise<void> {
    const { clock, log, closing } = this.#deps;
    const count = (this.#failed.get(record_id)?.count ?? 0) + 1;
    try {
      // Not within the write or the event that has made it due.
      await Promise.resolve();
      await this.kind.run(record_id);
    } catch (error) {
      const level = count % 10 === 2 && !closing.aborted ? "warn" : "debug";
      log[level](this.kind.failure, { record_id, reason: errorText(error) });
    }
    this.#running.delete(record_id);
    this.#failed.delete(record_id);
    // Also work that has succeeded but is due again waits, so that nothing can spin.
    if (!closing.aborted && this.kind.isDue(record_id)) {
      const pauseMs = backoffMs(RETRY, count);
      this.#failed.set(record_id, { count, until: clock.monotonic() + pauseMs });
      clock.after(pauseMs, () => this.add(record_id));
    }
    this.#next();
  }
}

export class CopyWorker {
  readonly #deps: Deps;
  readonly #queues: WorkQueue[] = [];
  #isStarted = false;

  constructor(deps: Deps) {
    this.#deps = deps;
  }

  add(kind: WorkKind): void {
    this.#queues.push(new WorkQueue(this.#deps, kind));
  }

  /** Call this when the node knows its sandboxes and volumes. */
  start(): void {
    this.#isStarted = true;
  }

  /** Call this when the record has changed. */
  wake(recordId: string): void {
    if (this.#isStarted) for (const queue of this.#queues) queue.add(recordId);
  }

  /** Call this when the subject has changed. Ends the pause after a failure. */
  hurry(recordId: string): void {
    if (this.#isStarted) for (const queue of this.#queues) queue.add(recordId, true);
  }

  /** Call this regularly. @param isUrgent a node has come or gone */
  async pass(isUrgent = false): Promise<void> {
    if (!this.#isStarted) return;
    let count = 0;
    for (const queue of this.#queues) {
      for (const recordId of [...queue.kind.list()]) {
        if (++count % RECORDS_PER_TURN === 0) await this.#deps.clock.sleep(0);
        queue.add(recordId, isUrgent);
      }
    }
  }
}
