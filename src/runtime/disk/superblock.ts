/** The little that the host reads of a file system to which a guest has written. */
import type { DiskIo } from "./layer-file.ts";
import { readFirstCluster, type MergeInput } from "./merge-files.ts";

const START = 1_024;
const AT = {
  blocks: 4,
  logBlockSize: 24,
  magic: 56,
  state: 58,
  features: 96,
  orphans: 232,
} as const;
const EXT4_MAGIC = 0xef53;
/** The journal has data that is not in its place yet. */
const NEEDS_RECOVERY = 0x4;
const CLEAN = 1;

export interface Superblock {
  readonly sizeBytes: number;
  /** The journal is empty, no file is half removed, and the kernel has recorded no error. */
  readonly isClean: boolean;
}

/** Undefined for a disk without ext4. @throws DamagedFile */
export async function readSuperblock(
  io: DiskIo,
  disk: MergeInput,
): Promise<Superblock | undefined> {
  const block = (await readFirstCluster(io, disk)).subarray(START);
  if (block.readUInt16LE(AT.magic) !== EXT4_MAGIC) return undefined;
  const isPlayed = (block.readUInt32LE(AT.features) & NEEDS_RECOVERY) === 0;
  return {
    // The upper half of the count of blocks is 0 below 16 TiB.
    sizeBytes: block.readUInt32LE(AT.blocks) * 1_024 * 2 ** block.readUInt32LE(AT.logBlockSize),
    isClean:
      isPlayed && block.readUInt16LE(AT.state) === CLEAN && block.readUInt32LE(AT.orphans) === 0,
  };
}
