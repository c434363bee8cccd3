/**
 * Stores a backup's files while it is read: root filesystems in packs if the driver reads those,
 * and other files in the scratch folder. A file gets the chunks that it shares with earlier files
 * only when it is needed, so reading takes the space of each chunk once.
 */
import { hash } from "node:crypto";
import { open } from "node:fs/promises";
import {
  AppError,
  CHUNK_SIZE_BYTES,
  ROOTFS_FILE,
  chunkHash,
  chunkLength,
  listDataChunks,
  slices,
  type BundleFile,
  type ChunkManifest,
  type Folders,
} from "../../../domain/index.ts";
import {
  expandManifest,
  joinPages,
  splitPages,
  type Pages,
} from "../../../formats/packs/compact-manifest.ts";
import { SEGMENT_CHUNKS, sha256, toSegment } from "../bundles/format.ts";
import { IncomingPacks } from "../bundles/incoming-packs.ts";
import { NOWHERE, type FileSink } from "../bundles/read.ts";
import { createFileSink, openScratchFile } from "../bundles/scratch.ts";
import type { NodeDeps } from "../deps/node-deps.ts";
import type { DiskMeter } from "../disk/meter.ts";
import type { Space } from "../disk/space.ts";
import type { ChunkOrigins } from "./chunk-origins.ts";
import { linkStored, type StoredCopyDeps } from "./stored-copies.ts";

export interface StagingDeps extends StoredCopyDeps, NodeDeps<"store" | "random"> {
  readonly space: Pick<Space, "reserve">;
  readonly folders: Pick<Folders, "link" | "remove">;
}

export interface Staged {
  readonly file: BundleFile;
  readonly pages: Pages;
  /** The path of a scratch file, or the packs. */
  readonly place: string | IncomingPacks;
}

/** A chunk's index in the file that lacks it, and in the file that has it. */
interface Copy {
  readonly to: number;
  readonly from: number;
}

export const getManifest = ({ file, pages }: Staged): ChunkManifest =>
  expandManifest(joinPages(file.size_bytes, pages));

/** @param manifest describes the file that lacks the chunks @throws AppError artifact_corrupt */
async function readCopies({ place }: Staged, manifest: ChunkManifest, copies: readonly Copy[]) {
  const indexes = copies.map(({ to }) => to);
  if (typeof place !== "string") return place.packed.readChunks(manifest, indexes);
  const handle = await open(place, "r");
  const read = async ({ to, from }: Copy) => {
    const bytes = Buffer.alloc(chunkLength(manifest, to));
    await handle.read(bytes, 0, bytes.length, from * CHUNK_SIZE_BYTES);
    if (sha256(bytes).equals(chunkHash(manifest, to))) return bytes;
    throw new AppError("artifact_corrupt", `chunk ${from} of ${place} is damaged`);
  };
  return Promise.all(copies.map(read)).finally(() => handle.close());
}

export class StagedFiles {
  readonly #deps: StagingDeps;
  readonly #packs: IncomingPacks | undefined;
  /** In the backup's order, by which `ChunkOrigins` numbers them. */
  readonly #files: Staged[] = [];
  readonly #completions = new Map<Staged, Promise<void>>();
  /** Pages of hashes by their own hash, because the manifests of a base's images are mostly equal. */
  readonly #pages = new Map<string, Uint8Array>();
  /** Only one file is open at a time, because a backup may have thousands. */
  #open: { sync(): Promise<void>; close(): Promise<void> } | undefined;
  /** The most that the completion of all scratch files takes. */
  #lackingBytes = 0;

  constructor(deps: StagingDeps) {
    this.#deps = deps;
    this.#packs = IncomingPacks.open(deps);
  }

