/**
 * Checks saved memory against its digests. Hashing a large file takes seconds, so its digest is
 * remembered by the file's stamp: inode, size and time of the last write.
 */
import { stat } from "node:fs/promises";
import { DamagedFile, readingFile, type Clock, type ReadManifest } from "../../../domain/index.ts";
import { readManifest as readManifestHere } from "../../host/bulk/file-manifest.ts";
import { PAGE_BYTES, type MemoryLayer, type SavedMemory } from "./saved-memory.ts";

/** Up to this size a file is hashed at each use, which takes less than a thread needs to start. */
const SMALL_BYTES = 16 * 1_048_576;
/**
 * A disk can damage a file without changing its stamp, so a large pack is hashed again after this.
 */
const PACK_TRUSTED_MS = 10 * 60_000;
const MAX_REMEMBERED = 4_096;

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
  readonly #clock: Pick<Clock, "monotonic">;
  /** By stamp, the least recently used first. */
  readonly #known = new Map<string, { readonly at: number; readonly digest: Promise<string> }>();

  constructor(readManifest: ReadManifest, clock: Pick<Clock, "monotonic">) {
    this.#readManifest = readManifest;
    this.#clock = clock;
  }

  /**
   * @throws Error when a file is missing or damaged, or the full memory is not that of the layer
   */
  async verify(memory: SavedMemory): Promise<void> {
    const { layer, packPaths } = memory;
    if (layer === undefined) return;
    const packs = layer.packs.map(async ({ digest, pages }, at) => {
      const file = await readStamp(packPaths[at] ?? "");
      const isIntact =
        file.bytes === pages * PAGE_BYTES &&
        (await readingFile(file.path, () => this.#digest(file, PACK_TRUSTED_MS))) === digest;
      if (!isIntact) throw new DamagedFile(file.path, "is damaged: it does not match its digest");
    });
    await Promise.all([this.describeFullMemory(memory), ...packs]);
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
    if (file.stamp === layer?.fullStamp && !this.#known.has(file.stamp)) {
      this.#remember(file.stamp, this.#clock.monotonic(), Promise.resolve(layer.fullDigest));
    }
    const fullDigest = await readingFile(fullPath, () => this.#digest(file, Infinity));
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

  async #digest({ path, bytes, stamp }: Stamped, maxAgeMs: number): Promise<string> {
    if (bytes <= SMALL_BYTES) return (await readManifestHere(path)).digest;
    const now = this.#clock.monotonic();
    const known = this.#known.get(stamp);
    if (known !== undefined && now - known.at < maxAgeMs) {
      this.#remember(stamp, known.at, known.digest);
      // The other caller's link to the file may have been removed.
      const digest = await known.digest.catch(() => undefined);
      if (digest !== undefined) return digest;
    }
    const reading = this.#readManifest(path).then(({ digest }) => digest);
    this.#remember(stamp, now, reading);
    return reading;
  }

  #remember(stamp: string, at: number, digest: Promise<string>): void {
    this.#known.delete(stamp);
    this.#known.set(stamp, { at, digest });
    const [oldest = ""] = this.#known.keys();
    if (this.#known.size > MAX_REMEMBERED) this.#known.delete(oldest);
  }
}
