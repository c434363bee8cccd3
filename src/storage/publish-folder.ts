/** Publishes the folder of a new digest atomically. */
import { mkdir, rename, rm } from "node:fs/promises";
import { join } from "node:path";
import type { ChunkManifest } from "../domain/index.ts";
import { syncFolder, writeFileSynced } from "../system/durable.ts";
import { writeManifestFile } from "./chunks/manifest-file.ts";
import { CHUNKS, ROOTFS } from "./inventory.ts";

export interface NewFolder {
  /** Where the folder is completed; on the same filesystem. */
  readonly staging: string;
  /** The flushed file of the bytes, which is moved. Undefined for a packed image. */
  readonly rootfs: { readonly path: string; readonly manifest: ChunkManifest } | undefined;
  /** Content of the other files, by name. */
  readonly files: Readonly<Record<string, Uint8Array | string | undefined>>;
  readonly mode: number;
}

/** The caller has to flush the folder above `dir`. */
export async function publishFolder(
  dir: string,
  { staging, rootfs, files, mode }: NewFolder,
): Promise<void> {
  try {
    await mkdir(staging, { mode: 0o700 });
    for (const [name, content] of Object.entries(files)) {
      if (content !== undefined) await writeFileSynced(join(staging, name), content, mode);
    }
    if (rootfs !== undefined) {
      await writeManifestFile(join(staging, CHUNKS), rootfs.manifest);
      await rename(rootfs.path, join(staging, ROOTFS));
    }
    await syncFolder(staging);
    await rename(staging, dir);
  } catch (error) {
    await rm(staging, { recursive: true, force: true });
    throw error;
  }
}
