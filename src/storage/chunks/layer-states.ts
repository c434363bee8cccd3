/**
 * Keeps the states of layers as chunk manifests in `chunks/layers`. A lost state only costs a
 * download, and a conversion verifies each state that it uses, so nothing is flushed.
 */
import { readFile, readdir, rm, stat } from "node:fs/promises";
import { join } from "node:path";
import {
  CHUNK_FOLDERS,
  CHUNK_SIZE_BYTES,
  KeyedLock,
  decodeChunkManifest,
  encodeChunkManifest,
  type ArtifactStore,
  type ChunkRoot,
  type Clock,
  type LayerState,
  type LayerStateStore,
  type LayerStateUse,
  type PackedArtifacts,
} from "../../domain/index.ts";
import { makeFolders, replaceFile } from "../../system/durable.ts";

/** How long the states of an interrupted conversion wait for the next attempt. */
const UNLISTED_MS = 60 * 60_000;

export interface LayerStateDeps {
  readonly store: Pick<ArtifactStore, "inventory">;
  readonly packed: Pick<PackedArtifacts, "dir" | "list" | "addRoots">;
  readonly clock: Pick<Clock, "now">;
}

export class FileLayerStates implements LayerStateStore {
  readonly #deps: LayerStateDeps;
  readonly #dir: string;
  readonly #uses = new Set<ReadonlySet<string>>();
  /** Keys that an image has listed since they were saved. Their states go with the last image. */
  readonly #listed = new Set<string>();
  readonly #lock = new KeyedLock();

  constructor(deps: LayerStateDeps) {
    this.#deps = deps;
    this.#dir = join(deps.packed.dir, CHUNK_FOLDERS.layers);
    deps.packed.addRoots(({ isThorough }) => this.#collect(isThorough));
  }

  use(keys: readonly string[]): LayerStateUse {
    const used = new Set(keys);
    this.#uses.add(used);
    return {
      end: (isListed) => {
        this.#uses.delete(used);
        if (isListed) for (const key of keys) this.#listed.add(key);
      },
    };
  }

  async read(key: string): Promise<LayerState | undefined> {
    try {
      const state = decodeChunkManifest(await readFile(join(this.#dir, key)));
      return state.chunkSizeBytes === CHUNK_SIZE_BYTES && state.sizeBytes > 0 ? state : undefined;
    } catch {
      return undefined;
    }
  }

  save(key: string, state: LayerState): Promise<void> {
    return this.#lock.run(key, async () => {
      await makeFolders(this.#dir, 0o700);
      const bytes = encodeChunkManifest(state);
      await replaceFile(join(this.#dir, key), bytes, { mode: 0o600, flush: "none" });
      this.#listed.delete(key);
    });
  }

  remove(key: string): Promise<void> {
    return this.#lock.run(key, () => rm(join(this.#dir, key), { force: true, recursive: true }));
  }

  /** By key: the digest of the only image that lists it; blank if there are several. */
  #findOwners(): Map<string, string> {
    const { store, packed } = this.#deps;
    const digests = new Set(packed.list());
    const owners = new Map<string, string>();
    for (const { artifact } of store.inventory()) {
      const { digest, parts = [] } = artifact;
      if (!digests.has(digest)) continue;
      for (const { key } of parts)
        owners.set(key, (owners.get(key) ?? digest) === digest ? digest : "");
    }
    return owners;
  }

  /** Removes the states that are no longer needed, and returns the others as roots. */
  async #collect(isThorough: boolean): Promise<ChunkRoot[]> {
    // A folder that cannot be read must not stop the collection, because it is only a cache.
    const names = await readdir(this.#dir).catch((): string[] => []);
    const present = new Set(names);
    for (const key of this.#listed) if (!present.has(key)) this.#listed.delete(key);
    const used = new Set([...this.#uses].flatMap((keys) => [...keys]));
    const owners = this.#findOwners();
    const roots: ChunkRoot[] = [];
    for (const name of names) {
      const path = join(this.#dir, name);
      // A file that is being written has its key before a dot.
      const [key = ""] = name.split(".");
      const owner = owners.get(name);
      if (owner !== undefined) this.#listed.add(name);
      const mayWait = !isThorough && !this.#listed.has(name);
      const isKept =
        owner !== undefined || used.has(key) || (mayWait && (await this.#isRecent(path)));
      if (isKept || this.#isUsed(key)) roots.push({ path, owner: owner ?? "", isOptional: true });
      else await this.remove(name).catch(() => undefined);
    }
    return roots;
  }

  #isUsed(key: string): boolean {
    return [...this.#uses].some((keys) => keys.has(key));
  }

  async #isRecent(path: string): Promise<boolean> {
    const file = await stat(path).catch(() => undefined);
    return file !== undefined && Math.abs(this.#deps.clock.now() - file.mtimeMs) < UNLISTED_MS;
  }
}
