/**
 * Reads the superblock of an ext4 file, and gives the file the free space that guests expect.
 * CubeSandbox puts a separate writable layer over a root filesystem; here guests write into it.
 */
import { open, rm, truncate } from "node:fs/promises";
import { execa } from "execa";
import {
  AppError,
  BUNDLE_FILE_BYTES,
  errorText,
  formatBytes,
  isNoFile,
} from "../../domain/index.ts";
import { copySparse } from "../../system/files/file-copy.ts";

const SUPERBLOCK = 1_024;
const MAGIC = 0xef53;
const WIDE = 0x80;
const ALIGNED = 1024 ** 2;
/** Share of new space that bitmaps and descriptors take. */
const MAPS = 0.01;

export interface Ext4 {
  readonly sizeBytes: number;
  /** Bytes that every user of the guest can write. */
  readonly freeBytes: number;
  /** Share of new space that no user can write, or only root. */
  readonly lost: number;
  readonly entries: number;
}

/** Returns the share of inode tables. */
const tableShare = (block: Buffer, blockBytes: number): number =>
  (block.readUInt32LE(0x28) * block.readUInt16LE(0x58)) / (block.readUInt32LE(0x20) * blockBytes);

/** @throws AppError artifact_corrupt if the file is not an ext4 filesystem, or not all of one */
export async function readExt4(path: string): Promise<Ext4> {
  const file = await open(path, "r");
  try {
    const block = Buffer.alloc(SUPERBLOCK);
    await file.read(block, 0, SUPERBLOCK, SUPERBLOCK);
    if (block.readUInt16LE(0x38) !== MAGIC || block.readUInt32LE(0x20) === 0) {
      throw new AppError("artifact_corrupt", "the root filesystem is not an ext4 filesystem");
    }
    const isWide = (block.readUInt32LE(0x60) & WIDE) !== 0;
    const blocks = (low: number, high: number) =>
      block.readUInt32LE(low) + (isWide ? block.readUInt32LE(high) * 2 ** 32 : 0);
    const blockBytes = 1_024 * 2 ** block.readUInt32LE(0x18);
    const all = blocks(0x4, 0x150);
    const reserved = blocks(0x8, 0x154);
    const sizeBytes = all * blockBytes;
    const { size } = await file.stat();
    if (all === 0 || size < sizeBytes) {
      throw new AppError("artifact_corrupt", "the root filesystem is longer than its file");
    }
    return {
      sizeBytes,
      freeBytes: Math.max(0, blocks(0xc, 0x158) - reserved) * blockBytes,
      lost: reserved / all + tableShare(block, blockBytes) + MAPS,
      entries: Math.max(0, block.readUInt32LE(0x0) - block.readUInt32LE(0x10)),
    };
  } finally {
    await file.close();
  }
}

/** Fixed, so that the same root filesystem gives the same bytes again. */
const STEADY = { E2FSPROGS_FAKE_TIME: "1", RESIZE2FS_FORCE_ITABLE_INIT: "1", LC_ALL: "C" };

export interface ResizeResult {
  readonly path: string;
  /** Says why there is less free space than requested; blank otherwise. */
  readonly note: string;
}

/**
 * Enlarges a copy of the filesystem if it has too little free space.
 * @param copy path of the copy, which the caller removes
 * @returns the file to use, which is the original if nothing was changed
 */
export async function ensureFreeSpace(
  path: string,
  copy: string,
  wantedBytes: number,
  { env, signal }: { readonly env: NodeJS.ProcessEnv; readonly signal: AbortSignal },
): Promise<ResizeResult> {
  const { sizeBytes, freeBytes, lost } = await readExt4(path);
  if (freeBytes >= wantedBytes) return { path, note: "" };
  const more = (wantedBytes - freeBytes) / (1 - lost);
  const enough = Math.ceil((sizeBytes + more) / ALIGNED) * ALIGNED;
  const size = Math.min(enough, BUNDLE_FILE_BYTES);
  const limitNote = `its guests can write less than there: a root filesystem has at most ${formatBytes(size)}`;
  try {
    await copySparse(path, copy, signal);
    await truncate(copy, size);
    // Other users than root don't have the folders of system programs in their PATH.
    const folders = `${env["PATH"] ?? ""}:/usr/local/sbin:/usr/sbin:/sbin`;
    await execa("resize2fs", ["-f", copy], {
      env: { ...STEADY, PATH: folders },
      cancelSignal: signal,
    });
    return { path: copy, note: size < enough ? limitNote : "" };
  } catch (error) {
    signal.throwIfAborted();
    await rm(copy, { force: true });
    const isMissing = isNoFile(error);
    const why = isMissing ? "resize2fs is missing: install e2fsprogs" : errorText(error);
    const free = Math.floor(freeBytes / 1024 ** 2);
    return { path, note: `its guests can write only ${free} MiB: ${why}` };
  }
}
