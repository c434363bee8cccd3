/** Orders the work of all threads on shared files. The main thread has the locks, and serves them. */
import { KeyedLock } from "../../../domain/index.ts";

export interface SharedLocks {
  /** Runs work while no other work has the key. @throws the signal's reason while it waits */
  run<T>(key: string, work: () => Promise<T>, signal?: AbortSignal): Promise<T>;
  /** Adds a user of the key, and excludes nobody. @returns the function that removes the user */
  use(key: string): Promise<() => void>;
  isUsed(key: string): Promise<boolean>;
  /** Waits for the key's present users, and not for later ones. */
  awaitUsers(key: string): Promise<void>;
}

export class LocalLocks implements SharedLocks {
  readonly #lock = new KeyedLock();
  /** Each promise resolves when its user has left. */
  readonly #users = new Map<string, Set<Promise<void>>>();

  run<T>(key: string, work: () => Promise<T>, signal?: AbortSignal): Promise<T> {
    return this.#lock.run(key, () => work(), signal && { signal });
  }

  async use(key: string): Promise<() => void> {
    const users = this.#users.get(key) ?? new Set();
    let onLeft = (): void => undefined;
    const user = new Promise<void>((resolve) => (onLeft = resolve));
    this.#users.set(key, users.add(user));
    return () => {
      if (users.delete(user) && users.size === 0) this.#users.delete(key);
      onLeft();
    };
  }

  async isUsed(key: string): Promise<boolean> {
    return this.#users.has(key);
  }

  async awaitUsers(key: string): Promise<void> {
    await Promise.all(this.#users.get(key) ?? []);
  }
}
