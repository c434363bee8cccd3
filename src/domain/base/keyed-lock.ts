/** Mutual exclusion for asynchronous operations. */

export interface LockOptions {
  /** Ends the wait for the lock. Once the operation runs, it aborts the operation's own signal. */
  readonly signal?: AbortSignal;
  /** Name of the operation, which `currentName` reports. */
  readonly operation?: string;
}

interface Ticket {
  readonly operation: string;
  readonly interruption: AbortController;
  /** Called when the operation has ended or has given up waiting. */
  readonly listeners: (() => void)[];
  readonly start: () => void;
}

const ended = (ticket: Ticket): Promise<void> =>
  new Promise((resolve) => ticket.listeners.push(resolve));

/** Runs operations with the same key in the order of their calls, and the others in parallel. */
export class KeyedLock {
  /** The first ticket of a queue holds the lock. A key without tickets has no queue. */
  readonly #queues = new Map<string, Ticket[]>();

  /** Reports whether an operation holds the key. */
  isBusy(key: string): boolean {
    return this.#queues.has(key);
  }

  /** Returns the name of the operation that holds the key, or undefined when the key is free. */
  currentName(key: string): string | undefined {
    return this.#queues.get(key)?.[0]?.operation;
  }

  /**
   * Runs `work` while holding the key; synchronously if the key is free. The lock is not reentrant,
   * and is held until `work` settles, even after an abort.
   * @throws the reason of `options.signal` if that aborts before `work` has started
   */
  async run<T>(
    key: string,
    work: (signal: AbortSignal) => Promise<T>,
    { signal, operation = "unnamed" }: LockOptions = {},
  ): Promise<T> {
    signal?.throwIfAborted();
    return new Promise<T>((resolve, reject) => {
      const interruption = new AbortController();
      const fail = (error: Error): void => {
        reject(error);
        this.#remove(key, ticket);
      };
      const giveUp = (): void => fail(signal?.reason as Error);
      const attempt = async (): Promise<T> =>
        await work(signal ? AbortSignal.any([signal, interruption.signal]) : interruption.signal);
      const start = (): void => {
        signal?.removeEventListener("abort", giveUp);
        attempt().then((result) => {
          resolve(result);
          this.#remove(key, ticket);
        }, fail);
      };
      const ticket: Ticket = { operation, interruption, listeners: [], start };
      const queue = this.#queues.get(key);
      if (queue === undefined) {
        this.#queues.set(key, [ticket]);
        start();
      } else {
        queue.push(ticket);
        signal?.addEventListener("abort", giveUp, { once: true });
      }
    });
  }

  /** Resolves when the key's current operation has ended. Never rejects. */
  async released(key: string): Promise<void> {
    const operation = this.#queues.get(key)?.[0];
    if (operation !== undefined) await ended(operation);
  }

  /** Aborts the signal of the key's operation and waits until it has ended. Waiters still run. */
  async interrupt(key: string, reason: Error): Promise<void> {
    const done = this.released(key);
    this.#queues.get(key)?.[0]?.interruption.abort(reason);
    await done;
  }

  /** Resolves when all operations that run or wait now have ended. Never rejects. */
  async settled(): Promise<void> {
    await Promise.all([...this.#queues.values()].flat().map(ended));
  }

  #remove(key: string, ticket: Ticket): void {
    const queue = this.#queues.get(key) ?? [];
    const index = queue.indexOf(ticket);
    queue.splice(index, 1);
    for (const listener of ticket.listeners) listener();
    if (queue.length === 0) this.#queues.delete(key);
    else if (index === 0) queue[0]?.start();
  }
}
