/** Notices the end of instances whose executable has reported their pid, between two lists. */
import type { WorkQueue } from "../../system/work/work-queue.ts";
import type { WorkQueues } from "../../system/work/work-queues.ts";

const CHECK_MS = 500;

const isThere = (pid: number): boolean => {
  try {
    process.kill(pid, 0);
    return true;
  } catch (error) {
    // Another user's process exists as well.
    return (error as NodeJS.ErrnoException).code === "EPERM";
  }
};

export class PidWatch {
  readonly #pids = new Map<string, number>();
  readonly #queue: WorkQueue;
  listener: ((sandboxId: string, pid: number) => void) | undefined;

  constructor(queues: WorkQueues) {
    this.#queue = queues.start({ name: "instance-exits", run: () => this.#check() });
  }

  follow({ sandboxId, pid }: { readonly sandboxId: string; readonly pid?: number }): void {
    if (pid === undefined) return;
    this.#pids.set(sandboxId, pid);
    this.#queue.addAfter(CHECK_MS);
  }

  forget(sandboxId: string): void {
    this.#pids.delete(sandboxId);
  }

  close(): void {
    void this.#queue.stop();
    this.#pids.clear();
  }

  #check(): void {
    for (const [sandboxId, pid] of this.#pids) {
      if (isThere(pid)) continue;
      this.#pids.delete(sandboxId);
      this.listener?.(sandboxId, pid);
    }
    if (this.#pids.size > 0) this.#queue.addAfter(CHECK_MS);
  }
}
