/**
 * The artifacts that are kept as a manifest in `chunks/held` and chunks in packs. Their folders
 * have only sidecars and lists of packages. The manifests lie beside the packs, so that the
 * collector never decides by a folder on another disk, which may be missing.
 */
import { existsSync } from "node:fs";
import { readdir, rename, rm } from "node:fs/promises";
import { dirname, join } from "node:path";
import {
  AppError,
  CHUNK_FOLDERS,
  CHUNK_SIZE_BYTES,
  KeyedLock,
  PACKING_STEP_CHUNKS,
  errorText,
  heldManifestPath,
  listDataChunks,
  noneIfMissing,
  slices,
  type ArtifactRecord,
  type ArtifactSidecar,
  type ChunkManifest,
  type ChunkRoot,
  type ConversionOptions,
  type PackSession,
  type PackUsage,
  type PackedArtifacts,
  type ReadableArtifact,
  type StoredArtifact,
  type VerifyOptions,
} from "../domain/index.ts";
import { writeManifestFile } from "./chunks/manifest-file.ts";
import { collectPacks, type Collected } from "./chunks/pack-collector.ts";
import type { PackStore } from "./chunks/pack-store.ts";
import {
  PackedImageCheck,
  locateChunks,
  openPackedImage,
  readPackedChunks,
} from "./chunks/packed-image.ts";
import { PackedPartial } from "./chunks/packed-partial.ts";
import { DIGEST } from "./digest.ts";
import { syncFile, syncFolder } from "../system/durable.ts";
import { CHUNKS, ROOTFS } from "./inventory.ts";

/** What the packed artifacts need of the store that has their folders. */
export interface ArtifactFolderStore {
  folder(digest: string): string;
  stagingPath(): string;
  manifest(digest: string): Promise<ChunkManifest>;
  listPacked(): string[];
  /** The digests of unusable folders that may belong to packed images. */
  listMaybePacked(): string[];
  /** Undefined if the bytes are not here. */
  isPacked(digest: string): boolean | undefined;
  /**
   * Runs a change of the stored form while no artifact is published or removed, and then reads the
   * folder again. Does nothing unless the bytes still have the form `isPacked`.
   */
  convert(digest: string, isPacked: boolean, change: () => Promise<void>): Promise<void>;
  /** Publishes the folder of an image whose chunks are all kept. */
  publish(
    manifest: ChunkManifest,
    sidecar: ArtifactSidecar,
    packages?: Uint8Array,
  ): Promise<StoredArtifact>;
}

export class PackedArtifactStore implements PackedArtifacts {
  readonly dir: string;
  readonly packs: PackStore;
  readonly #folders: ArtifactFolderStore;
  readonly #check: PackedImageCheck;
  readonly #otherRoots: Parameters<PackedArtifacts["addRoots"]>[0][] = [];
  readonly #unpacking = new KeyedLock();
  #isWanted: ((artifact: ArtifactRecord) => boolean) | undefined;
  #collected: Collected | undefined;
  #problem: string | undefined;

  constructor(packs: PackStore, folders: ArtifactFolderStore) {
    this.dir = packs.dir;
    this.packs = packs;
    this.#folders = folders;
    this.#check = new PackedImageCheck(packs);
  }

  get isEnabled(): boolean {
    return this.#isWanted !== undefined;
  }

  enable(isWanted: (artifact: ArtifactRecord) => boolean): void {
    this.#isWanted = isWanted;
  }

  isWanted = (artifact: ArtifactRecord): boolean => this.#isWanted?.(artifact) === true;
  list = (): string[] => this.#folders.listPacked();
  begin = (options = {}): PackSession => this.packs.begin({ ...options, reuses: true });
  onChange = (listener: () => void): (() => void) => this.packs.onChange(listener);
  retiredBytes = (): number => this.packs.retiredBytes();
  ownBytes = (digest: string): number | undefined => this.#collected?.ownBytes.get(digest);

