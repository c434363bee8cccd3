/**
 * Stops writes after the first failure, while reads continue, and reopens the database with growing
 * backoff until that works. A failed write latches LevelDB: it refuses every later write until it
 * is reopened, even when the disk has free space again, and a record appended behind a half-written
 * record would be lost.
 */
import { AppError, backoffMs, errorText, type Clock, type Log } from "../domain/index.ts";

const BACKOFF = { firstMs: 500, maxMs: 30_000 };

export class Degraded {
  readonly #options: { clock: Clock; log: Log; reopen: () => Promise<void>; changed: () => void };
  #reason = "";
  #timer: { cancel(): void } | undefined;
  #attempt: Promise<void> | undefined;
  #stopped = false;

  /** @param options.reopen makes one attempt; `changed` is called when writability changes */
  constructor(options: {
    clock: Clock;
    log: Log;
    reopen: () => Promise<void>;
    changed: () => void;
  }) {
    this.#options = options;
  }

  /** Why writes are refused; empty while they are accepted. */
  get reason(): string {
    return this.#reason;
  }

  /** @throws AppError catalog_degraded while writes are refused */
  assertWritable(): void {
    if (this.#reason === "") return;
    throw new AppError("catalog_degraded", `the catalog cannot be written: ${this.#reason}`);
  }

  /** Refuses writes from now on. Returns the error for the writes in progress. */
  enter(cause: unknown): AppError {
    const first = this.#reason === "";
    this.#reason = errorText(cause);
    if (first) {
      this.#options.log.error("the catalog cannot be written; reads continue", {
        reason: this.#reason,
      });
      this.#schedule(1);
      this.#options.changed();
    }
    return new AppError("catalog_degraded", "the catalog could not be written", { cause });
  }

  /** Makes an attempt that begins after this call, unless writes are accepted by then. */
  async retryNow(): Promise<void> {
    await this.#attempt;
    if (this.#reason !== "" && !this.#stopped) await this.#begin(1);
  }

  /** Stops retrying, and waits for an attempt in progress. */
  async stop(): Promise<void> {
    this.#stopped = true;
    this.#timer?.cancel();
    await this.#attempt;
  }

  #schedule(failures: number): void {
    if (this.#stopped) return;
    this.#timer = this.#options.clock.after(backoffMs(BACKOFF, failures), () => {
      void this.#begin(failures);
    });
  }

  #begin(failures: number): Promise<void> {
    if (this.#attempt !== undefined) return this.#attempt;
    this.#timer?.cancel();
    return (this.#attempt = this.#retry(failures).finally(() => (this.#attempt = undefined)));
  }

  async #retry(failures: number): Promise<void> {
    try {
      await this.#options.reopen();
    } catch (error) {
      this.#reason = errorText(error);
      this.#options.log.warn("the catalog still cannot be written", {
        reason: this.#reason,
        retry_in_ms: backoffMs(BACKOFF, failures + 1),
      });
      this.#schedule(failures + 1);
      return;
    }
    this.#reason = "";
    this.#options.log.info("the catalog can be written again");
    this.#options.changed();
  }
}
