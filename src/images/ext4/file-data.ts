/** Writes the content of one regular file to its blocks. */
import { AppError } from "../../domain/core.ts";
import type { FileWriter } from "../rootfs-tree.ts";
import type { Allocator, Extent } from "./allocator.ts";
import type { ChunkSink } from "./chunk-sink.ts";
import { joinExtents } from "./extents.ts";
import { BLOCK_BYTES } from "../../formats/ext4/layout.ts";
import type { Ext4Node } from "./node.ts";

export class FileData implements FileWriter {
  readonly node: Ext4Node;
  readonly #allocator: Allocator;
  readonly #sink: ChunkSink;
  readonly #onEnd: () => void;
  #position = 0;
  /** First logical block that is not allocated yet. */
  #unplaced = 0;
  /** Start and end of the current run in the file, and its start in the image. */
  #runStart = 0;
  #runEnd = 0;
  #runOffset = 0;
  /** Placed runs that were not reached yet. */
  #runs: Extent[] = [];

  constructor(node: Ext4Node, allocator: Allocator, sink: ChunkSink, onEnd: () => void) {
    this.node = node;
    this.#allocator = allocator;
    this.#sink = sink;
    this.#onEnd = onEnd;
  }

  write(bytes: Uint8Array): void {
    if (this.#position + bytes.length > this.node.sizeBytes) {
      throw new AppError(
        "internal",
        `more than ${this.node.sizeBytes} bytes were written to a file`,
      );
    }
    let at = 0;
    while (at < bytes.length) {
      if (this.#position >= this.#runEnd) this.#place(bytes.length - at);
      const length = Math.min(bytes.length - at, this.#runEnd - this.#position);
      const piece = length === bytes.length ? bytes : bytes.subarray(at, at + length);
      this.#sink.put(this.#runOffset + this.#position - this.#runStart, piece);
      this.#position += length;
      at += length;
    }
  }

  /**
   * Places the next bytes. There are several runs if the reserved blocks of a group are in the way.
   */
  #place(wanted: number): void {
    if (this.#runs.length === 0) {
      const first = Math.max(this.#unplaced, Math.floor(this.#position / BLOCK_BYTES));
      const last = Math.ceil((this.#position + wanted) / BLOCK_BYTES);
      this.#runs = this.#allocator.take(first, last - first);
      this.#unplaced = last;
      this.node.extents.push(...this.#runs);
    }
    const run = this.#runs.shift();
    if (run === undefined) throw new AppError("internal", "no block was placed");
    this.#runStart = run.logical * BLOCK_BYTES;
    this.#runEnd = (run.logical + run.length) * BLOCK_BYTES;
    this.#runOffset = run.physical * BLOCK_BYTES;
  }

  skip(bytes: number): void {
    this.#position += bytes;
  }

  end(): void {
    if (this.#position !== this.node.sizeBytes) {
      throw new AppError(
        "internal",
        `${this.#position} bytes were written to a file of ${this.node.sizeBytes}`,
      );
    }
    this.node.extents = joinExtents(this.node.extents);
    this.#onEnd();
  }
}
