/** A root file system is a file, or a manifest in the chunk store. */
import { closeSync, openSync, readSync } from "node:fs";
import { open } from "node:fs/promises";
import {
  heldManifestPath,
  isNoFile,
  MANIFEST_HEADER_BYTES,
  manifestPath,
  parseWholeFilePath,
  readManifestSize,
  toDamagedFile,
  type ChunkSource,
} from "../../domain/index.ts";
import { writeExactly } from "../../system/durable.ts";
import { copySparse } from "../../system/files/file-copy.ts";
import { readStatus } from "../../system/files/small-reads.ts";

export interface Rootfs {
  readonly sizeBytes: number;
  /** The artifact's digest, if it must be read on demand. */
  readonly onDemand?: string | undefined;
}

/**
 * @param mayBlock see `RuntimeDriver.verifySnapshot`
 * @throws the error of the file when there is no manifest either
 */
export async function findRootfs(path: string, mayBlock?: boolean): Promise<Rootfs> {
  const artifact = parseWholeFilePath(path);
  // Comes first, because the file of an image that was just packed is about to be removed.
  const packed = artifact && readSize(heldManifestPath(artifact.dir, artifact.digest));
  if (packed !== undefined) return { sizeBytes: packed, onDemand: artifact?.digest };
  try {
    return { sizeBytes: Number((await readStatus(path, mayBlock)).size) };
  } catch (error) {
    if (artifact === undefined || !isNoFile(error)) throw error;
    const sizeBytes = readSize(manifestPath(artifact.dir, artifact.digest));
    if (sizeBytes === undefined) throw error;
    return { sizeBytes, onDemand: artifact.digest };
  }
}

function readSize(manifest: string): number | undefined {
  const header = Buffer.alloc(MANIFEST_HEADER_BYTES);
  try {
    const fd = openSync(manifest, "r");
    try {
      return readManifestSize(header.subarray(0, readSync(fd, header)));
    } finally {
      closeSync(fd);
    }
  } catch (error) {
    if (isNoFile(error)) return undefined;
    throw toDamagedFile(manifest, error);
  }
}

/**
 * Writes a root file system to a new sparse file, and fetches its missing chunks for that.
 * @throws AppError fetch_failed; errors of the disk; the signal's reason
 */
export async function copyRootfs(
  path: string,
  to: string,
  source: ChunkSource | undefined,
  signal: AbortSignal,
): Promise<void> {
  const { sizeBytes, onDemand } = await findRootfs(path);
  if (onDemand === undefined || source === undefined) return copySparse(path, to, signal);
  const file = await open(to, "w", 0o600);
  try {
    await file.truncate(sizeBytes);
    for await (const { at, bytes } of source.readAll(onDemand, signal)) {
      await writeExactly(file, bytes, at);
    }
  } finally {
    await file.close();
  }
}
