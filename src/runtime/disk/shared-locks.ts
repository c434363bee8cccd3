/**
 * Orders the work of all threads on shared files. The main thread has the locks. Each thread knows
 * its own users of a key, and the main thread asks the others.
 */
import { KeyedLock } from "../../domain/index.ts";

export interface KeyUsers {
  isUsed(key: string): Promise<boolean>;
  /** Waits for the key's present users, and not for later ones. */
  awaitUsers(key: string): Promise<void>;
}

export interface SharedLocks extends KeyUsers {
  /** Runs work while no other work has the key. @throws the signal's reason while it waits */
  run<T>(key: string, work: () => Promise<T>, signal?: AbortSignal): Promise<T>;
  /** Adds a user of the key, and excludes nobody. @returns the function that removes the user */
  use(key: string): () => void;
}

export class ThreadUsers implements KeyUsers {
  /** Each promise resolves when its user has left. */
  readonly #users = new Map<string, Set<Promise<void>>>();

  use(key: string, onLeft?: () => void): () => void {
    const users = this.#users.get(key) ?? new Set();
    const { promise: user, resolve } = Promise.withResolvers<undefined>();
    this.#users.set(key, users.add(user));
    return () => {
      if (!users.delete(user)) return;
      if (users.size === 0) this.#users.delete(key);
      onLeft?.();
      resolve(undefined);
    };
  }

  async isUsed(key: string): Promise<boolean> {
    return this.#users.has(key);
  }

  async awaitUsers(key: string): Promise<void> {
    await Promise.all([...(this.#users.get(key) ?? [])]);
  }
}

export class NodeLocks implements SharedLocks {
  readonly #lock = new KeyedLock();
  readonly #own = new ThreadUsers();
  readonly #threads = new Set<KeyUsers>([this.#own]);

  /** @returns the function to call when the thread has ended */
  addThread(users: KeyUsers): () => void {
    this.#threads.add(users);
    return () => void this.#threads.delete(users);
  }

  run<T>(key: string, work: () => Promise<T>, signal?: AbortSignal): Promise<T> {
    return this.#lock.run(key, () => work(), signal && { signal });
  }

  use(key: string): () => void {
    return this.#own.use(key);
  }

  async isUsed(key: string): Promise<boolean> {
    return (await Promise.all([...this.#threads].map((thread) => thread.isUsed(key)))).includes(
      true,
    );
  }

  async awaitUsers(key: string): Promise<void> {
    await Promise.all([...this.#threads].map((thread) => thread.awaitUsers(key)));
  }
}
