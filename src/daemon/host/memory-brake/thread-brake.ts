/** The main thread's side of the brake. Its thread starts when there is something to watch. */
import type { Worker } from "node:worker_threads";
import { AppError, findMemoryPressure, type Log, type MemoryBrake } from "../../../domain/index.ts";
import { hostMemory, listGroupLimits } from "../effects/memory-limits.ts";
import { readProcFile } from "../../../system/processes/own-limits.ts";
import type { Remote } from "../../../system/threads/remote.ts";
import { startThread } from "../../../system/threads/linked-thread.ts";
import type { BrakeSettings, MainMethods, ThreadMethods } from "./brake-thread.ts";

/** On a filling host without sandboxes and builds, only a template's boot can grow. */
const WITHOUT_GUESTS_MS = 1_000;

/** Infinite while there is nothing to watch. */
function findMinPeriodMs(hasGuests: boolean): number {
  if (hasGuests || listGroupLimits().length > 0) return 0;
  const host = hostMemory();
  const pressure = findMemoryPressure(host.bytes, host.toFreeBytes(readProcFile(host.statPath)));
  return pressure > 0 ? WITHOUT_GUESTS_MS : Infinity;
}

export class ThreadBrake implements MemoryBrake {
  readonly #listeners = new Set<() => void>();
  readonly #pressureListeners = new Set<(pressure: number) => void>();
  readonly #settings: BrakeSettings;
  readonly #log: Log;
  #thread: { readonly worker: Worker; readonly remote: Remote<ThreadMethods> } | undefined;
  #minPeriodMs = Infinity;
  #isClosed = false;

  constructor(settings: BrakeSettings, log: Log) {
    this.#settings = settings;
    this.#log = log;
  }

  onShortage(listener: () => void): () => void {
    this.#listeners.add(listener);
    return () => void this.#listeners.delete(listener);
  }

  onPressure(listener: (pressure: number) => void): () => void {
    this.#pressureListeners.add(listener);
    return () => void this.#pressureListeners.delete(listener);
  }

  watch(hasGuests: boolean): void {
    const before = this.#minPeriodMs;
    this.#minPeriodMs = findMinPeriodMs(hasGuests);
    if (this.#isClosed || this.#minPeriodMs === before) return;
    if (this.#thread === undefined) this.#start();
    else this.#thread.remote.setMinPeriod.notify(this.#minPeriodMs);
  }

  #notify(): void {
    for (const listener of this.#listeners) listener();
  }

  /** Also starts the thread again after its failure. */
  async read(): ReturnType<MemoryBrake["read"]> {
    if (this.#isClosed) return undefined;
    if (this.#thread === undefined && this.#minPeriodMs < Infinity) this.#start();
    return this.#thread?.remote.read();
  }

  thaw = async (pid: number): Promise<boolean> => this.#thread?.remote.thaw(pid) ?? false;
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
      workerData: this.#settings,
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
    const own: MainMethods = {
      onShortage: () => this.#notify(),
      onPressure: (pressure) => this.#pressureListeners.forEach((listener) => listener(pressure)),
    };
    link.serve(own);
    remote.setMinPeriod.notify(this.#minPeriodMs);
    this.#thread = { worker, remote };
  }
}
