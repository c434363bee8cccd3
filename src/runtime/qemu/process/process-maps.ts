/** Reads which files a process has mapped. */
import { readFileSync } from "node:fs";

export interface FileMapping {
  readonly address: number;
  readonly bytes: number;
  /** Offset in the file. */
  readonly offset: number;
  readonly inode: bigint;
  /** The file's path at present, or its last one. */
  readonly path: string;
  readonly isShared: boolean;
}

const LINE =
  /^([0-9a-f]+)-([0-9a-f]+) ...([ps]) ([0-9a-f]+) \S+ ([1-9]\d*) *(.*?)(?: \(deleted\))?$/gm;

/**
 * Parses lines of `/proc/PID/maps`, such as `7f00-7f01 rw-p 00000000 fe:00 1234  /path`. Returns
 * the mappings of files, ordered by address.
 */
export function parseMaps(maps: string): FileMapping[] {
  const found: FileMapping[] = [];
  for (const [, from = "", to = "", kind, offset = "", inode = "", path = ""] of maps.matchAll(
    LINE,
  )) {
    const address = Number.parseInt(from, 16);
    found.push({
      address,
      bytes: Number.parseInt(to, 16) - address,
      offset: Number.parseInt(offset, 16),
      inode: BigInt(inode),
      path,
      isShared: kind === "s",
    });
  }
  return found.sort((a, b) => a.address - b.address);
}

/**
 * Synchronous, because the kernel gives 4 KiB for each read. With the mappings of a memory layer,
 * asynchronous reads would wait for the thread pool a hundred times.
 */
export const readMaps = (pid: number): FileMapping[] =>
  parseMaps(readFileSync(`/proc/${pid}/maps`, "utf8"));
