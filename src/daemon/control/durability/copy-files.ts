/**
 * The files of the checkpoints that this node holds for one subject. A file is named after its
 * content and never changed, so checkpoints share what they have in common, and a new one cannot
 * damage the one that the record names.
 */
import { hash } from "node:crypto";
import { join } from "node:path";
import {
  AppError,
  CHUNK_SIZE_BYTES,
  type CheckpointFile,
  type SandboxFile,
} from "../../../domain/index.ts";
import { CheckpointOffer } from "../migration/checkpoint-offer.ts";
import {
  allEnded,
  fetchFile,
  type ChunkSource,
  type FetchedFile,
} from "../migration/fetch-file.ts";
import type { DurabilityDeps } from "./deps.ts";
import type { SavedCheckpoint, Transfer } from "./holder.ts";
import { toLocalSource } from "./holders.ts";

/** A checkpoint whose files are all flushed. */
export interface HeldCopy {
  readonly saved: SavedCheckpoint;
  /** The size of the chunks by which each digest was computed, if not the usual one. */
  readonly chunk_bytes: Readonly<Record<string, number>>;
}

/** The prefix keeps the names of volumes apart from those of the driver's files. */
const listFiles = ({ checkpoint }: SavedCheckpoint): CheckpointFile[] => [
  ...checkpoint.files,
  ...checkpoint.volumes.map(toVolumeFile),
];

const toVolumeFile = (volume: CheckpointFile): CheckpointFile => ({
  ...volume,
  name: `volume ${volume.name}`,
});

/** Equal files with different names stay apart: after a takeover a guest writes to them. */
const toFileName = ({ name, digest }: CheckpointFile): string => hash("sha256", name + digest);

export class CopyFiles {
  readonly #deps: DurabilityDeps;
  readonly #dir: string;

  constructor(deps: DurabilityDeps, recordId: string) {
    this.#deps = deps;
    this.#dir = join(deps.copiesDir, recordId);
  }

  /** Lists the driver's files and the images of the volumes, under their own names. */
  locate({ saved: { checkpoint } }: HeldCopy): Record<"files" | "images", SandboxFile[]> {
    return {
      files: checkpoint.files.map((file) => ({ name: file.name, path: this.#path(file) })),
      images: checkpoint.volumes.map((one) => ({
        name: one.name,
        path: this.#path(toVolumeFile(one)),
      })),
    };
  }

  /**
   * Fetches and flushes what the earlier checkpoints lack.
   * @param earlier newest first
   */
  async fetch(
    saved: SavedCheckpoint,
    earlier: readonly HeldCopy[],
    transfer: Transfer,
  ): Promise<HeldCopy> {
    const chunk_bytes: Record<string, number> = {};
    const fetchOne = async (file: CheckpointFile): Promise<void> => {
      if (file.is_base === true) return this.#fetchBase(saved, file, earlier, transfer);
      const { chunkSizeBytes } = (await this.#fetchOwn(file, earlier, transfer)).manifest;
      if (chunkSizeBytes !== CHUNK_SIZE_BYTES) chunk_bytes[file.digest] = chunkSizeBytes;
    };
    await allEnded(listFiles(saved).map(fetchOne));
    return { saved, chunk_bytes };
  }

  /** Hashes the files, and serves them. @throws AppError artifact_corrupt */
  async open(copy: HeldCopy): Promise<ChunkSource> {
    const { files, closing } = this.#deps;
    const wanted = listFiles(copy.saved);
    const own = wanted.map((file) => ({
      name: file.name,
      path: this.#path(file),
      chunkBytes: copy.chunk_bytes[file.digest] ?? CHUNK_SIZE_BYTES,
      isBase: file.is_base === true,
    }));
    const offer = new CheckpointOffer({ files, compress: undefined });
    const found = await offer.replace(own, [], closing);
    const damaged = wanted.find(({ digest }, at) => found.files[at]?.digest !== digest);
    if (damaged === undefined) return toLocalSource(offer);
    throw new AppError(
      "artifact_corrupt",
      `the copy of ${damaged.name} in ${this.#dir} is damaged`,
    );
  }

  /** Removes the files that none of the checkpoints has. */
  async keepOnly(kept: readonly HeldCopy[]): Promise<void> {
    const { files, folders } = this.#deps;
    if (kept.length === 0) return files.remove(this.#dir);
    const used = new Set(kept.flatMap(({ saved }) => listFiles(saved).map(toFileName)));
    for (const name of await folders.names(this.#dir)) {
      if (!used.has(name)) await files.remove(join(this.#dir, name));
    }
  }

  #path = (file: CheckpointFile): string => join(this.#dir, toFileName(file));

  async #fetchOwn(
    file: CheckpointFile,
    earlier: readonly HeldCopy[],
    transfer: Transfer,
  ): Promise<FetchedFile> {
    const known = await this.#findEarlier(file, earlier, transfer.signal);
    if (known?.path === this.#path(file)) return known;
    return this.#write(file, known, transfer);
  }

  async #write(file: CheckpointFile, known: FetchedFile | undefined, transfer: Transfer) {
    const { files, space } = this.#deps;
    const { digest, size_bytes: sizeBytes } = file;
    const path = this.#path(file);
    await files.remove(path);
    const wanted = { digest, sizeBytes, path, isChanging: false, keepsEarlier: true };
    const fetched = await fetchFile({ files, space, ...transfer }, wanted, known);
    await files.flush(path);
    return fetched;
  }

  /** Finds the file itself, or else its latest version, and verifies it. */
  async #findEarlier(
    file: CheckpointFile,
    earlier: readonly HeldCopy[],
    signal: AbortSignal,
  ): Promise<FetchedFile | undefined> {
    const all = earlier.flatMap((copy) => listFiles(copy.saved).map((one) => ({ copy, one })));
    const series = all.filter(({ one }) => one.series !== undefined && one.series === file.series);
    const found =
      all.find(({ one }) => one.name === file.name && one.digest === file.digest) ??
      all.find(({ one }) => one.name === file.name) ??
      series.sort((a, b) => b.one.size_bytes - a.one.size_bytes)[0];
    if (found === undefined) return undefined;
    const path = this.#path(found.one);
    const chunkBytes = found.copy.chunk_bytes[found.one.digest] ?? CHUNK_SIZE_BYTES;
    const options = { chunkBytes, isConstant: false, signal };
    const read = await this.#deps.files.manifest(path, options).catch(() => undefined);
    return read?.digest === found.one.digest ? { ...read, path } : undefined;
  }

  async #fetchBase(
    { subject }: SavedCheckpoint,
    file: CheckpointFile,
    earlier: readonly HeldCopy[],
    transfer: Transfer,
  ): Promise<void> {
    const { bases, baseLock, replicas, files, driver } = this.#deps;
    const path = this.#path(file);
    const isHeld = ({ saved }: HeldCopy) =>
      saved.checkpoint.files.some((one) => this.#path(one) === path);
    if (earlier.some(isHeld)) return;
    const { template_id = "", snapshot_id = "" } = subject.sandbox?.info ?? {};
    const own = [snapshot_id, template_id].flatMap((id) => replicas.snapshot(id) ?? []);
    const find = async (): Promise<void> => {
      await files.remove(path);
      if (await bases.link(file.digest, path, own)) return files.flush(path);
      await this.#write(file, undefined, transfer);
      await bases.keep(file.digest, path);
    };
    await baseLock.run(file.digest, find, { signal: transfer.signal });
    // Shortens the resume after a takeover.
    await driver.moves?.prepareBase?.(path);
  }
}
