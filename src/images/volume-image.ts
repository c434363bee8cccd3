/** The file systems of volumes, in sparse files. */
import type { Random } from "../domain/index.ts";
import {
  blocksFor,
  BLOCK_BYTES as FS_BLOCK_BYTES,
  imageBytes,
  journalBlocks,
} from "../formats/ext4/layout.ts";
import { Ext4Writer } from "./ext4/writer.ts";

/**
 * Creates an empty file system, which takes space on the disk only as it is filled.
 * @param bytes free space in it
 */
async function makeVolumeImage(path: string, bytes: number, random: Random): Promise<void> {
  const writer = await Ext4Writer.create(path, {
    uuid: random.bytes(16),
    freeBytes: bytes,
    sync: false,
  });
  try {
    await writer.finish();
  } catch (error) {
    await writer.abort();
    throw error;
  }
}

/** Inode tables take this share of a file system. */
const INODE_SHARE = 1 / 64;

/** The size of a grown disk, which is never beyond what `makeVolumeImage` gives for that space. */
function findDiskBytes(freeBytes: number): number {
  const usedBytes = journalBlocks(blocksFor(freeBytes)) * FS_BLOCK_BYTES + freeBytes * INODE_SHARE;
  return imageBytes({ usedBytes, freeBytes, inodes: 1 });
}

export const volumeFileSystem = { make: makeVolumeImage, findDiskBytes };
