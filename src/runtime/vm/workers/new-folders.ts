/** Lists the sandboxes' folders in a worker, so that the main thread sees only those that are new. */
import { foldersIn } from "../folders/sandbox-folders.ts";

export class NewFolders {
  readonly #dir: string;
  #reported = new Set<string>();

  constructor(dir: string) {
    this.#dir = dir;
  }

  /**
   * Returns the names that the previous call has not found.
   * @param forgotten names that count as new again; undefined for all
   * @throws Error when the folders cannot be listed
   */
  async take(forgotten: readonly string[] | undefined): Promise<string[]> {
    for (const name of forgotten ?? this.#reported) this.#reported.delete(name);
    const names = await foldersIn(this.#dir);
    const found = names.filter((name) => !this.#reported.has(name));
    this.#reported = new Set(names);
    return found;
  }
}
