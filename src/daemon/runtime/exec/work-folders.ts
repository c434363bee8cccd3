/** Tracks the folders of unfinished snapshots, and stops the instances that are left in them. */
import { rm } from "node:fs/promises";
import { basename, join } from "node:path";
import { errorText, type Clock, type Log } from "../../../domain/index.ts";
import { foldersIn } from "../vm/folders/sandbox-folders.ts";
import type { Executable } from "./call.ts";
import { toInstance } from "./sandbox-folder.ts";
import { isWorkFolder } from "../vm/folders/snapshot-folders.ts";

/** Far below the age at which an orphaned folder goes, the only trace of its instance. */
const RETRY_MS = 10_000;

interface WorkDeps {
  readonly executable: Executable;
  readonly templatesDir: string;
  readonly clock: Clock;
  readonly log: Log;
}

export class WorkFolders {
  readonly #deps: WorkDeps;
  readonly #inUse = new Set<string>();
  readonly #clearing = new Map<string, Promise<unknown>>();
  #retry: { cancel(): void } | undefined;
  #isClosed = false;

  constructor(deps: WorkDeps) {
    this.#deps = deps;
  }

  async use<T>(dir: string, work: () => Promise<T>): Promise<T> {
    this.#inUse.add(dir);
    try {
      await this.#clearing.get(dir);
      return await work();
    } catch (error) {
      this.#reapLater();
      throw error;
    } finally {
      this.#inUse.delete(dir);
    }
  }

  /** Clears the folders that nothing uses, and retries those that fail. @returns the ended pids */
  async reap(): Promise<number[]> {
    const { templatesDir } = this.#deps;
    const ended: number[] = [];
    for (const name of await foldersIn(templatesDir)) {
      const dir = join(templatesDir, name);
      const isBusy = this.#inUse.has(dir) || this.#clearing.has(dir);
      if (!isWorkFolder(dir) || isBusy || this.#isClosed) continue;
      const clearing = this.#clear(dir).finally(() => this.#clearing.delete(dir));
      this.#clearing.set(dir, clearing);
      ended.push(...(await clearing));
    }
    return ended;
  }

  async close(): Promise<void> {
    this.#isClosed = true;
    this.#retry?.cancel();
    await Promise.all(this.#clearing.values());
  }

  async #clear(dir: string): Promise<readonly number[]> {
    const { executable, log } = this.#deps;
    const instance = toInstance(`boot-${basename(dir, ".new")}`, dir);
    try {
      const { ended } = await executable.call("stop", { instance }, { dir: instance.dir });
      await rm(dir, { recursive: true, force: true });
      return ended;
    } catch (error) {
      log.error("a leftover instance could not be stopped", { dir, reason: errorText(error) });
      this.#reapLater();
      return [];
    }
  }

  #reapLater(): void {
    if (this.#isClosed) return;
    this.#retry ??= this.#deps.clock.after(RETRY_MS, () => {
      this.#retry = undefined;
      this.reap().catch(() => this.#reapLater());
    });
  }
}
