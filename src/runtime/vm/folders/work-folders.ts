/**
 * Knows the folders of work in progress. Work removes its own temporary folders, but a failing disk
 * may refuse that, so what is left is removed later.
 */
import { existsSync, renameSync } from "node:fs";
import { rm } from "node:fs/promises";
import { workFolder } from "./snapshot-folders.ts";

export interface UseOptions {
  /**
   * While this folder is missing, the temporary folders are kept: after a failed swap they may have
   * its content.
   */
  readonly replaced?: string;
  /** The folders are the work's result. */
  readonly isKept?: boolean;
}

export class WorkFolders {
  /** The number of users of each folder. */
  readonly #used = new Map<string, number>();
  /** Temporary folders whose work has ended. Most of them are gone. */
  readonly #ended = new Map<string, UseOptions & { readonly isRenamed?: true }>();
  #removals = 0;

  isUsed = (dir: string): boolean => this.#used.has(dir);
  hasEnded = (): boolean => this.#ended.size > 0;

  /** @returns the function that ends the use; it may be called repeatedly */
  use(dirs: readonly string[], options: UseOptions = {}): () => void {
    const open = [...dirs];
    for (const dir of open) this.#used.set(dir, (this.#used.get(dir) ?? 0) + 1);
    return () => {
      for (const dir of open.splice(0)) {
        const users = (this.#used.get(dir) ?? 0) - 1;
        if (users > 0) this.#used.set(dir, users);
        else this.#used.delete(dir);
        if (options.isKept !== true) this.#ended.set(dir, options);
      }
    };
  }

  async during<T>(dirs: readonly string[], work: () => Promise<T>, options?: UseOptions) {
    const release = this.use(dirs, options);
    try {
      return await work();
    } finally {
      release();
    }
  }

  /** Call this regularly. @throws the first failure, after trying all folders */
  async removeEnded(): Promise<void> {
    const failures: unknown[] = [];
    for (const [dir, { replaced }] of [...this.#ended]) {
      if (this.isUsed(dir)) continue;
      if (!existsSync(dir)) this.#ended.delete(dir);
      else if (replaced === undefined || existsSync(replaced)) {
        await this.#remove(dir).catch((error: unknown) => failures.push(error));
      }
    }
    if (failures.length > 0) throw failures[0];
  }

  /** Renames the folder at once, because new work may use its name during the removal. */
  async #remove(dir: string): Promise<void> {
    // A name that grew with each attempt would become too long.
    const isRenamed = this.#ended.get(dir)?.isRenamed === true;
    const renamed = isRenamed ? dir : workFolder(`${dir}-${++this.#removals}`);
    if (!isRenamed) renameSync(dir, renamed);
    this.#ended.delete(dir);
    this.#ended.set(renamed, { isRenamed: true });
    await this.during([renamed], () => rm(renamed, { recursive: true, force: true }), {
      isKept: true,
    });
  }
}
