/**
 * The files of the checkpoints that this node holds for one subject. A file is named after its
 * content and never changed, so checkpoints share what they have in common, and a new one cannot
 * damage the one that the record names. Such a file may be the only copy, so only a verified file
 * ever replaces it.
 */
import { hash } from "node:crypto";
import { join } from "node:path";
import {
  CHUNK_SIZE_BYTES,
  allEnded,
  type TransferFile,
  type SandboxFile,
} from "../../../../domain/index.ts";
import { Offer } from "../../transfer/offer.ts";
import type { Transfer } from "../../transfer/transfer-rpc.ts";
import { listOwnReplicas } from "../moves/move-subject.ts";
import type { DurabilityDeps } from "./deps.ts";
import type { SavedCheckpoint } from "./holder.ts";

/** A checkpoint whose files are all flushed. */
export interface HeldCopy {
  readonly saved: SavedCheckpoint;
  /** The size of the chunks by which each digest was computed, if not the usual one. */
  readonly chunk_bytes: Readonly<Record<string, number>>;
}

/** The prefix keeps the names of volumes apart from those of the driver's files. */
const listFiles = ({ checkpoint }: SavedCheckpoint): TransferFile[] => [
  ...checkpoint.files,
  ...checkpoint.volumes.map(toVolumeFile),
];

const toVolumeFile = (volume: TransferFile): TransferFile => ({
  ...volume,
  name: `volume ${volume.name}`,
});

/** Equal files with different names stay apart: after a takeover a guest writes to them. */
const toFileName = ({ name, digest }: TransferFile): string => hash("sha256", name + digest);

type CopyFileDeps = Pick<
  DurabilityDeps,
  "closing" | "content" | "copiesDir" | "files" | "folders" | "receiver" | "replicas"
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
      images: checkpoint.volumes.map((volume) => ({
        name: volume.name,
        path: this.#path(toVolumeFile(volume)),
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
    const { files, receiver } = this.#deps;
    // `keepOnly` removes what a failure leaves.
    const wanted = listFiles(saved).map((file) => ({ ...file, path: `${this.#path(file)}.part` }));
    await allEnded(wanted.map(({ path }) => files.remove(path)));
    const known = {
      earlier: earlier.flatMap((copy) => this.list(copy)),
      replicas: listOwnReplicas(this.#deps, saved.subject),
    };
    const received = await receiver.receive(wanted, { ...transfer, ...known });
    const chunk_bytes: Record<string, number> = {};
    await allEnded(
      received.map(async (file) => {
        const { path: scratch, digest, chunkBytes = CHUNK_SIZE_BYTES } = file;
        if (chunkBytes !== CHUNK_SIZE_BYTES) chunk_bytes[digest] = chunkBytes;
        if (scratch !== this.#path(file)) await files.replace(scratch, this.#path(file));
      }),
    );
    return { saved, chunk_bytes };
  }

  list = ({ saved, chunk_bytes }: HeldCopy) =>
    listFiles(saved).map((file) => ({
      ...file,
      path: this.#path(file),
      chunkBytes: chunk_bytes[file.digest] ?? CHUNK_SIZE_BYTES,
    }));

  /** Serves the files. @throws AppError artifact_corrupt, artifact_source_missing */
  async open(copy: HeldCopy): Promise<Offer> {
    const offer = new Offer(this.#deps);
    await offer.add(
      this.list(copy).map(({ series: _series, ...file }) => file),
      this.#deps.closing,
    );
    return offer;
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

  #path = (file: TransferFile): string => join(this.#dir, toFileName(file));
}
