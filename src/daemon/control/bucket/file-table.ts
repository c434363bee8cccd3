/**
 * A file's table: its chunk manifest, and where each chunk lies in the bucket packs. A request for each
 * chunk of 64 KiB would be slow and expensive, so packs are large, and readers request ranges.
 *
 * Encoding (little-endian): u32 length of the manifest, the manifest, and for each chunk three u32:
 * the pack's position in the index, the offset and the length. All are zero for a hole.
 */
import { hash } from "node:crypto";
import {
  AppError,
  chunkCount,
  decodeChunkManifest,
  encodeChunkManifest,
  type ChunkManifest,
} from "../../../domain/index.ts";
import type { ObjectRange } from "./object-store.ts";

const PLACE_BYTES = 12;
/** Reading this much in vain is cheaper than a second request. */
const MAX_GAP_BYTES = 256 * 1024;

/** The first byte of a chunk's encrypted content. */
export const CHUNK_ENCODINGS = { plain: 0, deflated: 1 } as const;

export interface Place extends ObjectRange {
  readonly pack: number;
}

/** One request, and the chunks in its response. */
export interface BucketPackRead extends Place {
  readonly indexes: readonly number[];
}

export class FileTable {
  readonly manifest: ChunkManifest;
  readonly #places: Buffer;

  constructor(manifest: ChunkManifest, places?: Buffer) {
    this.manifest = manifest;
    this.#places = places ?? Buffer.alloc(chunkCount(manifest) * PLACE_BYTES);
  }

  /** @throws AppError artifact_corrupt if the table is that of another file */
  static decode(bytes: Buffer, digest: string): FileTable {
    const end = 4 + bytes.readUInt32LE(0);
    const manifest = bytes.subarray(4, end);
    if (`sha256:${hash("sha256", manifest)}` !== digest) {
      throw new AppError("artifact_corrupt", `the bucket's manifest does not match ${digest}`);
    }
    return new FileTable(decodeChunkManifest(manifest), bytes.subarray(end));
  }

  encode(): Buffer {
    const manifest = encodeChunkManifest(this.manifest);
    const head = Buffer.alloc(4);
    head.writeUInt32LE(manifest.length);
    return Buffer.concat([head, manifest, this.#places]);
  }

  get(index: number): Place {
    const field = (n: number) => this.#places.readUInt32LE(index * PLACE_BYTES + 4 * n);
    return { pack: field(0), start: field(1), length: field(2) };
  }

  set(index: number, { pack, start, length }: Place): void {
    for (const [n, value] of [pack, start, length].entries()) {
      this.#places.writeUInt32LE(value, index * PLACE_BYTES + 4 * n);
    }
  }

  /** Groups chunks that lie close together. Leaves out holes. */
  planReads(indexes: readonly number[]): BucketPackRead[] {
    const sorted = indexes
      .map((index) => ({ index, place: this.get(index) }))
      .filter(({ place }) => place.length > 0)
      .sort((a, b) => a.place.pack - b.place.pack || a.place.start - b.place.start);
    const reads: { pack: number; start: number; length: number; indexes: number[] }[] = [];
    for (const { index, place } of sorted) {
      const { pack, start, length } = place;
      const last = reads.at(-1);
      if (last?.pack === pack && start <= last.start + last.length + MAX_GAP_BYTES) {
        last.length = start + length - last.start;
        last.indexes.push(index);
      } else reads.push({ pack, start, length, indexes: [index] });
    }
    return reads;
  }
}
