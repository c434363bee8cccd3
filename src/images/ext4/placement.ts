/** Collects blocks of metadata, so that they can be written in order. */
import { BLOCK_BYTES } from "../../formats/ext4/layout.ts";
import type { Allocator } from "./allocator.ts";
import type { ChunkSink } from "./chunk-sink.ts";

export class Placement {
  readonly used: { start: number; length: number }[] = [];
  readonly #writes: { block: number; bytes: Buffer }[] = [];
  readonly allocator: Allocator;

  constructor(allocator: Allocator) {
    this.allocator = allocator;
  }

  /** Allocates consecutive blocks, marks them as used, and returns the first. */
  take = (length = 1): number => {
    const start = this.allocator.takeRun(length);
    this.mark(start, length);
    return start;
  };

  mark(start: number, length: number): void {
    const last = this.used.at(-1);
    if (last !== undefined && last.start + last.length === start) last.length += length;
    else this.used.push({ start, length });
  }

  write = (block: number, bytes: Buffer): void => {
    this.#writes.push({ block, bytes });
  };

  /** Writes all blocks in the order of their positions. */
  async flush(sink: ChunkSink): Promise<void> {
    this.#writes.sort((a, b) => a.block - b.block);
    for (const { block, bytes } of this.#writes) {
      sink.put(block * BLOCK_BYTES, bytes);
      const pressure = sink.pressure();
      if (pressure !== undefined) await pressure;
    }
  }
}
