/**
 * Reads a disk that has no folder yet, such as the raw file in which a volume's file system is made.
 * The disk's first change links these files into a folder, and its first seal copies them to a layer.
 */
import { closeSync, existsSync, openSync, readSync, statSync } from "node:fs";
import { basename } from "node:path";
import { toDamagedFile } from "../../domain/index.ts";
import type { DiskFile } from "./file-reader.ts";

/** Where the header of a qcow2 file has the size of the disk. */
const QCOW2_SIZE_OFFSET = 24;

export interface FlatFile extends DiskFile {
  readonly isOptional?: boolean;
}

/**
 * @returns undefined if none of the files exists
 * @throws DamagedFile
 */
export function readFlatFiles(candidates: readonly FlatFile[]) {
  if (!candidates.some(({ path }) => existsSync(path))) return undefined;
  const files = candidates
    .filter(({ path, isOptional = false }) => !isOptional || existsSync(path))
    .map(({ path, kind }) => ({ path, kind, name: basename(path) }));
  return { sizeBytes: Math.max(...files.map(readDiskSize)), files };
}

function readDiskSize({ path, kind }: DiskFile): number {
  try {
    if (kind === "raw") return statSync(path).size;
    const size = Buffer.alloc(8);
    const fd = openSync(path, "r");
    try {
      readSync(fd, size, 0, size.length, QCOW2_SIZE_OFFSET);
    } finally {
      closeSync(fd);
    }
    return Number(size.readBigUInt64BE());
  } catch (error) {
    throw toDamagedFile(path, error);
  }
}
