/** The file systems of volumes, in sparse files. */
import { open, rename, rm, stat } from "node:fs/promises";
import { dirname } from "node:path";
import type { Random } from "../../domain/index.ts";
import { syncFolder } from "../../storage/durable.ts";
import { copySparse } from "../host/effects/file-copy.ts";
import {
  blocksFor,
  BLOCK_BYTES as FS_BLOCK_BYTES,
  imageBytes,
  journalBlocks,
} from "./ext4/layout.ts";
import { Ext4Writer } from "./ext4/writer.ts";

/** Linux counts a file's blocks in this unit, whatever the file system's own is. */
const BLOCK_BYTES = 512;

/**
 * Creates an empty file system, which takes space on the disk only as it is filled.
 * @param bytes free space in it
 */
async function makeVolumeImage(path: string, bytes: number, random: Random): Promise<void> {
  const work = `${path}.new`;
  await rm(work, { force: true });
  const writer = await Ext4Writer.create(work, {
    uuid: random.bytes(16),
    freeBytes: bytes,
    sync: true,
  });
  try {
    await writer.finish();
    await rename(work, path);
  } catch (error) {
    await writer.abort();
    throw error;
  }
}

/** Inode tables take this share of a file system. */
const INODE_SHARE = 1 / 64;

/**
 * Lengthens the file, but never beyond what `makeVolumeImage` gives for that size. The kernel of
 * the next guest that writes to the volume grows the file system.
 */
async function growImage(path: string, freeBytes: number): Promise<void> {
  const usedBytes = journalBlocks(blocksFor(freeBytes)) * FS_BLOCK_BYTES + freeBytes * INODE_SHARE;
  const wanted = imageBytes({ usedBytes, freeBytes, inodes: 1 });
  if ((await stat(path)).size >= wanted) return;
  const file = await open(path, "r+");
  try {
    await file.truncate(wanted);
    await file.sync();
  } finally {
    await file.close();
  }
}

async function replaceImage(path: string, write: (to: string) => Promise<void>): Promise<void> {
  const work = `${path}.new`;
  await rm(work, { force: true });
  try {
    await write(work);
    const file = await open(work, "r");
    await file.sync().finally(() => file.close());
    await rename(work, path);
  } catch (error) {
    await rm(work, { force: true });
    throw error;
  }
  await syncFolder(dirname(path));
}

export const createVolumeImages = (random: Random) => ({
  make: (path: string, bytes: number) => makeVolumeImage(path, bytes, random),
  grow: growImage,
  copy: copySparse,
  replace: replaceImage,
  async measure(path: string) {
    const { size, blocks } = await stat(path);
    return { sizeBytes: size, usedBytes: blocks * BLOCK_BYTES };
  },
});
