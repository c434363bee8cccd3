/** Follows the logs of sandboxes, without a gap or a repetition when their worker changes. */
import { splitLog, type Clock, type LogPart, type LogTail } from "../../../domain/index.ts";
import { expose } from "../../../system/threads/remote.ts";
import type { WorkQueue } from "../../../system/work/work-queue.ts";
import type { WorkQueues } from "../../../system/work/work-queues.ts";
import type { Assignments } from "./assignments.ts";

interface Follower {
  readonly key: string;
  readonly sandboxId: string;
  readonly onPart: (part: LogPart) => void;
  /** The position behind the last byte that the follower has got. */
  position: number;
  /** Ends the present subscription. */
  unsubscribe: () => void;
}

interface FollowerDeps {
  readonly clock: Clock;
  readonly queues: WorkQueues;
}

const RETRY = { firstMs: 100, maxMs: 10_000 };

const findEnd = ({ position, bytes }: LogPart): number => position + bytes.length;

export class LogFollowers {
  readonly #assignments: Pick<Assignments, "hold" | "use">;
  readonly #deps: FollowerDeps;
  readonly #followers = new Map<string, Follower>();
  readonly #resumes: WorkQueue;
  #lastId = 0;

  constructor(assignments: Pick<Assignments, "hold" | "use">, deps: FollowerDeps) {
    this.#assignments = assignments;
    this.#deps = deps;
    this.#resumes = deps.queues.start({
      name: "log-followers",
      concurrency: Infinity,
      retry: RETRY,
      isDue: (key) => this.#followers.has(key),
      run: (key) => {
        const follower = this.#followers.get(key);
        return follower && this.#resume(follower);
      },
    });
  }

  close = (): void => void this.#resumes.stop();

  async follow(sandboxId: string, onPart: Follower["onPart"], signal?: AbortSignal) {
    const { release } = this.#assignments.hold(sandboxId);
    const follower: Follower = {
      key: `${sandboxId} ${++this.#lastId}`,
      sandboxId,
      onPart,
      position: 0,
      unsubscribe: () => undefined,
    };
    const end = (): void => {
      if (!this.#followers.delete(follower.key)) return;
      follower.unsubscribe();
      release();
    };
    this.#followers.set(follower.key, follower);
    signal?.addEventListener("abort", end, { once: true });
    try {
      const tail = await this.#subscribe(follower, (part) => this.#deliver(follower, part));
      follower.position = Math.max(follower.position, findEnd(tail));
      return tail;
    } catch (error) {
      end();
      throw error;
    }
  }

  /** Continues in the worker that these sandboxes have now. No follower waits for another. */
  resume(isAffected: (sandboxId: string) => boolean): void {
    for (const [key, { sandboxId }] of this.#followers)
      if (isAffected(sandboxId)) this.#resumes.hurry(key);
  }

  async #resume(follower: Follower): Promise<void> {
    const { sandboxId } = follower;
    // The log may be read again from where the last worker has last written it.
    let until = follower.position;
    const deliverNew = (part: LogPart): void => {
      if (part.position >= until) return this.#deliver(follower, part);
      for (const { position, bytes, source, atMs } of splitLog(part, this.#deps.clock.now())) {
        const rest = bytes.subarray(Math.max(0, until - position));
        const marks = [{ offset: 0, source, atMs }];
        if (rest.length > 0)
          this.#deliver(follower, { position: Math.max(position, until), bytes: rest, marks });
      }
    };
    let waiting: LogPart[] | undefined = [];
    follower.unsubscribe();
    const tail = await this.#subscribe(follower, (part) => {
      if (waiting !== undefined) return void waiting.push(part);
      deliverNew(part);
      // Positions may begin anew, as after a rollback.
      if (findEnd(part) >= until) until = 0;
    });
    const { unsubscribe } = follower;
    try {
      while (until < findEnd(tail)) {
        const page = await this.#assignments.use(sandboxId, ({ driver }) =>
          driver.commandLog(sandboxId, { page: { from: until } }),
        );
        if (findEnd(page) <= until) break;
        deliverNew(page);
        until = findEnd(page);
      }
    } catch (error) {
      // The parts that wait would leave a gap. The next attempt reads them again.
      unsubscribe();
      throw error;
    }
    waiting.forEach(deliverNew);
    waiting = undefined;
  }

  #subscribe(follower: Follower, onPart: Follower["onPart"]): Promise<LogTail> {
    const [id, { sandboxId }] = [++this.#lastId, follower];
    return this.#assignments.use(sandboxId, (remote) => {
      follower.unsubscribe = () => remote.unfollowLog.notify(id);
      return remote.followLog(id, sandboxId, expose({ onPart }));
    });
  }

  #deliver(follower: Follower, part: LogPart): void {
    if (!this.#followers.has(follower.key)) return;
    follower.position = findEnd(part);
    follower.onPart(part);
  }
}
