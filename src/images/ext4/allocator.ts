/**
 * Allocates blocks in the order of the layers. Placed data never moves, and later data is placed
 * after it. Large files begin at a chunk boundary. Small files share chunks in runs. The hash of a
 * file's path decides whether it begins a new run. So an inserted or larger file moves only the
 * rest of its run, and all later chunks equal those of the previous version.
 */
import {
  BLOCKS_PER_GROUP,
  CHUNK_BLOCKS,
  RESERVED_BLOCKS,
  hasSuperblock,
} from "../../formats/ext4/layout.ts";

export interface Extent {
  /** First block of the file, first block of the image, number of blocks. */
  readonly logical: number;
  readonly physical: number;
  readonly length: number;
}

/**
 * One in this many small files begins a run, by the hash of its path. That gives about four chunks
 * per run.
 */
const RUN_FILES = 24;
/** Longest run of blocks that one extent can describe. */
const MAX_EXTENT = 32_768;

/** Everything that decides where the next file is placed. */
export interface AllocatorPosition {
  readonly next: number;
  readonly afterLarge: boolean;
}

export class Allocator {
  #next = RESERVED_BLOCKS;
  #afterLarge = false;
  readonly #freed: { start: number; length: number }[] = [];

  /** First block after the last placed one. */
  get end(): number {
    return this.#next;
  }

  get position(): AllocatorPosition {
    return { next: this.#next, afterLarge: this.#afterLarge };
  }

  set position({ next, afterLarge }: AllocatorPosition) {
    this.#next = next;
    this.#afterLarge = afterLarge;
  }

  /** Released blocks, in the order of their release. */
  get freed(): readonly { start: number; length: number }[] {
    return this.#freed;
  }

  alignChunk(): void {
    this.#next = Math.ceil(this.#next / CHUNK_BLOCKS) * CHUNK_BLOCKS;
    this.#afterLarge = false;
  }

  /** Chooses the position for a file of `blocks` blocks whose path has this hash. */
  startFile(pathHash: number, blocks: number): void {
    if (blocks >= CHUNK_BLOCKS) {
      this.alignChunk();
      this.#afterLarge = true;
    } else if (this.#afterLarge || (blocks > 0 && pathHash % RUN_FILES === 0)) {
      this.alignChunk();
    }
  }

  /**
   * Places `length` blocks for the logical blocks from `logical` on. Reserved blocks at the start
   * of a group can split them into several extents.
   */
  take(logical: number, length: number): Extent[] {
    const extents: Extent[] = [];
    let placed = 0;
    while (placed < length) {
      const group = Math.floor(this.#next / BLOCKS_PER_GROUP);
      if (this.#next % BLOCKS_PER_GROUP < RESERVED_BLOCKS && hasSuperblock(group)) {
        this.#next = group * BLOCKS_PER_GROUP + RESERVED_BLOCKS;
      }
      let stop = group + 1;
      while (!hasSuperblock(stop)) stop++;
      const freeBlocks = stop * BLOCKS_PER_GROUP - this.#next;
      const count = Math.min(length - placed, freeBlocks, MAX_EXTENT);
      extents.push({ logical: logical + placed, physical: this.#next, length: count });
      this.#next += count;
      placed += count;
    }
    return extents;
  }

  /** Places `length` consecutive blocks and returns the first. */
  takeRun(length: number): number {
    for (;;) {
      const [extent, ...more] = this.take(0, length);
      if (extent !== undefined && more.length === 0) return extent.physical;
    }
  }

  free(extents: readonly Omit<Extent, "logical">[]): void {
    for (const { physical, length } of extents) this.#freed.push({ start: physical, length });
  }
}

/** Computes the FNV-1a hash of a path by continuing the hash of its folder with the name. */
export function hashName(folderHash: number, name: string): number {
  let hash = folderHash ^ 0x811c9dc5;
  for (let i = 0; i < name.length; i++) {
    hash = Math.imul(hash ^ name.charCodeAt(i), 0x01000193);
  }
  return (hash ^ (hash >>> 15)) >>> 0;
}
