/** The main thread's side of the brake. Its thread exists only under a memory limit. */
import type { Worker } from "node:worker_threads";
import { AppError, type Log, type MemoryBrake } from "../../../domain/index.ts";
import { listGuardedLimits } from "../effects/memory-limits.ts";
import type { Remote } from "../../../system/threads/remote.ts";
import { startThread } from "../../../system/threads/linked-thread.ts";
import type { MainMethods, ThreadMethods } from "./brake-thread.ts";
import type { VmSearch } from "./vm-processes.ts";

export class ThreadBrake implements MemoryBrake {
  readonly #listeners = new Set<() => void>();
  readonly #search: VmSearch;
  readonly #log: Log;
  #thread: { readonly worker: Worker; readonly remote: Remote<ThreadMethods> } | undefined;
  #isClosed = false;

  constructor(search: VmSearch, log: Log) {
    this.#search = search;
    this.#log = log;
  }

  onShortage(listener: () => void): () => void {
    this.#listeners.add(listener);
    return () => void this.#listeners.delete(listener);
  }

  #notify(): void {
    for (const listener of this.#listeners) listener();
  }

  /** Also starts the thread, if a limit has appeared or the thread has failed. */
  async read(): ReturnType<MemoryBrake["read"]> {
    if (this.#isClosed) return undefined;
    if (this.#thread === undefined && listGuardedLimits().length > 0) this.#start();
    return this.#thread?.remote.read();
  }

  release = async (pid: number): Promise<void> => this.#thread?.remote.release(pid);
  kill = async (pid: number): Promise<void> => this.#thread?.remote.kill(pid);

  async close(): Promise<void> {
    this.#isClosed = true;
    const { worker, remote } = this.#thread ?? {};
    await remote?.stop().catch(() => undefined);
    await worker?.terminate();
  }

  #start(): void {
    const onError = (err: unknown) =>
      this.#log.error("the thread that watches the memory limit has failed", { err });
    const entry = new URL("./brake-thread.js", import.meta.url);
    const { worker, link, remote } = startThread<ThreadMethods>(entry, {
      name: "memory-brake",
      workerData: { search: this.#search },
      resourceLimits: { maxYoungGenerationSizeMb: 3 },
      onError,
      toExitError: () =>
        new AppError("internal", "the thread that watches the memory limit has ended"),
    });
    worker.on("error", onError);
    worker.once("exit", () => {
      this.#thread = undefined;
      // The next thread lets the frozen VMs continue.
      if (!this.#isClosed) this.#notify();
    });
    const own: MainMethods = { onShortage: () => this.#notify() };
    link.serve(own);
    this.#thread = { worker, remote };
  }
}
