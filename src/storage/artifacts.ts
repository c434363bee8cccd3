/**
 * The `ArtifactStore` port: content-addressed files, with the records that describe them beside
 * them.
 *
 *   <dir>/sha256/<hex>/rootfs.ext4, chunks.bin, packages.gz, <artifact id>.json …
 *   <dir>/partial/<hex>/ chunks fetched so far (partial.ts)
 *   <dir>/chunks/ the bytes and manifests of packed images (packed-artifacts.ts)
 *
 * A new folder is completed under `<dir>/staging` and published by one rename, so a crash leaves
 * all of it or nothing. Removal is one rename back into staging.
 */
import { statSync } from "node:fs";
import { open, readFile, readdir, rename, rm, stat } from "node:fs/promises";
import { join } from "node:path";
import {
  AppError,
  CHUNK_SIZE_BYTES,
  CHUNK_STORE_FOLDER,
  chunkCount,
  decodeChunkManifest,
  errorText,
  heldManifestPath,
  isNoFile,
  isSafeId,
  KeyedLock,
  viewEncodedManifest,
  type ArtifactRecord,
  type ArtifactSidecar,
  type ArtifactStore,
  type ChunkManifest,
  type Log,
  type PartialArtifact,
  type ReadManifest,
  type StoredArtifact,
  type VerifyOptions,
} from "../domain/index.ts";
import { writeManifestFile } from "./chunks/manifest-file.ts";
import { PackStore } from "./chunks/pack-store.ts";
import { streamRange } from "./chunks/packed-image.ts";
import { DIGEST, digestHex, parseDigestHex } from "./digest.ts";
import { CorruptionTracker, isLost } from "./corruption.ts";
import { dropFolder, makeFolders, replaceFile, syncFile, syncFolder } from "../system/durable.ts";
import {
  CHUNKS,
  PACKAGES,
  REMOVED,
  ROOTFS,
  prepareFolders,
  readInventory,
  sidecarCodec,
  measureDiskBytes,
  type ArtifactFolders,
  type HeldBytes,
} from "./inventory.ts";
import { PackedArtifactStore } from "./packed-artifacts.ts";
import { Partials, readChunksAt } from "./partial.ts";
import { repairFile } from "./repair.ts";
import { publishFolder, type NewFolder } from "./publish-folder.ts";
import { findCorruptChunks } from "./scrub.ts";

const FILE_MODE = 0o600;
const READ_BYTES = 1024 * 1024;
/** Errors list at most this many chunk indexes; the count they give is always complete. */
const NAMED_CHUNKS = 100;

export interface ArtifactStoreOptions {
  readonly dir: string;
  /** Scratch space on the same filesystem. The store owns and empties `artifacts/` in it. */
  readonly workDir: string;
  readonly log: Log;
  /** Hashes a stored file, to verify it against its manifest. */
  readonly readManifest: ReadManifest;
  /** The chunk store in `dir`. Default: a new one, which works on the caller's thread. */
  readonly packs?: PackStore;
  /**
   * Returns why bytes must stay although no artifact id refers to them any more, such as a snapshot
   * that depends on them. Throws while nothing may be removed at all.
   */
  readonly whyKept?: (digest: string) => Promise<string | undefined>;
}

type PackingArtifactStore = ArtifactStore & Required<Pick<ArtifactStore, "packed">>;

export async function openArtifactStore(
  options: ArtifactStoreOptions,
): Promise<PackingArtifactStore> {
  const folders: ArtifactFolders = {
    bytes: join(options.dir, "sha256"),
    staging: join(options.dir, "staging"),
    damaged: join(options.dir, "damaged"),
    chunks: join(options.dir, CHUNK_STORE_FOLDER),
    scratch: join(options.workDir, "artifacts"),
  };
  await prepareFolders(folders);
  const found = await readInventory(folders, await readdir(folders.bytes), options.log);
  const held = new Map(found.map((file) => [file.hex, file]));
  const partials = new Partials(join(options.dir, "partial"), options);
  await partials.prepare();
  const store = new FileArtifactStore(folders, held, partials, options);
  await store.settleNames();
  return store;
}

