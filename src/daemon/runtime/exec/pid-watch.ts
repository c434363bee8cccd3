/** Notices the end of instances whose executable has reported their pid, between two lists. */
import type { Clock } from "../../../domain/index.ts";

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
  readonly #clock: Pick<Clock, "after">;
  readonly #pids = new Map<string, number>();
  #timer: { cancel(): void } | undefined;
  listener: ((sandboxId: string, pid: number) => void) | undefined;

  constructor(clock: Pick<Clock, "after">) {
    this.#clock = clock;
  }

  follow({ sandboxId, pid }: { readonly sandboxId: string; readonly pid?: number }): void {
    if (pid === undefined) return;
    this.#pids.set(sandboxId, pid);
    this.#timer ??= this.#clock.after(CHECK_MS, () => this.#check());
  }

  forget(sandboxId: string): void {
    this.#pids.delete(sandboxId);
  }

  close(): void {
    this.#timer?.cancel();
    this.#pids.clear();
  }

  #check(): void {
    this.#timer = undefined;
    for (const [sandboxId, pid] of this.#pids) {
      if (isThere(pid)) continue;
      this.#pids.delete(sandboxId);
      this.listener?.(sandboxId, pid);
    }
    if (this.#pids.size > 0) this.#timer = this.#clock.after(CHECK_MS, () => this.#check());
  }
}