  /** @param indexes the chunks that the sink will get @throws AppError as `Space.reserve` */
  async begin(file: BundleFile, manifest: ChunkManifest, indexes: readonly number[]) {
    const { store, random } = this.#deps;
    await this.finish();
    const isImage = file.name === ROOTFS_FILE;
    const path = store.scratchPath(`import-${random.uuid()}.${file.name}`);
    const pages = splitPages(manifest.hashes).map((page) => page && this.#sharePage(page));
    const staged: Staged = { file, pages, place: isImage ? (this.#packs ?? path) : path };
    this.#files.push(staged);
    const isHeld = isImage
      ? staged.place === path && (await this.#linkHeld(file.digest, path))
      : await linkStored(this.#deps, file.digest, path);
    const lacking = isHeld ? 0 : file.stored_bytes - toSegment(manifest, indexes).sizeBytes;
    if (lacking === 0) this.#completions.set(staged, Promise.resolve());
    if (staged.place === path) this.#lackingBytes += lacking;
    return { staged, sink: isHeld ? NOWHERE : await this.#openSink(staged, manifest, indexes) };
  }

  /** Reports whether one more image leaves the disk below its warning threshold. */
  async hasRoomFor(
    file: BundleFile,
    indexes: readonly number[],
    meter: DiskMeter,
  ): Promise<boolean> {
    await this.finish();
    const { mode, free_bytes, total_bytes } = await meter.measure();
    const bytes = this.#packs ? indexes.length * CHUNK_SIZE_BYTES : file.stored_bytes;
    const used = total_bytes - free_bytes + this.#lackingBytes + bytes;
    return mode === "unknown" || used < (total_bytes * meter.thresholds.warn) / 100;
  }

  #sharePage(page: Uint8Array): Uint8Array {
    const key = hash("sha256", page, "base64");
    const shared = this.#pages.get(key) ?? new Uint8Array(page);
    this.#pages.set(key, shared);
    return shared;
  }

  /** Spares a merge the second copy of an intact whole file. @returns whether the link was made */
  async #linkHeld(digest: string, path: string): Promise<boolean> {
    const { store, folders } = this.#deps;
    const held = store.findDigest(digest);
    if (held === undefined || held.isPacked === true) return false;
    try {
      await store.verify(digest);
      await folders.link(held.path, path);
      return true;
    } catch {
      // The backup has the bytes of a file that is damaged or was just removed.
      return false;
    }
  }

  async #openSink(
    { place }: Staged,
    manifest: ChunkManifest,
    indexes: readonly number[],
  ): Promise<FileSink> {
    if (typeof place !== "string") return place.begin(manifest, indexes);
    const { sizeBytes } = toSegment(manifest, indexes);
    const reservation = await this.#deps.space.reserve(sizeBytes, "import");
    const handle = await openScratchFile(place).catch((error: unknown) => {
      reservation.release();
      throw error;
    });
    this.#open = {
      sync: () => handle.sync(),
      close: () => handle.close().finally(() => reservation.release()),
    };
    return createFileSink(handle, manifest, (bytes) => reservation.wrote(bytes));
  }

  /** Flushes and closes the most recently opened file. */
  async finish(): Promise<void> {
    const file = this.#open;
    this.#open = undefined;
    try {
      await file?.sync();
    } finally {
      await file?.close();
    }
    await this.#packs?.finish();
  }

  /**
   * Copies into the file the chunks that came with other files. Further calls give the same result.
   * @throws AppError disk_space_low, storage_not_writable, artifact_corrupt
   */
  complete(staged: Staged, origins: ChunkOrigins): Promise<void> {
    const completion = this.#completions.get(staged) ?? this.#complete(staged, origins);
    this.#completions.set(staged, completion);
    return completion;
  }

  async #complete(staged: Staged, origins: ChunkOrigins): Promise<void> {
    const manifest = getManifest(staged);
    const bySource = new Map<Staged, Copy[]>();
    for (const to of listDataChunks(manifest)) {
      const { file, index: from } = origins.find(manifest, to);
      const source = this.#files[file];
      if (source === undefined) throw new AppError("internal", `chunk ${to} has no origin`);
      if (source.place === staged.place && (from === to || staged.place === this.#packs)) continue;
      const copies = bySource.get(source) ?? [];
      bySource.set(source, copies);
      copies.push({ to, from });
    }
    if (bySource.size === 0) return;
    const indexes = [...bySource.values()].flat().map(({ to }) => to);
    try {
      const sink = await this.#openSink(staged, manifest, indexes);
      for (const [source, copies] of bySource) {
        for (const some of slices(copies, SEGMENT_CHUNKS)) {
          for (const [n, bytes] of (await readCopies(source, manifest, some)).entries()) {
            await sink.write((some[n]?.to ?? 0) * CHUNK_SIZE_BYTES, bytes);
          }
        }
      }
    } finally {
      await this.finish();
    }
  }

  /** Removes the files that were not put in place. */
  async drop(): Promise<void> {
    this.#packs?.close();
    await this.#open?.close().catch(() => undefined);
    for (const { place } of this.#files) {
      if (typeof place === "string") await this.#deps.folders.remove(place);
    }
  }
}
