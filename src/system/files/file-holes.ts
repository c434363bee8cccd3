/** Frees parts of a file. */
import { open, type FileHandle } from "node:fs/promises";
import { constants } from "node:os";
import { keepsWholeExtents } from "../file-systems.ts";
import { trySystem } from "../system-calls.ts";
import { rewriteSparse } from "./file-copy.ts";
import { listExtents } from "./file-extents.ts";

/** FALLOC_FL_PUNCH_HOLE and FALLOC_FL_KEEP_SIZE of <linux/falloc.h>. */
const PUNCH_HOLE = 2 | 1;
/** Smaller holes would split the file into too many extents. */
const MIN_HOLE_BYTES = 64 * 1_024;
const READ_BYTES = 32 * MIN_HOLE_BYTES;

/** Blocks the thread. @returns 0, or a negated error number */
export const punchHole = ({ fd }: FileHandle, offset: number, bytes: number): number =>
  trySystem("fallocate", fd, PUNCH_HOLE, offset, bytes) ?? -constants.errno.ENOSYS;

function* findZeroRuns(bytes: Buffer, zeros: Buffer): Generator<[offset: number, bytes: number]> {
  for (let start = 0, end = 0; start < bytes.length; start = end += zeros.length) {
    while (zeros.equals(bytes.subarray(end, end + zeros.length))) end += zeros.length;
    if (end > start) yield [start, end - start];
  }
}

/** Turns runs of zeros into holes, if the file system can. Nothing may write the file meanwhile. */
export async function freeZeros(path: string): Promise<void> {
  if (await keepsWholeExtents(path)) return rewriteSparse(path);
  const [buffer, zeros] = [Buffer.allocUnsafe(READ_BYTES), Buffer.alloc(MIN_HOLE_BYTES)];
  const extents = await listExtents(path);
  const file = await open(path, "r+");
  try {
    let at = 0;
    for (const { start, end } of extents) {
      for (at = Math.max(at, start - (start % MIN_HOLE_BYTES)); at < end; at += READ_BYTES) {
        const { bytesRead } = await file.read(buffer, 0, READ_BYTES, at);
        for (const [offset, bytes] of findZeroRuns(buffer.subarray(0, bytesRead), zeros))
          if (punchHole(file, at + offset, bytes) < 0) return;
      }
    }
  } finally {
    await file.close();
  }
}
