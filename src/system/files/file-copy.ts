/** Copies large files with as little extra disk space as the filesystem allows. */
import { type FileHandle, constants, copyFile, link, open, rm } from "node:fs/promises";
import type { Extent } from "../../domain/index.ts";
import { commitFile, writeExactly } from "../durable.ts";
import { listExtents } from "./file-extents.ts";

const READ_BYTES = 2 * 1_048_576;
const BLOCK_BYTES = 4_096;
const ZEROS = Buffer.alloc(BLOCK_BYTES);

/** Lists the runs of blocks that are not all zeros. */
function* findDataRuns(bytes: Buffer): Generator<Extent> {
  let start = 0;
  for (let at = 0; at < bytes.length; at += BLOCK_BYTES) {
    const end = Math.min(at + BLOCK_BYTES, bytes.length);
    if (bytes.compare(ZEROS, 0, end - at, at, end) !== 0) continue;
    if (start < at) yield { start, end: at };
    start = end;
  }
  if (start < bytes.length) yield { start, end: bytes.length };
}

async function copyExtents(
  source: FileHandle,
  target: FileHandle,
  extents: readonly Extent[],
  signal?: AbortSignal,
): Promise<void> {
  const buffer = Buffer.allocUnsafe(READ_BYTES);
  for (const { start, end } of extents) {
    for (let at = start; at < end;) {
      signal?.throwIfAborted();
      const { bytesRead } = await source.read(buffer, 0, Math.min(READ_BYTES, end - at), at);
      if (bytesRead === 0) throw new Error("a file became shorter while it was copied");
      for (const run of findDataRuns(buffer.subarray(0, bytesRead)))
        await writeExactly(target, buffer.subarray(run.start, run.end), at + run.start);
      at += bytesRead;
    }
  }
}

/**
 * Shares blocks where the filesystem supports reflinks. Elsewhere, holes and blocks of zeros become
 * holes. The host's `cp` is no alternative, because that of uutils reads every hole.
 * @throws Error, or the signal's reason
 */
export async function copySparse(from: string, to: string, signal?: AbortSignal): Promise<void> {
  signal?.throwIfAborted();
  try {
    return await copyFile(from, to, constants.COPYFILE_FICLONE_FORCE);
  } catch {
    // Filesystems refuse reflinks with various codes. Any other error occurs again below.
  }
  await copyData(from, to, signal);
}

async function copyData(from: string, to: string, signal?: AbortSignal): Promise<void> {
  const source = await open(from);
  try {
    const { size, mode } = await source.stat();
    // Hosts of other architectures have no launcher.
    const extents = await listExtents(from).catch(() => [{ start: 0, end: size }]);
    const target = await open(to, "w", mode & 0o777);
    try {
      await target.truncate(size);
      await copyExtents(source, target, extents, signal);
    } finally {
      await target.close();
    }
  } finally {
    await source.close();
  }
}

/** Copies to a temporary name first, so that a crash never leaves an incomplete file at `to`. */
async function replaceByCopy(from: string, to: string, copy: typeof copyData): Promise<void> {
  const scratch = `${to}.new`;
  try {
    await copy(from, scratch);
    await commitFile(scratch, to);
  } finally {
    await rm(scratch, { force: true });
  }
}

/** Replaces the file by a flushed copy that shares no blocks with it, and has holes for its zeros. */
export const rewriteSparse = (path: string): Promise<void> => replaceByCopy(path, path, copyData);

/** Creates a hard link, or a flushed copy if the file system cannot link the two paths. */
export async function linkOrCopy(from: string, to: string): Promise<void> {
  try {
    await link(from, to);
  } catch (error) {
    const { code = "" } = error as NodeJS.ErrnoException;
    if (!["EXDEV", "EMLINK", "EPERM", "ENOTSUP", "ENOSYS"].includes(code)) throw error;
    await replaceByCopy(from, to, copySparse);
  }
}
