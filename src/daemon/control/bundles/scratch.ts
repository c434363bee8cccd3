/**
 * Sparse scratch files of a bundle that is being read. They are removed unless somebody takes them.
 */
import { open, rm, type FileHandle } from "node:fs/promises";
import type { ArtifactStore, BundleFile, ChunkManifest } from "../../../domain/index.ts";
import type { FileSink } from "./read.ts";

export interface StagedFile {
  readonly name: string;
  readonly path: string;
  readonly manifest: ChunkManifest;
}

const MODE = 0o640;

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
    const handle = await open(path, "wx", MODE);
    this.#files.push({ name, path, manifest, handle });
    await handle.truncate(manifest.sizeBytes);
    return {
      async write(position, bytes) {
        for (let at = 0; at < bytes.length;) {
          const left = bytes.length - at;
          at += (await handle.write(bytes, at, left, position + at)).bytesWritten;
        }
        onBytes(bytes.length);
      },
    };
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
