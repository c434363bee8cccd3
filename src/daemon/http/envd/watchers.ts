/** Watches of one sandbox's folders: those of streams, and those whose events are fetched. */
import {
  AppError,
  type FolderChange,
  type FolderWatch,
  type Random,
} from "../../../domain/index.ts";
import { RpcError } from "./errors.ts";

const MAX_WATCHES = 100;
/** Events that wait until they are fetched. Later ones are lost. */
const MAX_EVENTS = 10_000;
/** Watchers that are kept, also after their end. Clients may leave without removing theirs. */
const MAX_KEPT = 2 * MAX_WATCHES;

interface Watcher {
  readonly watch: FolderWatch;
  readonly events: Promise<object>[];
  isOver: boolean;
}

export class Watchers {
  readonly #random: Random;
  readonly #fetched = new Map<string, Watcher>();
  #count = 0;

  constructor(random: Random) {
    this.#random = random;
  }

  /** Counts a watch until it is released. @throws AppError too_many_requests */
  take(): () => void {
    if (this.#count >= MAX_WATCHES) {
      throw new AppError("too_many_requests", `the sandbox has ${MAX_WATCHES} watches already`);
    }
    this.#count++;
    let isTaken = true;
    return () => {
      if (isTaken) this.#count--;
      isTaken = false;
    };
  }

  /**
   * Collects events until they are fetched.
   * @param toEvent never rejects
   * @param release called when the watch has ended
   * @returns the watcher's id
   */
  add(
    watch: FolderWatch,
    toEvent: (change: FolderChange) => Promise<object>,
    release: () => void,
  ): string {
    const id = this.#random.uuid();
    const watcher: Watcher = { watch, events: [], isOver: false };
    this.#forgetEnded();
    this.#fetched.set(id, watcher);
    const collect = async () => {
      let last = Promise.resolve({});
      for await (const change of watch.changes()) {
        if (watcher.events.length >= MAX_EVENTS) continue;
        // One at a time, because each may send a request to the guest.
        last = last.then(() => toEvent(change));
        watcher.events.push(last);
      }
    };
    // The events up to then can still be fetched.
    void collect()
      .catch(() => undefined)
      .finally(() => {
        watcher.isOver = true;
        release();
      });
    return id;
  }

  /**
   * Evicts ended watchers for a new one. The limit for running watchers ensures that some have
   * ended.
   */
  #forgetEnded(): void {
    if (this.#fetched.size < MAX_KEPT) return;
    const oldest = [...this.#fetched].find(([, { isOver }]) => isOver);
    if (oldest !== undefined) this.#fetched.delete(oldest[0]);
  }

  /** @throws RpcError not_found */
  fetch(id: string): Promise<object[]> {
    return Promise.all(this.#find(id).events.splice(0));
  }

  remove(id: string): void {
    this.#find(id).watch.close();
    this.#fetched.delete(id);
  }

  #find(id: string): Watcher {
    const found = this.#fetched.get(id);
    if (found !== undefined) return found;
    throw new RpcError("not_found", `watcher with id ${id} not found`);
  }
}