  receive(digest: string, manifest: ChunkManifest, publish: () => Promise<void>) {
    const release = () => undefined;
    return PackedPartial.open({ store: this.packs, digest, manifest, publish, release });
  }

  addRoots(list: Parameters<PackedArtifacts["addRoots"]>[0]): void {
    this.#otherRoots.push(list);
  }

  publish(manifest: ChunkManifest, sidecar: ArtifactSidecar, packages?: Uint8Array) {
    return this.#whileComplete(manifest, sidecar.artifact.digest, () =>
      this.#folders.publish(manifest, sidecar, packages),
    );
  }

  /** Runs the work once all chunks and their entries are durable. @throws AppError artifact_corrupt */
  async #whileComplete<T>(manifest: ChunkManifest, digest: string, work: () => Promise<T>) {
    const session = this.packs.begin();
    try {
      const { length } = await session.keep(manifest);
      if (length > 0) {
        const meta = { digest, corrupt_chunks: length };
        throw new AppError("artifact_corrupt", `${length} chunks of ${digest} are missing`, {
          meta,
        });
      }
      await this.packs.index.flush();
      return await work();
    } finally {
      session.close();
    }
  }

  /** Makes the image packed. The caller has checked that the store keeps its chunks. */
  async hold(digest: string, manifest: ChunkManifest): Promise<void> {
    // A scratch file of an interrupted attempt is an orphan there.
    await writeManifestFile(heldManifestPath(this.dir, digest), manifest);
    await Promise.all([this.dir, dirname(this.dir)].map(syncFolder));
  }

  /** Lets the collector have the image's chunks. Does nothing for an image that is not packed. */
  async release(digest: string): Promise<void> {
    const path = heldManifestPath(this.dir, digest);
    if (!existsSync(path)) return;
    await rm(path, { force: true, recursive: true });
    await syncFolder(dirname(path));
    this.packs.noteChange();
  }

  open = async (digest: string): Promise<ReadableArtifact> =>
    openPackedImage(this.packs, await this.#folders.manifest(digest));

  locate = (manifest: ChunkManifest, indexes: readonly number[]): Uint8Array =>
    locateChunks((hash) => this.packs.find(hash), manifest, indexes);

  readChunks = (manifest: ChunkManifest, indexes: readonly number[]): Promise<Uint8Array[]> =>
    readPackedChunks(this.dir, (hash) => this.packs.find(hash), manifest, indexes);

  findCorruptChunks = (manifest: ChunkManifest, options: VerifyOptions): Promise<number[]> =>
    this.#check.findCorruptChunks(manifest, options);

  sum = async (digest: string): Promise<string> =>
    this.packs.runTask("sum", { dir: this.dir, manifest: await this.#folders.manifest(digest) });

  async pack(digest: string, { signal, reserve }: ConversionOptions): Promise<void> {
    if (this.#folders.isPacked(digest) !== false) return;
    const manifest = await this.#folders.manifest(digest);
    const path = join(this.#folders.folder(digest), ROOTFS);
    const session = this.begin();
    let reservation: { release(): void } | undefined;
    try {
      reservation = await reserve?.((await session.keep(manifest)).length * CHUNK_SIZE_BYTES);
      // Also the chunks that the store has: the writer compares them before their file goes.
      for (const indexes of slices(listDataChunks(manifest), PACKING_STEP_CHUNKS)) {
        const input = { ticket: session.ticket, path, manifest, indexes };
        await session.add(await this.packs.runTask("packFile", input, signal));
      }
      await this.#whileComplete(manifest, digest, () =>
        this.#folders.convert(digest, false, () => this.hold(digest, manifest)),
      );
    } finally {
      reservation?.release();
      session.close();
    }
  }

  hasFile(digest: string): boolean {
    const folder = this.#folders.folder(digest);
    return (
      this.#folders.isPacked(digest) === true &&
      [ROOTFS, CHUNKS].some((name) => existsSync(join(folder, name)))
    );
  }

  async dropFile(digest: string): Promise<void> {
    const folder = this.#folders.folder(digest);
    const manifest = await this.#folders.manifest(digest).catch(() => undefined);
    const drop = () =>
      this.#folders.convert(digest, true, async () => {
        for (const name of [ROOTFS, CHUNKS]) await rm(join(folder, name), { force: true });
      });
    const session = this.packs.begin({ isQuiet: true });
    try {
      if (manifest !== undefined && (await session.keep(manifest)).length === 0)
        return await drop();
    } finally {
      session.close();
    }
    // The packs have been damaged since, so the file is the better copy.
    const isWhole = [ROOTFS, CHUNKS].every((name) => existsSync(join(folder, name)));
    await (isWhole ? this.#folders.convert(digest, true, () => this.release(digest)) : drop());
  }

  /** A second call for an image waits for the first, instead of writing another file. */
  unpack = (digest: string, options: ConversionOptions): Promise<void> =>
    this.#unpacking.run(digest, () => this.#unpack(digest, options), options);

  async #unpack(digest: string, { signal, reserve }: ConversionOptions): Promise<void> {
    if (this.#folders.isPacked(digest) !== true) return;
    const manifest = await this.#folders.manifest(digest);
    const reservation = await reserve?.(listDataChunks(manifest).length * CHUNK_SIZE_BYTES);
    const folder = this.#folders.folder(digest);
    const path = this.#folders.stagingPath();
    try {
      await this.packs.runTask("writeFile", { dir: this.dir, manifest, path }, signal);
      await syncFile(path, 0o600);
      await this.#folders.convert(digest, true, async () => {
        await writeManifestFile(join(folder, CHUNKS), manifest, this.#folders.stagingPath());
        await rename(path, join(folder, ROOTFS));
        await syncFolder(folder);
        await this.release(digest);
      });
    } finally {
      await rm(path, { force: true });
      reservation?.release();
    }
  }

  async #listRoots(isThorough: boolean): Promise<ChunkRoot[]> {
    // These come first: an image that is completed meanwhile moves from there to `held`.
    const others = await Promise.all(this.#otherRoots.map((list) => list({ isThorough })));
    const names = await readdir(join(this.dir, CHUNK_FOLDERS.held)).catch(noneIfMissing);
    const digests = names.map((hex) => `sha256:${hex}`).filter((digest) => DIGEST.test(digest));
    const listed = new Set(digests);
    const isLost = (digest: string) =>
      !listed.has(digest) &&
      !existsSync(heldManifestPath(this.dir, digest)) &&
      existsSync(this.#folders.folder(digest));
    const lost = [...this.#folders.listPacked(), ...this.#folders.listMaybePacked()].find(isLost);
    if (lost !== undefined) {
      const text = `no chunks are collected while the manifest of ${lost} is missing`;
      throw new AppError("artifact_corrupt", text);
    }
    const toRoot = (digest: string) => ({
      path: heldManifestPath(this.dir, digest),
      owner: digest,
      digest,
    });
    return [...digests.map(toRoot), ...others.flat()];
  }

  async collect(options: Parameters<PackedArtifacts["collect"]>[0] = {}): Promise<number> {
    try {
      const listRoots = () =>
        this.#listRoots(options.isThorough === true && !options.keepsUnfinished);
      this.#collected = await collectPacks(this.packs, { ...options, listRoots });
      this.#problem = undefined;
      return this.#collected.freedBytes;
    } catch (error) {
      if (options.signal?.aborted !== true) this.#problem = errorText(error);
      throw error;
    }
  }

  usage(): PackUsage {
    const { fileBytes: bytes = 0, usedBytes = 0 } = this.#collected ?? {};
    return {
      bytes,
      unusedBytes: Math.max(0, bytes - usedBytes),
      images: this.#folders.listPacked().length,
      ...(this.#problem !== undefined && { problem: this.#problem }),
    };
  }
}
