/** The file systems of volumes, in sparse files. */
import { open, rm, stat } from "node:fs/promises";
import type { Random } from "../../domain/index.ts";
import { commitFile } from "../../storage/durable.ts";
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
    await commitFile(work, path);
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
    await commitFile(work, path);
  } catch (error) {
    await rm(work, { force: true });
    throw error;
  }
}

/** Offsets in the image of the superblock's fields. */
const SUPERBLOCK = { blocks: 0x404, logBlockSize: 0x418, magic: 0x438, end: 0x800 } as const;
const EXT4_MAGIC = 0xef53;

async function checkImage(path: string): Promise<void> {
  const file = await open(path, "r");
  try {
    const { buffer } = await file.read(Buffer.alloc(SUPERBLOCK.end), 0, SUPERBLOCK.end, 0);
    if (buffer.readUInt16LE(SUPERBLOCK.magic) !== EXT4_MAGIC)
      throw new Error("it has no ext4 superblock");
    const blockBytes = 1024 * 2 ** buffer.readUInt32LE(SUPERBLOCK.logBlockSize);
    const needed = blockBytes * buffer.readUInt32LE(SUPERBLOCK.blocks);
    const { size } = await file.stat();
    if (size < needed) throw new Error(`it has ${size} of its file system's ${needed} bytes`);
  } finally {
    await file.close();
  }
}

export const createVolumeImages = (random: Random) => ({
  make: (path: string, bytes: number) => makeVolumeImage(path, bytes, random),
  check: checkImage,
  grow: growImage,
  copy: copySparse,
  replace: replaceImage,
  async measure(path: string) {
    const { size, blocks } = await stat(path);
    return { sizeBytes: size, usedBytes: blocks * BLOCK_BYTES };
  },
});
