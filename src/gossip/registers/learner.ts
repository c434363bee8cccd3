/**
 * Reads registers whose accepted value was not announced. Usually the proposer announces a value at
 * once. If it dies right after a majority has accepted, no catalog has the record, although the
 * caller may know that it was written. A voter that hears nothing therefore reads the register
 * itself.
 */
import {
  LIMITS,
  errorText,
  type Clock,
  type Log,
  type Random,
  type RecordKind,
} from "../../domain/index.ts";

export interface LearnerDeps {
  readonly clock: Clock;
  readonly random: Random;
  readonly log: Log;
  readonly isUnlearned: (key: string) => boolean;
  /** @throws AppError no_quorum */
  readonly read: (kind: RecordKind, id: string) => Promise<unknown>;
}

export class Learner {
  readonly #deps: LearnerDeps;
  /** Registers whose proposer may have died after writing, with the time to check them. */
  readonly #unlearned = new Map<string, number>();
  #timer: { cancel(): void } | undefined;
  #stopped = false;

  constructor(deps: LearnerDeps) {
    this.#deps = deps;
  }

  later(key: string): void {
    const { clock, random } = this.#deps;
    const [byte = 0] = random.bytes(1);
    this.#unlearned.set(key, clock.monotonic() + LIMITS.registerLearnMs * (1 + byte / 256));
    this.#plan();
  }

  stop(): void {
    this.#stopped = true;
    this.#timer?.cancel();
  }

  #plan(): void {
    this.#timer ??= this.#deps.clock.after(LIMITS.registerLearnMs, () => {
      this.#timer = undefined;
      void this.#learn();
    });
  }

  async #learn(): Promise<void> {
    const { clock, log, isUnlearned, read } = this.#deps;
    const nowMs = clock.monotonic();
    for (const [key, dueMs] of [...this.#unlearned]) {
      if (this.#stopped) return;
      if (!isUnlearned(key)) {
        this.#unlearned.delete(key);
        continue;
      }
      if (dueMs > nowMs) continue;
      this.#unlearned.delete(key);
      const at = key.indexOf("/");
      try {
        await read(key.slice(0, at) as RecordKind, key.slice(at + 1));
      } catch (error) {
        log.debug("a register could not be learned yet", { key, reason: errorText(error) });
        if (!this.#stopped) this.later(key);
      }
    }
    if (this.#unlearned.size > 0 && !this.#stopped) this.#plan();
  }
}
