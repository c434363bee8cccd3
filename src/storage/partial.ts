/**
 * Artifacts of which only some chunks are present:
 *
 *   <dir>/<hex>/rootfs.ext4 (sparse, of full size), chunks.bin, have.bin
 *
 * `have.bin` has one bit for each chunk. It is written to a new file, which replaces the old one
 * after the chunks it claims were flushed. So what it claims is on disk after any crash. Opening an
 * artifact hashes those chunks again all the same, because a disk may return wrong bytes and
 * nothing else checks them before they are served.
 *
 * An image that is fetched into packs has only `chunks.bin` here, which keeps its chunks from being
 * collected until the next attempt.
 */
import { open, readFile, readdir, rm, type FileHandle } from "node:fs/promises";
import { dirname, join } from "node:path";
import {
  AppError,
  Bitfield,
  chunkCount,
  chunkLength,
  decodeChunkManifest,
  errorText,
  findHoles,
  isNoFile,
  noneIfMissing,
  viewEncodedManifest,
  type ChunkManifest,
  type ChunkRoot,
  type Log,
  type PartialArtifact,
  type ReadManifest,
  type StoredArtifact,
} from "../domain/index.ts";
import { writeManifestFile } from "./chunks/manifest-file.ts";
import type { PackStore } from "./chunks/pack-store.ts";
import { PackedPartial } from "./chunks/packed-partial.ts";
import { digestHex } from "./digest.ts";
import { makeFolders, replaceFile, syncFolder } from "../system/durable.ts";
import { CHUNKS, ROOTFS } from "./inventory.ts";
import { findCorruptChunks } from "./scrub.ts";

const HAVE = "have.bin";
const FILE_MODE = 0o600;
/** Saves a checkpoint after this many new bytes: the most that a crash can lose. */
const CHECKPOINT_BYTES = 32 * 1024 * 1024;

type Publish = (path: string) => Promise<StoredArtifact>;

/** Reads whole chunks of an open file. @throws RangeError when the file ends before a chunk does */
export async function readChunksAt(
  file: FileHandle,
  manifest: { sizeBytes: number; chunkSizeBytes: number },
  indexes: readonly number[],
): Promise<Uint8Array[]> {
  const chunks: Uint8Array[] = [];
  for (const index of indexes) {
    const length = chunkLength(manifest, index);
    if (index < 0 || length <= 0) throw new RangeError(`there is no chunk ${index}`);
    const chunk = new Uint8Array(length);
    const { bytesRead } = await file.read(chunk, 0, length, index * manifest.chunkSizeBytes);
    if (bytesRead !== length) throw new RangeError(`chunk ${index} is cut off`);
    chunks.push(chunk);
  }
  return chunks;
}

/** The folder of all partial artifacts. */
export class Partials {
  readonly #dir: string;
  readonly #log: Log;
  readonly #readManifest: ReadManifest;
  readonly #open = new Set<string>();

  constructor(dir: string, { log, readManifest }: { log: Log; readManifest: ReadManifest }) {
    this.#dir = dir;
    this.#log = log;
    this.#readManifest = readManifest;
  }

