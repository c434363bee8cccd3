/**
 * Lets projects take turns in a queue. The operator counts as one more project, and is `undefined`
 * here. fair-shares.ts divides limited space between projects.
 */

type Project = string | undefined;

/**
 * Orders waiting items. The next item is the oldest of the project with the least work in progress.
 * Among such projects, the one that has waited longest since its last work goes first.
 */
export class FairQueue<T> {
  /** Has only projects with waiting items. The project that was served last is at the end. */
  readonly #waiting = new Map<Project, Set<T>>();
  readonly #projects = new Map<T, Project>();
  readonly #inProgress = new Map<Project, number>();

  get size(): number {
    return this.#projects.size;
  }

  /** An item that already waits keeps its place. */
  add(project: Project, item: T): void {
    if (this.#projects.has(item)) return;
    this.#projects.set(item, project);
    this.#waiting.set(project, (this.#waiting.get(project) ?? new Set<T>()).add(item));
  }

  delete(item: T): void {
    const project = this.#projects.get(item);
    if (!this.#projects.delete(item)) return;
    const items = this.#waiting.get(project);
    items?.delete(item);
    if (items?.size === 0) this.#waiting.delete(project);
  }

  countWaiting(project: Project): number {
    return this.#waiting.get(project)?.size ?? 0;
  }

  #countInProgress(project: Project): number {
    return this.#inProgress.get(project) ?? 0;
  }

  oldest(project: Project): T | undefined {
    const [item] = this.#waiting.get(project) ?? [];
    return item;
  }

  /** Returns the item whose turn it is, and leaves it in the queue. */
  peek(): { readonly project: Project; readonly item: T } | undefined {
    let [next, least]: [Project, number] = [undefined, Infinity];
    for (const project of this.#waiting.keys()) {
      const count = this.#countInProgress(project);
      if (count < least) [next, least] = [project, count];
      if (count === 0) break;
    }
    const item = this.oldest(next);
    return item === undefined ? undefined : { project: next, item };
  }

  /**
   * Counts a piece of the project's work as in progress, whether or not it has waited here.
   * @returns a function to call once, when the work has ended
   */
  begin(project: Project): () => void {
    this.#count(project, 1);
    return () => this.#count(project, -1);
  }

  #count(project: Project, change: number): void {
    const count = this.#countInProgress(project) + change;
    if (count === 0) this.#inProgress.delete(project);
    else this.#inProgress.set(project, count);
    const items = this.#waiting.get(project);
    if (items === undefined) return;
    this.#waiting.delete(project);
    this.#waiting.set(project, items);
  }
}

/** Runs a limited number of tasks at once, in the order of a `FairQueue`. */
export class FairSlots {
  readonly #queue = new FairQueue<() => void>();
  #free: number;

  constructor(concurrency: number) {
    this.#free = concurrency;
  }

  /** @throws the reason of `signal` if that aborts before the task has started */
  run<T>(project: Project, task: () => Promise<T>, signal?: AbortSignal): Promise<T> {
    return this.#enqueue(project, () => this.#runInSlot(project, task), signal);
  }

  /**
   * Waits for a slot, for work that gives its slot up and takes it again.
   * @returns a function to call once, which frees the slot
   * @throws the reason of `signal` if that aborts before a slot is free
   */
  acquire(project: Project, signal?: AbortSignal): Promise<() => void> {
    return this.#enqueue(project, () => Promise.resolve(this.take(project)), signal);
  }

  /** Like `acquire`, but takes the slot at once, also beyond the limit. */
  take(project: Project): () => void {
    const end = this.#queue.begin(project);
    this.#free--;
    return () => {
      end();
      this.#free++;
      this.#startNext();
    };
  }

  #enqueue<T>(project: Project, work: () => Promise<T>, signal?: AbortSignal): Promise<T> {
    return new Promise<T>((resolve, reject) => {
      signal?.throwIfAborted();
      const leave = (): void => {
        this.#queue.delete(start);
        reject(signal?.reason as Error);
      };
      const start = (): void => {
        signal?.removeEventListener("abort", leave);
        resolve(work());
      };
      signal?.addEventListener("abort", leave, { once: true });
      this.#queue.add(project, start);
      this.#startNext();
    });
  }

  #startNext(): void {
    const next = this.#free > 0 ? this.#queue.peek() : undefined;
    if (next === undefined) return;
    this.#queue.delete(next.item);
    next.item();
  }

  async #runInSlot<T>(project: Project, task: () => Promise<T>): Promise<T> {
    const release = this.take(project);
    try {
      return await task();
    } finally {
      release();
    }
  }
}
