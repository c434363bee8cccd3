/**
 * Says where file data lies in format 2, and which blocks are used. The writer places data as format
 * 1 has it, without metadata between the layers. Format 2 moves that data by whole chunks, so both
 * formats have the same chunks of data, and continue from the same states.
 */
import { BLOCK_BYTES, CHUNK_BLOCKS, RESERVED_BLOCKS } from "../../formats/ext4/layout.ts";
import type { Allocator, Extent } from "./allocator.ts";

export class DataMap {
  /** `logical` is the writer's block, and `physical` the image's. */
  readonly #runs: Extent[] = [];
  #end = RESERVED_BLOCKS;

  /** Allocates the image's blocks for the writer's blocks before `end`. */
  extend(end: number, allocator: Allocator): void {
    const aligned = Math.ceil(end / CHUNK_BLOCKS) * CHUNK_BLOCKS;
    this.#runs.push(...allocator.take(this.#end, aligned - this.#end));
    this.#end = aligned;
  }

  moveChunk(index: number): number {
    const { logical, physical } = this.#findRun(index * CHUNK_BLOCKS);
    return index + (physical - logical) / CHUNK_BLOCKS;
  }

  moveExtents(extents: readonly Extent[]): Extent[] {
    const moved: Extent[] = [];
    for (const extent of extents) {
      for (let done = 0; done < extent.length;) {
        const run = this.#findRun(extent.physical + done);
        const offset = extent.physical + done - run.logical;
        const length = Math.min(extent.length - done, run.length - offset);
        moved.push({ logical: extent.logical + done, physical: run.physical + offset, length });
        done += length;
      }
    }
    return moved;
  }

  #findRun(block: number): Extent {
    const run = this.#runs.findLast(({ logical }) => logical <= block);
    if (run === undefined || block >= this.#end)
      throw new RangeError(`block ${block} has no place`);
    return run;
  }
}

export class UsedBlocks {
  /** By chunk: a bit for each of its blocks. */
  readonly #masks: number[] = [];
  #changed = new Set<number>();
  /** Chunks whose unused blocks may not be zeros. */
  #stale = new Set<number>();

  mark(start: number, length: number, isUsed: boolean): void {
    for (let block = start, end = start + length; block < end;) {
      const chunk = Math.floor(block / CHUNK_BLOCKS);
      const offset = block % CHUNK_BLOCKS;
      const count = Math.min(end - block, CHUNK_BLOCKS - offset);
      const bits = ((1 << count) - 1) << offset;
      const mask = this.#masks[chunk] ?? 0;
      this.#masks[chunk] = isUsed ? mask | bits : mask & ~bits;
      this.#changed.add(chunk);
      if (!isUsed) this.markStale(chunk);
      block += count;
    }
  }

  markStale(chunk: number): void {
    this.#stale.add(chunk);
  }

  /** Returns the stale chunks since the last call, and the sorted byte ranges to clear in them. */
  takeStale() {
    const chunks = [...this.#stale].sort((a, b) => a - b);
    this.#stale = new Set();
    const ranges: { start: number; end: number }[] = [];
    for (const chunk of chunks) {
      for (let offset = 0; offset < CHUNK_BLOCKS; offset++) {
        if (((this.#masks[chunk] ?? 0) & (1 << offset)) !== 0) continue;
        const start = (chunk * CHUNK_BLOCKS + offset) * BLOCK_BYTES;
        const last = ranges.at(-1);
        if (last?.end === start) last.end += BLOCK_BYTES;
        else ranges.push({ start, end: start + BLOCK_BYTES });
      }
    }
    return { chunks, ranges };
  }

  /** Returns each chunk that was marked since the last call, followed by its mask. */
  takeChanges(): number[] {
    const chunks = [...this.#changed].sort((a, b) => a - b);
    this.#changed = new Set();
    return chunks.flatMap((chunk) => [chunk, this.#masks[chunk] ?? 0]);
  }

  adoptChanges(changes: readonly number[]): void {
    for (let at = 0; at < changes.length; at += 2) {
      this.#masks[changes[at] as number] = changes[at + 1] as number;
    }
  }

  toBitmap(): Buffer {
    const bits = Buffer.alloc(this.#masks.length * 2);
    this.#masks.forEach((mask, chunk) => bits.writeUInt16LE(mask, chunk * 2));
    return bits;
  }
}