  async prepare(): Promise<void> {
    await makeFolders(this.#dir, 0o700);
    await syncFolder(dirname(this.#dir));
  }

  isOpen(hex: string): boolean {
    return this.#open.has(hex);
  }

  async manifest(hex: string): Promise<ChunkManifest | undefined> {
    try {
      const bytes = await readFile(join(this.#dir, hex, CHUNKS));
      if ((await digestHex(bytes)) !== hex) throw new Error("its hash does not match");
      return decodeChunkManifest(bytes);
    } catch (error) {
      if (isNoFile(error)) return undefined;
      this.#log.warn("the manifest of a partial artifact cannot be read", {
        digest: `sha256:${hex}`,
        reason: errorText(error),
      });
      return undefined;
    }
  }

  async listRoots(): Promise<ChunkRoot[]> {
    const names = await readdir(this.#dir).catch(noneIfMissing);
    return names.map((hex) => ({
      path: join(this.#dir, hex, CHUNKS),
      owner: "",
      isOptional: true,
    }));
  }

  /** Marks the artifact as open. */
  async #claim(hex: string, manifest: ChunkManifest): Promise<void> {
    if ((await digestHex(viewEncodedManifest(manifest))) !== hex) {
      throw new AppError("artifact_corrupt", `the manifest does not match sha256:${hex}`);
    }
    if (this.#open.has(hex)) throw new AppError("wrong_status", `partial ${hex} is open`);
    this.#open.add(hex);
  }

  async openPacked(
    hex: string,
    manifest: ChunkManifest,
    { store, publish }: { store: PackStore; publish: () => Promise<StoredArtifact> },
  ): Promise<PartialArtifact> {
    await this.#claim(hex, manifest);
    const dir = join(this.#dir, hex);
    const release = () => this.#open.delete(hex);
    try {
      for (const name of [HAVE, ROOTFS]) await rm(join(dir, name), { force: true });
      await writeManifestFile(join(dir, CHUNKS), manifest);
      return await PackedPartial.open({
        store,
        digest: `sha256:${hex}`,
        manifest,
        release,
        async publish() {
          const stored = await publish();
          await rm(dir, { recursive: true, force: true });
          return stored;
        },
      });
    } catch (error) {
      release();
      throw error;
    }
  }

  async open(hex: string, manifest: ChunkManifest, publish: Publish): Promise<PartialArtifact> {
    await this.#claim(hex, manifest);
    let file: FileHandle | undefined;
    try {
      const dir = join(this.#dir, hex);
      const known = await this.manifest(hex);
      if (known === undefined) {
        await rm(dir, { recursive: true, force: true });
        await writeManifestFile(join(dir, CHUNKS), manifest);
      }
      file = await openOrCreate(join(dir, ROOTFS));
      await file.truncate(manifest.sizeBytes);
      const have = await readHave(dir, manifest, this.#readManifest);
      await syncFolder(dir);
      await syncFolder(this.#dir);
      const release = () => this.#open.delete(hex);
      return new PartialFile({ hex, dir, manifest, file, have, publish, release });
    } catch (error) {
      await file?.close();
      this.#open.delete(hex);
      throw error;
    }
  }
}

async function openOrCreate(path: string): Promise<FileHandle> {
  await (await open(path, "a+", FILE_MODE)).close();
  return open(path, "r+");
}

/**
 * Returns the chunks that are present: the holes, and those that have.bin claims and hashing
 * confirms.
 */
async function readHave(
  dir: string,
  manifest: ChunkManifest,
  readManifest: ReadManifest,
): Promise<Bitfield> {
  const have = findHoles(manifest);
  let claimed: Bitfield;
  try {
    claimed = new Bitfield(chunkCount(manifest), await readFile(join(dir, HAVE)));
  } catch {
    // Missing, or of another length: then nothing is claimed.
    return have;
  }
  const counts = (index: number) => claimed.has(index) && !have.has(index);
  const path = join(dir, ROOTFS);
  const corrupt = new Set(await findCorruptChunks(path, manifest, readManifest, { counts }));
  for (let i = 0; i < claimed.length; i++) if (counts(i) && !corrupt.has(i)) have.set(i);
  return have;
}

interface PartialDeps {
  readonly hex: string;
  readonly dir: string;
  readonly manifest: ChunkManifest;
  readonly file: FileHandle;
  readonly have: Bitfield;
  readonly publish: Publish;
  readonly release: () => void;
}

class PartialFile implements PartialArtifact {
  readonly digest: string;
  readonly manifest: ChunkManifest;
  readonly have: Bitfield;
  readonly path: string;
  readonly #deps: PartialDeps;
  #unsaved = 0;
  #saving: Promise<void> | undefined;
  #closed = false;

  constructor(deps: PartialDeps) {
    this.#deps = deps;
    this.digest = `sha256:${deps.hex}`;
    this.manifest = deps.manifest;
    this.have = deps.have;
    this.path = join(deps.dir, ROOTFS);
  }

  async writeChunk(index: number, bytes: Uint8Array): Promise<void> {
    const { file, manifest } = this.#deps;
    if (bytes.length !== chunkLength(manifest, index)) {
      throw new AppError("chunk_mismatch", `chunk ${index} of ${this.digest} has the wrong length`);
    }
    let written = 0;
    while (written < bytes.length) {
      const at = index * manifest.chunkSizeBytes + written;
      const result = await file.write(bytes, written, bytes.length - written, at);
      written += result.bytesWritten;
    }
    await this.wrote(index);
  }

  async wrote(index: number): Promise<void> {
    this.have.set(index);
    this.#unsaved += chunkLength(this.manifest, index);
    if (this.#unsaved >= CHECKPOINT_BYTES) await this.checkpoint();
  }

  async readChunks(indexes: readonly number[]): Promise<readonly Uint8Array[]> {
    const lacking = indexes.find((index) => !this.have.has(index));
    if (lacking !== undefined || this.#closed) {
      throw new AppError(
        "artifact_source_missing",
        `chunk ${lacking} of ${this.digest} is missing`,
      );
    }
    try {
      return await readChunksAt(this.#deps.file, this.manifest, indexes);
    } catch (cause) {
      throw new AppError("artifact_source_missing", `${this.digest} cannot be read`, { cause });
    }
  }

  checkpoint(): Promise<void> {
    this.#saving ??= this.#save().finally(() => {
      this.#saving = undefined;
    });
    return this.#saving;
  }

  async #save(): Promise<void> {
    if (this.#unsaved === 0 || this.#closed) return;
    // Copied before the flush: a chunk written meanwhile waits for the next checkpoint.
    const claimed = Uint8Array.from(this.have.bytes);
    const saved = this.#unsaved;
    await this.#deps.file.datasync();
    const scratch = join(this.#deps.dir, `${HAVE}.new`);
    await replaceFile(join(this.#deps.dir, HAVE), claimed, {
      scratch,
      mode: FILE_MODE,
      flush: "file-and-folder",
    });
    this.#unsaved -= saved;
  }

  async finish(): Promise<StoredArtifact> {
    if (!this.have.isFull) {
      throw new AppError("artifact_corrupt", `${this.digest} does not have all its chunks yet`);
    }
    const { dir, file, publish, release } = this.#deps;
    await this.#saving;
    this.#closed = true;
    try {
      await file.close();
      const stored = await publish(join(dir, ROOTFS));
      await rm(dir, { recursive: true, force: true });
      return stored;
    } finally {
      release();
    }
  }

  async close(): Promise<void> {
    if (this.#closed) return;
    try {
      await this.checkpoint();
    } finally {
      // Also on a failing disk: a partial that stays open can't be continued or removed.
      this.#closed = true;
      await this.#deps.file.close().finally(this.#deps.release);
    }
  }
}
