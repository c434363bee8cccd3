/**
 * Encodes what a layer's state says about nodes. A block is a deflated, flat JSON array, which V8
 * parses faster than a new thread could decode a binary form.
 */
import { constants, deflateRawSync, inflateRawSync } from "node:zlib";
import type { NodeMetadata } from "../rootfs-tree.ts";
import type { Extent } from "./allocator.ts";

const INFLATE_BYTES = 512 * 1024;
const NO_XATTRS: NodeMetadata["xattrs"] = new Map();

type Value = number | string;

export const encodeBlock = (value: unknown): Buffer =>
  deflateRawSync(JSON.stringify(value), { level: constants.Z_BEST_SPEED });

export const decodeBlock = (block: Uint8Array): unknown =>
  JSON.parse(inflateRawSync(block, { chunkSize: INFLATE_BYTES }).toString());

export class BlockWriter {
  readonly values: Value[] = [];
  /** Estimates the length of the block's text. */
  characters = 0;

  text(text: string): void {
    this.values.push(text);
    this.characters += text.length + 48;
  }

  metadata({ mode, uid, gid, mtimeSeconds, mtimeNanoseconds, xattrs }: NodeMetadata): void {
    this.values.push(mode, uid, gid, mtimeSeconds, mtimeNanoseconds, xattrs.size);
    for (const [key, value] of xattrs) {
      this.text(key);
      this.text(Buffer.from(value).toString("base64"));
    }
  }

  extents(extents: readonly Extent[]): void {
    this.values.push(extents.length);
    for (const extent of extents) this.values.push(extent.logical, extent.physical, extent.length);
    this.characters += 16 * extents.length;
  }
}

/** Reads the values of one block in order. Its chunks were verified, so the types are trusted. */
export class BlockReader {
  readonly #values: Value[];
  #at = 0;

  constructor(block: Uint8Array) {
    this.#values = decodeBlock(block) as Value[];
  }

  get isAtEnd(): boolean {
    return this.#at >= this.#values.length;
  }

  number(): number {
    return this.#values[this.#at++] as number;
  }

  text(): string {
    return this.#values[this.#at++] as string;
  }

  metadata(): NodeMetadata {
    return {
      mode: this.number(),
      uid: this.number(),
      gid: this.number(),
      mtimeSeconds: this.number(),
      mtimeNanoseconds: this.number(),
      xattrs: this.#xattrs(),
    };
  }

  #xattrs(): NodeMetadata["xattrs"] {
    const length = this.number();
    if (length === 0) return NO_XATTRS;
    return new Map(Array.from({ length }, () => [this.text(), Buffer.from(this.text(), "base64")]));
  }

  extents(): Extent[] {
    const extents: Extent[] = [];
    for (let left = this.number(); left > 0; left--) {
      extents.push({ logical: this.number(), physical: this.number(), length: this.number() });
    }
    return extents;
  }
}
