/** Hashes the files that travel between nodes, each only once while it stays as it is. */
import { stat } from "node:fs/promises";
import { LRUCache } from "lru-cache";
import {
  CHUNK_SIZE_BYTES,
  KeyedLock,
  listDataChunks,
  type CheckpointFiles,
  type FileManifest,
  type HashOptions,
  type ReadManifest,
  type StoredFile,
} from "../../domain/index.ts";
import { readManifest as readManifestHere, withDigest } from "./file-manifest.ts";

const MAX_MANIFEST_BYTES = 64 * 1024 ** 2;
const MAX_DIGESTS = 65_536;
/** Hashing a file of this size takes less time than handing it to another thread. */
const SMALL_BYTES = 512 * 1024;
/** Bytes that are read between two calls of `pace`. */
const STRETCH_BYTES = 32 * 1024 ** 2;

export interface ManifestCacheDeps {
  /** Reads in another thread. */
  readonly readManifest: ReadManifest;
  /** Returns the manifest that a sealed layer has recorded; undefined for another file. */
  readonly readRecorded: (path: string) => Promise<FileManifest | undefined>;
}

async function examine({ path, chunkBytes = CHUNK_SIZE_BYTES }: Omit<StoredFile, "digest">) {
  const { dev, ino, size, mtimeNs } = await stat(path, { bigint: true });
  return {
    path,
    chunkBytes,
    sizeBytes: Number(size),
    version: [dev, ino, size, mtimeNs, chunkBytes].join(),
  };
}
type Examined = Awaited<ReturnType<typeof examine>>;

export function createManifestCache(
  deps: ManifestCacheDeps,
): Pick<CheckpointFiles, "manifest" | "verify" | "noteIntact"> {
  /** Both by the file's version. A digest outlasts its manifest, which may take megabytes. */
  const manifests = new LRUCache<string, FileManifest>({
    maxSize: MAX_MANIFEST_BYTES,
    // A manifest above the limit is kept alone.
    sizeCalculation: ({ manifest }) =>
      Math.min(Math.max(4_096, manifest.hashes.length), MAX_MANIFEST_BYTES),
  });
  /** With `max`, the cache would allocate all its entries at once. */
  const digests = new LRUCache<string, string>({ maxSize: MAX_DIGESTS, sizeCalculation: () => 1 });
  const lock = new KeyedLock();

  function remember({ version, sizeBytes }: Examined, found: FileManifest): FileManifest {
    if (sizeBytes <= SMALL_BYTES) return found;
    manifests.set(version, found);
    digests.set(version, found.digest);
    return found;
  }

  async function read(file: Examined, { signal, pace }: HashOptions): Promise<FileManifest> {
    const { path, chunkBytes, sizeBytes } = file;
    const readPart = sizeBytes <= SMALL_BYTES ? readManifestHere : deps.readManifest;
    const parts: Uint8Array[] = [];
    signal.throwIfAborted();
    for (let start = 0; start < sizeBytes; start += STRETCH_BYTES) {
      const part = {
        start,
        sizeBytes: Math.min(STRETCH_BYTES, sizeBytes - start),
        chunkBytes,
        signal,
      };
      const { manifest } = await readPart(path, part);
      parts.push(manifest.hashes);
      await pace?.(listDataChunks(manifest).length * chunkBytes);
    }
    return remember(
      file,
      withDigest({ sizeBytes, chunkSizeBytes: chunkBytes, hashes: Buffer.concat(parts) }),
    );
  }

  const hashOnce = (file: Examined, options: HashOptions): Promise<FileManifest> =>
    options.isFresh === true
      ? read(file, options)
      : lock.run(
          file.version,
          async () => manifests.get(file.version) ?? read(file, options),
          options,
        );

  return {
    async manifest(file, options) {
      const recorded =
        file.digest === undefined || options.isFresh === true
          ? undefined
          : await deps.readRecorded(file.path);
      return recorded !== undefined && recorded.digest === file.digest
        ? recorded
        : hashOnce(await examine(file), options);
    },
    async verify(file, options) {
      const found = await examine(file);
      const known = options.isFresh === true ? undefined : digests.get(found.version);
      return (known ?? (await hashOnce(found, options)).digest) === file.digest;
    },
    async noteIntact(path, content) {
      remember(await examine({ path, chunkBytes: content.manifest.chunkSizeBytes }), content);
    },
  };
}
