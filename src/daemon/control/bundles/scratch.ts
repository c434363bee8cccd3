/**
 * Sparse scratch files of a bundle that is being read. They are removed unless somebody takes them.
 */
import { constants, open, rm, type FileHandle } from "node:fs/promises";
import type { ArtifactStore, BundleFile, ChunkManifest } from "../../../domain/index.ts";
import { writeExactly } from "../../../system/durable.ts";
import type { FileSink } from "./read.ts";

export interface StagedFile {
  readonly name: string;
  readonly path: string;
  readonly manifest: ChunkManifest;
}

const MODE = 0o600;

/** Keeps the content of an existing file. */
export const openScratchFile = (path: string): Promise<FileHandle> =>
  open(path, constants.O_WRONLY | constants.O_CREAT, MODE);

/** Gives the file its final size. @param onBytes receives the number of written bytes */
export async function createFileSink(
  handle: FileHandle,
  { sizeBytes }: ChunkManifest,
  onBytes: (bytes: number) => void,
): Promise<FileSink> {
  await handle.truncate(sizeBytes);
  return {
    async write(position, bytes) {
      await writeExactly(handle, bytes, position);
      onBytes(bytes.length);
    },
  };
}

export class ScratchFiles {
  readonly #store: Pick<ArtifactStore, "scratchPath">;
  readonly #id: string;
  readonly #files: (StagedFile & { readonly handle: FileHandle })[] = [];

  /** @param id distinguishes imports that run at the same time */
  constructor(store: Pick<ArtifactStore, "scratchPath">, id: string) {
    this.#store = store;
    this.#id = id;
  }

  /** @param onBytes receives the number of written bytes */
  async begin(
    { name }: BundleFile,
    manifest: ChunkManifest,
    onBytes: (bytes: number) => void,
  ): Promise<FileSink> {
    const path = this.#store.scratchPath(`import-${this.#id}.${name}`);
    const handle = await openScratchFile(path);
    this.#files.push({ name, path, manifest, handle });
    return createFileSink(handle, manifest, onBytes);
  }

  /** Flushes and closes the written files, and returns them. */
  async finish(): Promise<readonly StagedFile[]> {
    for (const { handle } of this.#files) {
      await handle.sync();
      await handle.close();
    }
    return this.#files;
  }

  /** Removes files that were not taken. May be called twice. */
  async drop(): Promise<void> {
    await Promise.allSettled(this.#files.map(({ handle }) => handle.close()));
    for (const { path } of this.#files) await rm(path, { force: true });
  }
}