class FileArtifactStore implements ArtifactStore {
  readonly packed: PackedArtifactStore;
  readonly #folders: ArtifactFolders;
  readonly #held: Map<string, HeldBytes>;
  readonly #partials: Partials;
  readonly #log: Log;
  readonly #readManifest: ReadManifest;
  readonly #whyKept: NonNullable<ArtifactStoreOptions["whyKept"]>;
  readonly #corruption: CorruptionTracker;
  /** Maps an artifact id to the hex digest of its bytes. */
  readonly #names = new Map<string, string>();
  /** Bytes that failed `verify`: the next publish of the same digest replaces them. */
  readonly #suspect = new Set<string>();
  readonly #lock = new KeyedLock();
  /** The manifest that was read last, because a packed image is read in many small steps. */
  #recent: { hex: string; manifest: WeakRef<ChunkManifest> } | undefined;
  #counter = 0;

  constructor(
    folders: ArtifactFolders,
    held: Map<string, HeldBytes>,
    partials: Partials,
    options: Pick<ArtifactStoreOptions, "log" | "readManifest" | "whyKept" | "packs">,
  ) {
    this.#folders = folders;
    this.#held = held;
    this.#partials = partials;
    this.#log = options.log;
    this.#readManifest = options.readManifest;
    this.#corruption = new CorruptionTracker(options);
    this.#whyKept = options.whyKept ?? (() => Promise.resolve(undefined));
    const { packs = new PackStore({ dir: folders.chunks, log: options.log }) } = options;
    this.packed = new PackedArtifactStore(packs, {
      folder: (digest) => this.#path(parseDigestHex(digest)),
      stagingPath: () => this.#stagingPath(),
      manifest: (digest) => this.manifest(digest),
      listPacked: () =>
        [...this.#held.values()].flatMap(({ hex, isPacked }) => (isPacked ? `sha256:${hex}` : [])),
      listMaybePacked: () =>
        [...this.#held.values()].flatMap(({ hex, mayBePacked }) =>
          mayBePacked ? `sha256:${hex}` : [],
        ),
      isPacked: (digest) => this.#isPacked(digest),
      convert: (digest, isPacked, change) => this.#convert(digest, isPacked, change),
      publish: (manifest, sidecar, packages) => this.#publishPacked(manifest, sidecar, packages),
    });
    this.packed.addRoots(() => partials.listRoots());
  }

  /** A crash between two renames can leave one id at two digests: the newer record wins. */
  async settleNames(): Promise<void> {
    const newestFirst = [...this.#held.values()]
      .flatMap(({ hex, sidecars }) =>
        [...sidecars.values()].map(({ artifact }) => ({ hex, artifact })),
      )
      .sort((a, b) => (a.artifact.updated_at < b.artifact.updated_at ? 1 : -1));
    const settled = new Set<string>();
    for (const { hex, artifact } of newestFirst) {
      const { artifact_id: id } = artifact;
      if (settled.has(id)) await this.#dropName(id, hex);
      else this.#names.set(id, hex);
      settled.add(id);
    }
    this.#corruption.logChanges(this.#held.values());
  }

  unusable(): readonly { digest: string; reason: string }[] {
    return this.#corruption.list(this.#held.values());
  }

  async recheck(): Promise<void> {
    const isKnown = (name: string) => {
      const held = this.#held.get(name);
      return held !== undefined && held.unusableReason === undefined;
    };
    const names = await readdir(this.#folders.bytes);
    const unknown = names.filter((name) => !isKnown(name));
    if (unknown.length === 0) return;
    for (const { hex, unusableReason } of [...this.#held.values()]) {
      if (unusableReason === undefined) continue;
      await this.#corruption.remakeManifest(this.#path(hex), hex, this.#stagingPath());
    }
    await this.#withLock(async () => {
      const still = unknown.filter((name) => !isKnown(name));
      for (const file of await readInventory(this.#folders, still, this.#log)) {
        this.#held.set(file.hex, file);
      }
      await this.settleNames();
    });
  }

  scratchPath(name: string): string {
    assertSafe(name, "scratch name");
    return join(this.#folders.scratch, name);
  }

  async publish(
    scratchPath: string,
    manifest: ChunkManifest,
    sidecar: ArtifactSidecar,
    packages?: Uint8Array,
  ): Promise<StoredArtifact> {
    const hex = parseDigestHex(sidecar.artifact.digest);
    assertSafe(sidecar.artifact.artifact_id, "artifact id");
    await assertMatching(manifest, sidecar, (await stat(scratchPath)).size);
    // Before taking the lock, because flushing gigabytes takes long.
    await syncFile(scratchPath, FILE_MODE);
    return this.#withLock(async () => {
      const text = sidecarCodec.encode(sidecar);
      const name = `${sidecar.artifact.artifact_id}.json`;
      const files = { [name]: text, [PACKAGES]: packages };
      if (this.#held.has(hex)) await this.#adopt(hex, manifest, scratchPath);
      else {
        // An interrupted removal may have left the manifest, which would hide the file.
        await this.packed.release(sidecar.artifact.digest);
        await this.#publishFolder(hex, { path: scratchPath, manifest }, sidecar, files);
      }
      if (packages !== undefined) await this.#keepPackages(hex, packages);
      return this.#name(hex, sidecar, text);
    });
  }

  async #publishPacked(manifest: ChunkManifest, sidecar: ArtifactSidecar, packages?: Uint8Array) {
    const { artifact_id: id, digest } = sidecar.artifact;
    const hex = parseDigestHex(digest);
    assertSafe(id, "artifact id");
    await assertMatching(manifest, sidecar, manifest.sizeBytes);
    return this.#withLock(async () => {
      const text = sidecarCodec.encode(sidecar);
      const held = this.#held.get(hex);
      const isIntact = !this.#suspect.has(hex) && this.findDigest(digest) !== undefined;
      if (!isIntact) await this.packed.hold(digest, manifest);
      if (held === undefined) {
        const files = { [`${id}.json`]: text, [PACKAGES]: packages };
        await this.#publishFolder(hex, undefined, sidecar, files).catch(async (error: unknown) => {
          if (!this.#held.has(hex)) await this.packed.release(digest).catch(() => undefined);
          throw error;
        });
      } else if (!isIntact) {
        await makeFolders(this.#path(hex), 0o700);
        for (const name of [ROOTFS, CHUNKS]) {
          await rm(this.#path(hex, name), { recursive: true, force: true });
        }
        const { sizeBytes } = manifest;
        this.#held.set(hex, { hex, sizeBytes, sidecars: held.sidecars, isPacked: true });
        this.#suspect.delete(hex);
        this.#log.info("an artifact's damaged bytes were replaced", { digest });
      }
      if (packages !== undefined) await this.#keepPackages(hex, packages);
      return this.#name(hex, sidecar, text);
    });
  }

  #isPacked(digest: string): boolean | undefined {
    const held = this.#held.get(parseDigestHex(digest));
    return held && held.unusableReason === undefined ? held.isPacked === true : undefined;
  }

