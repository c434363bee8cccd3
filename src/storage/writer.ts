/**
 * Group commit: items submitted during a commit go together into the next one, so that many callers
 * share one disk flush. Commits run one at a time, in order.
 */
import assert from "node:assert";
import { AppError } from "../domain/index.ts";

/** Maximum number of submissions in one commit, so that none waits long for the others' bytes. */
const MAX_GROUP_SIZE = 1_024;
/** Beyond this, callers are clearly faster than the disk, and more waiting only costs memory. */
const MAX_WAITING = 100_000;

interface PendingItem<T, R> {
  readonly item: T;
  readonly resolve: (result: R) => void;
  readonly reject: (error: unknown) => void;
}

/** A tick that is requested by a microtask runs when no microtask is left. */
async function afterMicrotasks(): Promise<void> {
  await Promise.resolve();
  await new Promise((resolve) => process.nextTick(resolve));
}

export class GroupWriter<T, R> {
  readonly #commit: (group: readonly T[]) => Promise<readonly R[]>;
  #waiting: PendingItem<T, R>[] = [];
  #running: Promise<void> | undefined;

  /** @param commit makes a group durable; returns one result for each item, or throws for all. */
  constructor(commit: (group: readonly T[]) => Promise<readonly R[]>) {
    this.#commit = commit;
  }

  /** @throws AppError too_many_requests, and what `commit` throws */
  submit(item: T): Promise<R> {
    if (this.#waiting.length >= MAX_WAITING) {
      return Promise.reject(
        new AppError("too_many_requests", `${MAX_WAITING} catalog writes are waiting already`),
      );
    }
    return new Promise<R>((resolve, reject) => {
      this.#waiting.push({ item, resolve, reject });
      this.#running ??= this.#run();
    });
  }

  /** Resolves when everything submitted so far is committed or refused. */
  async idle(): Promise<void> {
    while (this.#running !== undefined) await this.#running;
  }

  async #run(): Promise<void> {
    do {
      // Callers of the same moment join the group, also those that the last commit has resumed.
      await afterMicrotasks();
      const group = this.#waiting.splice(0, MAX_GROUP_SIZE);
      try {
        const results = await this.#commit(group.map(({ item }) => item));
        assert.equal(results.length, group.length, "a commit returns one result for each item");
        group.forEach(({ resolve }, index) => resolve(results[index] as R));
      } catch (error) {
        for (const { reject } of group) reject(error);
      }
    } while (this.#waiting.length > 0);
    this.#running = undefined;
  }
}
