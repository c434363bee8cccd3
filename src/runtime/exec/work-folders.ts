/** Tracks the folders of unfinished snapshots, and stops the instances that are left in them. */
import { rm } from "node:fs/promises";
import { basename, join } from "node:path";
import { errorText, type Log } from "../../domain/index.ts";
import { foldersIn } from "../vm/folders/sandbox-folders.ts";
import type { Executable } from "./call.ts";
import { toInstance } from "./sandbox-folder.ts";
import { isWorkFolder } from "../vm/folders/snapshot-folders.ts";
import type { WorkQueue } from "../../system/work/work-queue.ts";
import type { WorkQueues } from "../../system/work/work-queues.ts";

/** Far below the age at which an orphaned folder goes, the only trace of its instance. */
const RETRY_MS = 10_000;

interface WorkDeps {
  readonly executable: Executable;
  readonly templatesDir: string;
  readonly queues: WorkQueues;
  readonly log: Log;
}

export class WorkFolders {
  readonly #deps: WorkDeps;
  readonly #inUse = new Set<string>();
  readonly #clearing = new Map<string, Promise<unknown>>();
  readonly #queue: WorkQueue;
  #isClosed = false;

  constructor(deps: WorkDeps) {
    this.#deps = deps;
    this.#queue = deps.queues.start({
      name: "leftover-instances",
      retry: { firstMs: RETRY_MS, maxMs: RETRY_MS },
      run: async () => {
        const { failures } = await this.#clearUnused();
        if (failures.length > 0) throw new Error(failures.join("; "));
      },
    });
  }

  async use<T>(dir: string, work: () => Promise<T>): Promise<T> {
    this.#inUse.add(dir);
    try {
      await this.#clearing.get(dir);
      return await work();
    } catch (error) {
      this.#queue.addAfter(RETRY_MS);
      throw error;
    } finally {
      this.#inUse.delete(dir);
    }
  }

  /** Clears the folders that nothing uses, and retries those that fail. @returns the ended pids */
  async reap(): Promise<number[]> {
    const { ended, failures } = await this.#clearUnused();
    for (const reason of failures)
      this.#deps.log.error("a leftover instance could not be stopped", { reason });
    if (failures.length > 0) this.#queue.addAfter(RETRY_MS);
    return ended;
  }

  async close(): Promise<void> {
    this.#isClosed = true;
    await Promise.all([this.#queue.stop(), ...this.#clearing.values()]);
  }

  async #clearUnused(): Promise<{ ended: number[]; failures: string[] }> {
    const { templatesDir } = this.#deps;
    const ended: number[] = [];
    const failures: string[] = [];
    for (const name of await foldersIn(templatesDir)) {
      const dir = join(templatesDir, name);
      const isBusy = this.#inUse.has(dir) || this.#clearing.has(dir);
      if (!isWorkFolder(dir) || isBusy || this.#isClosed) continue;
      const clearing = this.#clear(dir).then(
        (pids) => ended.push(...pids),
        (error: unknown) => failures.push(`${dir}: ${errorText(error)}`),
      );
      this.#clearing.set(dir, clearing);
      await clearing;
      this.#clearing.delete(dir);
    }
    return { ended, failures };
  }

  async #clear(dir: string): Promise<readonly number[]> {
    const { executable } = this.#deps;
    const instance = toInstance(`boot-${basename(dir, ".new")}`, dir);
    const { ended } = await executable.call("stop", { instance }, { dir: instance.dir });
    await rm(dir, { recursive: true, force: true });
    return ended;
  }
}
