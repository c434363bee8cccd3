/** Work for which the end of a server must wait. */
export class PendingWork {
  readonly #pending = new Set<Promise<unknown>>();

  add<T>(work: Promise<T>): Promise<T> {
    const tracked: Promise<T> = work.finally(() => this.#pending.delete(tracked));
    this.#pending.add(tracked);
    return tracked;
  }

  settled(): Promise<unknown> {
    return Promise.allSettled(this.#pending);
  }
}