  #convert(digest: string, isPacked: boolean, change: () => Promise<void>): Promise<void> {
    return this.#withLock(async () => {
      if (this.#isPacked(digest) !== isPacked) return;
      try {
        await change();
      } finally {
        const [now] = await readInventory(this.#folders, [parseDigestHex(digest)], this.#log);
        if (now !== undefined) this.#held.set(now.hex, now);
      }
    });
  }

  async packages(digest: string): Promise<Uint8Array | undefined> {
    try {
      return await readFile(this.#path(parseDigestHex(digest), PACKAGES));
    } catch (error) {
      if (isNoFile(error)) return undefined;
      throw error;
    }
  }

  keepPackages(digest: string, packages: Uint8Array): Promise<void> {
    return this.#withLock(() => this.#keepPackages(parseDigestHex(digest), packages));
  }

  async #keepPackages(hex: string, packages: Uint8Array): Promise<void> {
    if (!this.#held.has(hex) || (await this.packages(`sha256:${hex}`)) !== undefined) return;
    const scratch = this.#stagingPath();
    await replaceFile(this.#path(hex, PACKAGES), packages, {
      scratch,
      mode: FILE_MODE,
      flush: "file-and-folder",
    });
  }

  addSidecar(digest: string, sidecar: ArtifactSidecar): Promise<StoredArtifact> {
    const hex = parseDigestHex(digest);
    assertSafe(sidecar.artifact.artifact_id, "artifact id");
    return this.#withLock(async () => {
      const bytes = this.findDigest(digest);
      if (bytes === undefined) throw missing(digest);
      const { digest: stated, ext4_size_bytes } = sidecar.artifact;
      if (stated !== digest || ext4_size_bytes !== bytes.sizeBytes) {
        throw new AppError("artifact_corrupt", `the sidecar does not describe ${digest}`);
      }
      return this.#name(hex, sidecar, sidecarCodec.encode(sidecar));
    });
  }

  find(artifactId: string): StoredArtifact | undefined {
    const hex = this.#names.get(artifactId);
    if (hex === undefined) return undefined;
    const digest = `sha256:${hex}`;
    const bytes = this.findDigest(digest);
    return bytes === undefined ? undefined : { artifactId, digest, ...bytes };
  }

  diskBytes(digest: string): number | undefined {
    const held = this.#held.get(DIGEST.exec(digest)?.[1] ?? "");
    return held?.isPacked === true ? this.packed.ownBytes(digest) : held?.diskBytes;
  }

  findDigest(digest: string): ReturnType<ArtifactStore["findDigest"]> {
    const hex = DIGEST.exec(digest)?.[1];
    const held = hex === undefined ? undefined : this.#held.get(hex);
    if (hex === undefined || held === undefined) return undefined;
    const path = this.#path(hex, ROOTFS);
    if (held.isPacked === true) {
      const isHeld = statSync(this.#manifestPath(hex), { throwIfNoEntry: false })?.isFile();
      return isHeld === true ? { path, sizeBytes: held.sizeBytes, isPacked: true } : undefined;
    }
    const file = statSync(path, { throwIfNoEntry: false });
    const isThere = file?.isFile() === true && file.size === held.sizeBytes;
    return isThere ? { path, sizeBytes: held.sizeBytes } : undefined;
  }

  async manifest(digest: string): Promise<ChunkManifest> {
    const hex = parseDigestHex(digest);
    if (!this.#held.has(hex)) throw missing(digest);
    let bytes: Buffer;
    try {
      bytes = await readFile(this.#manifestPath(hex));
    } catch (cause) {
      throw missing(digest, cause);
    }
    if ((await digestHex(bytes)) !== hex) {
      this.#suspect.add(hex);
      throw new AppError("artifact_corrupt", `the chunk manifest of ${digest} is damaged`);
    }
    return decodeChunkManifest(bytes);
  }

  /**
   * Reads bytes `start` to `end`, both included. The file is open from here on, so that it may be
   * removed meanwhile: the caller must read the result to its end, or return its iterator.
   */
  async read(
    artifactId: string,
    range?: { start: number; end: number },
  ): Promise<AsyncIterable<Uint8Array>> {
    const found = this.find(artifactId);
    if (found === undefined) throw missing(artifactId);
    if (found.isPacked === true) {
      const { start = 0, end = found.sizeBytes - 1 } = range ?? {};
      return streamRange(await this.packed.open(found.digest), start, end + 1);
    }
    try {
      const file = await open(found.path, "r");
      return file.createReadStream({ ...range, highWaterMark: READ_BYTES });
    } catch (cause) {
      throw missing(artifactId, cause);
    }
  }

  isSuspect(digest: string): boolean {
    return this.#suspect.has(parseDigestHex(digest));
  }

  async readChunks(digest: string, indexes: readonly number[]): Promise<readonly Uint8Array[]> {
    const found = this.findDigest(digest);
    if (found === undefined) throw missing(digest);
    const { path, sizeBytes, isPacked } = found;
    try {
      if (isPacked === true) {
        return await this.packed.readChunks(await this.#recentManifest(digest), indexes);
      }
      const file = await open(path, "r");
      try {
        const manifest = { sizeBytes, chunkSizeBytes: CHUNK_SIZE_BYTES };
        return await readChunksAt(file, manifest, indexes);
      } finally {
        await file.close();
      }
    } catch (cause) {
      throw missing(digest, cause);
    }
  }

  async #recentManifest(digest: string): Promise<ChunkManifest> {
    const hex = parseDigestHex(digest);
    const known = this.#recent?.hex === hex ? this.#recent.manifest.deref() : undefined;
    const manifest = known ?? (await this.manifest(digest));
    this.#recent = { hex, manifest: new WeakRef(manifest) };
    return manifest;
  }

  openPartial(artifact: ArtifactRecord, manifest: ChunkManifest): Promise<PartialArtifact> {
    assertSafe(artifact.artifact_id, "artifact id");
    // A damaged copy is repaired in its own form, because its other chunks are intact.
    if (this.#isPacked(artifact.digest) ?? this.packed.isWanted(artifact)) {
      return this.#partials.openPacked(parseDigestHex(artifact.digest), manifest, {
        store: this.packed.packs,
        publish: () => this.packed.publish(manifest, { artifact }),
      });
    }
    return this.#partials.open(parseDigestHex(artifact.digest), manifest, (path) =>
      this.publish(path, manifest, { artifact }),
    );
  }

  partialManifest(digest: string): Promise<ChunkManifest | undefined> {
    return this.#partials.manifest(parseDigestHex(digest));
  }

  isPartialOpen(digest: string): boolean {
    const hex = DIGEST.exec(digest)?.[1];
    return hex !== undefined && this.#partials.isOpen(hex);
  }

  async verify(digest: string, options: VerifyOptions = {}): Promise<void> {
    const hex = parseDigestHex(digest);
    const bytes = this.findDigest(digest);
    if (bytes === undefined) throw missing(digest);
    const manifest = await this.manifest(digest);
    const corrupt = await (bytes.isPacked === true
      ? this.packed.findCorruptChunks(manifest, options)
      : findCorruptChunks(bytes.path, manifest, this.#readManifest, options));
    if (corrupt.length === 0) {
      this.#suspect.delete(hex);
      return;
    }
    this.#suspect.add(hex);
    const chunks = corrupt.slice(0, NAMED_CHUNKS);
    throw new AppError(
      "artifact_corrupt",
      `${corrupt.length} chunks of ${digest} are damaged: ${chunks.slice(0, 10).join(", ")}`,
      { meta: { digest, chunks, corrupt_chunks: corrupt.length } },
    );
  }

  async remove(artifactId: string): Promise<void> {
    await this.#withLock(async () => {
      const hex = this.#names.get(artifactId);
      await this.#dropPreviousNames(artifactId);
      if (hex === undefined) return;
      if (await this.#dropName(artifactId, hex)) this.#names.delete(artifactId);
    });
  }

  inventory(): readonly ArtifactSidecar[] {
    return [...this.#held.values()].flatMap(({ sidecars }) => [...sidecars.values()]);
  }

  #path(hex: string, ...names: string[]): string {
    return join(this.#folders.bytes, hex, ...names);
  }

  #manifestPath(hex: string): string {
    return this.#held.get(hex)?.isPacked === true
      ? heldManifestPath(this.#folders.chunks, `sha256:${hex}`)
      : this.#path(hex, CHUNKS);
  }

  #stagingPath(): string {
    return join(this.#folders.staging, String(++this.#counter));
  }

  /** Serializes changes of the folders. */
  #withLock<T>(work: () => Promise<T>): Promise<T> {
    return this.#lock.run("folders", work);
  }

  /** Publishes the bytes of a new digest, complete, by one rename. */
  async #publishFolder(
    hex: string,
    rootfs: NewFolder["rootfs"],
    sidecar: ArtifactSidecar,
    files: Readonly<Record<string, Uint8Array | string | undefined>>,
  ): Promise<void> {
    const { artifact_id: id, ext4_size_bytes: sizeBytes } = sidecar.artifact;
    const dir = this.#path(hex);
    await publishFolder(dir, { staging: this.#stagingPath(), rootfs, files, mode: FILE_MODE });
    const sidecars = new Map([[id, sidecar]]);
    try {
      await syncFolder(this.#folders.bytes);
      const form =
        rootfs === undefined ? { isPacked: true } : { diskBytes: await measureDiskBytes(dir) };
      this.#held.set(hex, { hex, sizeBytes, sidecars, ...form });
    } catch (error) {
      // An untracked folder would block the next attempt.
      this.#held.set(hex, { hex, sizeBytes: -1, sidecars, unusableReason: errorText(error) });
      throw error;
    }
  }

  /**
   * Handles bytes that are already held: drops the new copy, or replaces a damaged copy with it.
   */
  async #adopt(hex: string, manifest: ChunkManifest, scratchPath: string): Promise<void> {
    const { sizeBytes } = manifest;
    if (!this.#suspect.has(hex) && this.findDigest(`sha256:${hex}`)?.sizeBytes === sizeBytes) {
      await rm(scratchPath);
      return;
    }
    // An operator may have removed the folder, or replaced its files with folders.
    await makeFolders(this.#path(hex), 0o700);
    for (const name of [CHUNKS, ROOTFS]) await dropFolder(this.#path(hex, name));
    await writeManifestFile(this.#path(hex, CHUNKS), manifest, this.#stagingPath());
    await repairFile(this.#path(hex, ROOTFS), scratchPath, manifest, this.#readManifest);
    for (const folder of [this.#path(hex), this.#folders.bytes]) await syncFolder(folder);
    this.#suspect.delete(hex);
    const sidecars = this.#held.get(hex)?.sidecars ?? new Map<string, ArtifactSidecar>();
    this.#held.set(hex, {
      hex,
      sizeBytes,
      diskBytes: await measureDiskBytes(this.#path(hex)),
      sidecars,
    });
    await this.packed.release(`sha256:${hex}`);
    this.#log.info("an artifact's damaged bytes were replaced", { digest: `sha256:${hex}` });
  }

  async #name(hex: string, sidecar: ArtifactSidecar, text: string): Promise<StoredArtifact> {
    const { artifact_id: artifactId, ext4_size_bytes: sizeBytes } = sidecar.artifact;
    const held = this.#held.get(hex);
    if (held === undefined) throw missing(`sha256:${hex}`);
    if (held.sidecars.get(artifactId) !== sidecar) {
      const path = this.#path(hex, `${artifactId}.json`);
      await replaceFile(path, text, {
        scratch: this.#stagingPath(),
        mode: FILE_MODE,
        flush: "file-and-folder",
      });
      await rm(`${path}.bad`, { force: true });
      held.sidecars.set(artifactId, sidecar);
    }
    this.#names.set(artifactId, hex);
    await this.#dropPreviousNames(artifactId);
    const path = this.#path(hex, ROOTFS);
    const form = held.isPacked === true && { isPacked: true };
    return { artifactId, digest: `sha256:${hex}`, path, sizeBytes, ...form };
  }

  /**
   * Removes an id from its earlier bytes, including bytes that were still needed or could not be
   * removed before.
   */
  async #dropPreviousNames(artifactId: string): Promise<void> {
    const present = this.#names.get(artifactId);
    for (const { hex, sidecars } of this.#held.values()) {
      if (hex !== present && sidecars.has(artifactId)) await this.#dropName(artifactId, hex);
    }
  }

  /**
   * Removes an id from a digest, and the bytes with the last id. What is gone already is no error:
   * an earlier attempt may have failed half way, or an operator has deleted it.
   * @returns false when the bytes are still needed: then both the id and the bytes stay
   */
  async #dropName(artifactId: string, hex: string): Promise<boolean> {
    const held = this.#held.get(hex);
    if (held === undefined) return true;
    const others = [...held.sidecars.keys()].filter((id) => id !== artifactId);
    if (others.length > 0) {
      await rm(this.#path(hex, `${artifactId}.json`), { force: true });
      if (!(await isLost(this.#path(hex)))) await syncFolder(this.#path(hex));
      held.sidecars.delete(artifactId);
      return true;
    }
    const reason = await this.#whyKept(`sha256:${hex}`);
    if (reason !== undefined) {
      this.#log.debug("an artifact's bytes are kept", { digest: `sha256:${hex}`, reason });
      return false;
    }
    const staging = `${this.#stagingPath()}${REMOVED}${hex}`;
    if (!(await isLost(this.#path(hex)))) await rename(this.#path(hex), staging);
    await syncFolder(this.#folders.bytes);
    this.#held.delete(hex);
    this.#suspect.delete(hex);
    await this.packed.release(`sha256:${hex}`);
    await rm(staging, { recursive: true, force: true });
    return true;
  }
}

/** @returns the encoded manifest @throws AppError artifact_corrupt */
async function assertMatching(
  manifest: ChunkManifest,
  { artifact }: ArtifactSidecar,
  size: number,
) {
  const stated = artifact.ext4_size_bytes;
  if (
    size !== manifest.sizeBytes ||
    size !== stated ||
    manifest.hashes.length !== chunkCount(manifest) * 32 ||
    (await digestHex(viewEncodedManifest(manifest))) !== parseDigestHex(artifact.digest)
  ) {
    throw new AppError(
      "artifact_corrupt",
      `artifact ${artifact.artifact_id} does not match its manifest or digest`,
      { meta: { size_bytes: size, manifest_size_bytes: manifest.sizeBytes, stated } },
    );
  }
}

function assertSafe(name: string, what: string): void {
  if (isSafeId(name)) return;
  throw new AppError("invalid_request", `${what} ${JSON.stringify(name)} is not valid`);
}

const missing = (subject: string, cause?: unknown): AppError =>
  new AppError("artifact_source_missing", `the file of ${subject} is missing`, { cause });
