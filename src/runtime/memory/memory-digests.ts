/** Checks saved memory against its digests. */
import { stat } from "node:fs/promises";
import { DamagedFile, readingFile, type ReadManifest } from "../../domain/index.ts";
import { readManifest as readManifestHere } from "../../system/bulk/file-manifest.ts";
import type { DigestCache } from "./digest-cache.ts";
import { PAGE_BYTES, type MemoryLayer, type MemoryPack, type SavedMemory } from "./saved-memory.ts";

/** Up to this size a file is hashed at each use, which takes less than a thread needs to start. */
const SMALL_BYTES = 16 * 1_048_576;
/**
 * A disk can damage a file without changing its stamp, so a large pack is hashed again after this.
 */
const PACK_TRUSTED_MS = 10 * 60_000;

interface Stamped {
  readonly path: string;
  readonly bytes: number;
  readonly stamp: string;
}

/** Without the device's number, which may change when the host boots. */
async function readStamp(path: string): Promise<Stamped> {
  const { ino, size, mtimeNs } = await stat(path, { bigint: true });
  return { path, bytes: Number(size), stamp: `${ino}:${size}:${mtimeNs}` };
}

export class MemoryDigests {
  readonly #readManifest: ReadManifest;
  readonly #cache: Pick<DigestCache, "get">;
  readonly #repair: (digest: string) => Promise<void>;

  /** @param repair tries to give the stored files with that digest their content back */
  constructor(
    readManifest: ReadManifest,
    cache: Pick<DigestCache, "get">,
    repair: (digest: string) => Promise<void> = async () => undefined,
  ) {
    this.#repair = repair;
    this.#readManifest = readManifest;
    this.#cache = cache;
  }

  /**
   * @throws Error when a file is missing or damaged, or the full memory is not that of the layer
   */
  async verify(memory: SavedMemory): Promise<void> {
    const { layer, packPaths } = memory;
    if (layer === undefined) return;
    await Promise.all([
      this.#withRepair(layer.fullDigest, () => this.describeFullMemory(memory)),
      ...layer.packs.map((pack, at) =>
        this.#withRepair(pack.digest, () => this.verifyPack(pack, packPaths[at] ?? "")),
      ),
    ]);
  }

  async #withRepair(digest: string, check: () => Promise<unknown>): Promise<void> {
    await check().catch(async (error: unknown) => {
      if (!(error instanceof DamagedFile)) throw error;
      await this.#repair(digest);
      await check();
    });
  }

  /** @throws DamagedFile */
  async verifyPack({ digest, pages, isOfTemplate }: MemoryPack, path: string): Promise<void> {
    const file = await readingFile(path, readStamp);
    // As for a full memory, the starts of a template rely on the scrub.
    const read = () =>
      isOfTemplate ? this.#digestOnce(file) : this.#digest(file, PACK_TRUSTED_MS);
    if (file.bytes === pages * PAGE_BYTES && (await readingFile(path, read)) === digest) return;
    throw new DamagedFile(path, "is damaged: it does not match its digest");
  }

  /**
   * Returns what a new layer must record about the full memory. Reads that file only if its stamp
   * is neither the layer's nor known.
   * @throws Error when the memory has a layer over another full memory
   */
  async describeFullMemory({
    fullPath,
    layer,
  }: SavedMemory): Promise<Pick<MemoryLayer, "fullDigest" | "fullStamp" | "memoryPages">> {
    const file = await readStamp(fullPath);
    const recorded = file.stamp === layer?.fullStamp ? layer.fullDigest : undefined;
    const fullDigest = await readingFile(fullPath, () => this.#digest(file, Infinity, recorded));
    const memoryPages = file.bytes / PAGE_BYTES;
    if (layer && (fullDigest !== layer.fullDigest || memoryPages !== layer.memoryPages)) {
      throw new DamagedFile(
        fullPath,
        `is damaged: it is ${fullDigest}, but its layer needs ${layer.fullDigest}`,
      );
    }
    return { fullDigest, fullStamp: file.stamp, memoryPages };
  }

  /** Returns the digest of a pack or full memory. */
  async digestFile(path: string): Promise<string> {
    return this.#digest(await readStamp(path), Infinity);
  }

  #digestOnce({ path, stamp }: Stamped): Promise<string> {
    return this.#cache.get(stamp, Infinity, async () => (await this.#readManifest(path)).digest);
  }

  /** @param recorded the digest that a layer has recorded for the file's present stamp */
  async #digest({ path, bytes, stamp }: Stamped, maxAgeMs: number, recorded?: string) {
    if (bytes <= SMALL_BYTES) return (await readManifestHere(path)).digest;
    const read = async () => recorded ?? (await this.#readManifest(path)).digest;
    return this.#cache.get(stamp, maxAgeMs, read);
  }
}
