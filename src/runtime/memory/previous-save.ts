/**
 * Remembers the layer of a running guest's previous save, whose unchanged pages the next save
 * shares. The VM's folder keeps only the index, and finds the packs in the content store, so that
 * the deletion of a snapshot frees them. The index is only a hint: a save compares each page.
 */
import { link, mkdir, readdir, readFile, rm } from "node:fs/promises";
import { join } from "node:path";
import type { StoredFile } from "../../domain/index.ts";
import type { MemoryDigests } from "./memory-digests.ts";
import {
  MEMORY_FILES,
  decodeLayer,
  memoryPackName,
  type MemoryLayer,
  type MemoryPack,
  type SavedMemory,
} from "./saved-memory.ts";

/** In a VM's folder. */
export const PREVIOUS_SAVE = "previous-save";
/** Begins the names of the links that keep the packs during a save. */
const BORROWED = "borrowed-";

export interface PreviousSaveDeps {
  readonly content: {
    find(digest: string): StoredFile | undefined | Promise<StoredFile | undefined>;
    noteRelease(): void;
  };
  readonly digests: MemoryDigests;
}

export class PreviousSave {
  readonly #dir: string;
  readonly #deps: PreviousSaveDeps;

  constructor(vmDir: string, deps: PreviousSaveDeps) {
    this.#dir = join(vmDir, PREVIOUS_SAVE);
    this.#deps = deps;
  }

  /**
   * Returns the part of the previous save whose packs are still there and intact. They stay until
   * `release`. Never rejects.
   * @param from the memory that the guest was restored from
   */
  async borrow(from: SavedMemory): Promise<SavedMemory | undefined> {
    const layer = await readFile(join(this.#dir, MEMORY_FILES.index), "utf8")
      .then((text) => decodeLayer(text))
      .catch(() => undefined);
    if (layer === undefined) return undefined;
    const paths = await Promise.all(
      layer.packs.map((pack) => this.#borrowPack(pack, from).catch(() => undefined)),
    );
    const positions = paths.flatMap((path, at) => (path === undefined ? [] : at));
    const runs = layer.runs.flatMap(({ page, count, pack, packPage }) =>
      positions.includes(pack) ? { page, count, pack: positions.indexOf(pack), packPage } : [],
    );
    const packs = layer.packs.filter((_, at) => positions.includes(at));
    const packPaths = paths.filter((path) => path !== undefined);
    return { fullPath: from.fullPath, layer: { ...layer, packs, runs }, packPaths };
  }

  async #borrowPack(pack: MemoryPack, from: SavedMemory): Promise<string | undefined> {
    const { content, digests } = this.#deps;
    const own =
      from.packPaths[from.layer?.packs.findIndex((it) => it.digest === pack.digest) ?? -1];
    if (own !== undefined) return own;
    const stored = await content.find(pack.digest);
    if (stored === undefined) return undefined;
    const path = join(this.#dir, BORROWED + memoryPackName(pack.digest));
    await rm(path, { force: true });
    await link(stored.path, path);
    // The new layer could not be loaded with a damaged pack.
    await digests.verifyPack(pack, path);
    return path;
  }

  /**
   * Makes the layer in `savedDir` the previous save. A failure only makes the next save larger.
   * @param keepsPacks for a save that is removed at once, and followed by further saves
   */
  async replace(savedDir: string, layer: MemoryLayer, keepsPacks: boolean): Promise<void> {
    const packs = keepsPacks ? layer.packs.map(({ digest }) => memoryPackName(digest)) : [];
    try {
      await rm(this.#dir, { recursive: true, force: true });
      await mkdir(this.#dir, { mode: 0o700 });
      for (const name of [MEMORY_FILES.index, ...packs])
        await link(join(savedDir, name), join(this.#dir, name));
    } catch {
      // The save itself is complete.
    }
  }

  /** Never rejects. The next save removes what is left. */
  async release(): Promise<void> {
    const names = await readdir(this.#dir).catch(() => []);
    const borrowed = names.filter((name) => name.startsWith(BORROWED));
    await Promise.allSettled(borrowed.map((name) => rm(join(this.#dir, name))));
    this.#deps.content.noteRelease();
  }
}
