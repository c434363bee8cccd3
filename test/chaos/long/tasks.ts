/** Lets the users work, and records each task that fails. */
import { setTimeout as sleep } from "node:timers/promises";
import { errorText, withTimeLimit } from "../../../src/domain/index.ts";
import { realClock } from "../../support/real-clock.ts";
import { scaled } from "../../support/time-scale.ts";
import type { Output } from "../campaign.ts";
import type { Failure } from "./losses.ts";
import type { User } from "./user.ts";

/** These limits are generous, because they only have to tell slow work from stuck work. */
export const TASK_MS = scaled(300_000);
const CLEANUP_MS = scaled(180_000);
const RETRY_MS = 5_000;

/** Also ends the wait for work that ignores its signal. */
export const withDeadline = <T>(ms: number, work: (signal: AbortSignal) => Promise<T>) =>
  withTimeLimit(work, {
    clock: realClock,
    ms,
    toError: () => new Error(`the work has not ended within ${ms} ms`),
  });

export class Tasks {
  /** The number of successful tasks of each user. */
  readonly successes: Record<string, number> = {};
  readonly failures: (Failure & { readonly error: string })[] = [];
  /** Tasks whose objects could not be deleted. Not even a lost host allows that. */
  readonly undeleted: string[] = [];
  readonly #users: ReadonlyMap<string, User>;
  readonly #output: Output;
  #count = 0;

  constructor(users: ReadonlyMap<string, User>, output: Output) {
    this.#users = users;
    this.#output = output;
    for (const name of users.keys()) this.successes[name] = 0;
  }

  /** Resolves when each user has ended the last task that it began before `until`. */
  async work(until: number): Promise<void> {
    await Promise.all(
      [...this.#users].map(async ([name, user]) => {
        do await this.#run(name, user);
        while (Date.now() < until);
      }),
    );
  }

  async #run(name: string, user: User): Promise<void> {
    const task = `task${String(++this.#count).padStart(5, "0")}`;
    const beganAt = Date.now();
    this.#output.note(`${task} of ${name} begins`);
    try {
      await withDeadline(TASK_MS, (signal) => user.work(task, signal));
      this.successes[name]!++;
      this.#output.note(`${task} of ${name} is done after ${Date.now() - beganAt} ms`);
    } catch (cause) {
      const error = errorText(cause).slice(-1_500);
      this.failures.push({ task, user: name, beganAt, endedAt: Date.now(), error });
      this.#output.note(`${task} of ${name} has FAILED: ${error}`);
      await sleep(RETRY_MS);
    }
    await this.#cleanUp(task, user);
  }

  async #cleanUp(task: string, user: User): Promise<void> {
    for (const until = Date.now() + CLEANUP_MS; ; await sleep(RETRY_MS)) {
      try {
        return await withDeadline(CLEANUP_MS, (signal) => user.cleanUp(task, signal));
      } catch (cause) {
        const text = `the cleanup of ${task} has failed: ${errorText(cause).slice(-1_500)}`;
        this.#output.note(text);
        if (Date.now() > until) return void this.undeleted.push(text);
      }
    }
  }
}
