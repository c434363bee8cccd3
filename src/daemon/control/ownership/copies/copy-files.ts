/**
 * The files of the checkpoints that this node holds for one subject. A file is named after its
 * content and never changed, so checkpoints share what they have in common, and a new one cannot
 * damage the one that the record names. Such a file may be the only copy, so only a verified file
 * ever replaces it.
 */
import { hash } from "node:crypto";
import { join } from "node:path";
import {
  AppError,
  CHUNK_SIZE_BYTES,
  type CheckpointFile,
  type SandboxFile,
} from "../../../../domain/index.ts";
import { CheckpointOffer } from "../../transfer/checkpoint-offer.ts";
import { allEnded, fetchFile, verifyFile, type FetchedFile } from "../../transfer/fetch-file.ts";
import type { DurabilityDeps } from "./deps.ts";
import type { SavedCheckpoint, Transfer } from "./holder.ts";
import type { ChunkSource } from "../../transfer/transfer-rpc.ts";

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

type CopyFileDeps = Pick<
  DurabilityDeps,
  "bases" | "closing" | "copiesDir" | "files" | "folders" | "log" | "replicas" | "space"
>;

export class CopyFiles {
  readonly #deps: CopyFileDeps;
  readonly #dir: string;

  constructor(deps: CopyFileDeps, recordId: string) {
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

  /** Hashes and serves the files. @throws AppError artifact_corrupt, artifact_source_missing */
  async open(copy: HeldCopy): Promise<ChunkSource> {
    const { files, closing } = this.#deps;
    const wanted = listFiles(copy.saved);
    const own = wanted.map((file) => ({
      name: file.name,
      path: this.#path(file),
      chunkBytes: copy.chunk_bytes[file.digest] ?? CHUNK_SIZE_BYTES,
      isBase: file.is_base === true,
    }));
    const offer = new CheckpointOffer(files);
    const found = await offer.replace(own, [], closing);
    const damaged = wanted.find(({ digest }, at) => found.files[at]?.digest !== digest);
    if (damaged === undefined) return offer;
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
  ): Promise<Pick<FetchedFile, "manifest">> {
    const known = await this.#findEarlier(file, earlier, transfer.signal);
    if (known?.path === this.#path(file)) return known;
    const { name, digest, size_bytes: sizeBytes } = file;
    const wanted = { name, digest, sizeBytes, isChanging: false, keepsEarlier: true };
    return this.#replace(file, (path) =>
      fetchFile({ ...this.#deps, ...transfer }, { ...wanted, path }, known),
    );
  }

  /** `keepOnly` removes what a failure leaves. @param write creates the file at a temporary path */
  async #replace<T>(file: CheckpointFile, write: (path: string) => Promise<T>): Promise<T> {
    const { files } = this.#deps;
    const scratch = `${this.#path(file)}.part`;
    await files.remove(scratch);
    const written = await write(scratch);
    await files.replace(scratch, this.#path(file));
    return written;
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
    const options = { chunkBytes, isConstant: file.is_base === true, signal };
    return verifyFile(this.#deps, { ...found.one, path }, options);
  }

  async #fetchBase(
    { subject }: SavedCheckpoint,
    file: CheckpointFile,
    earlier: readonly HeldCopy[],
    transfer: Transfer,
  ): Promise<void> {
    const { bases, replicas } = this.#deps;
    const known = await this.#findEarlier(file, earlier, transfer.signal);
    if (known?.path === this.#path(file)) return;
    const { template_id = "", snapshot_id = "" } = subject.sandbox?.info ?? {};
    const own = [snapshot_id, template_id].flatMap((id) => replicas.snapshot(id) ?? []);
    await this.#replace(file, (path) =>
      bases.provide({ ...this.#deps, ...transfer }, file, path, own),
    );
  }
}
