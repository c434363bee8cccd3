/** Compresses chunks for the wire, off the event loop, where that saves at least a tenth. */
import { constants, deflateRaw, inflateRaw, zstdCompress, zstdDecompress } from "node:zlib";
import { promisify } from "node:util";

/** Passed in, because the simulator cannot wait for real threads. */
export interface Compressor {
  deflate(bytes: Uint8Array): Promise<Uint8Array>;
  /** @throws when the bytes are invalid or inflate to more than `maxBytes` */
  inflate(bytes: Uint8Array, maxBytes: number): Promise<Uint8Array>;
}

const deflate = promisify(deflateRaw) as (
  bytes: Uint8Array,
  options: { level: number; chunkSize: number },
) => Promise<Uint8Array>;
const inflate = promisify(inflateRaw) as (
  bytes: Uint8Array,
  options: { maxOutputLength: number; chunkSize: number },
) => Promise<Uint8Array>;

/**
 * Allocates a buffer for the whole result: by default zlib returns to the event loop every 16 KiB.
 */
export const zlibCompressor: Compressor = {
  deflate(bytes) {
    // Incompressible data grows by five bytes for each stretch of at most 64 KiB.
    const chunkSize = bytes.length + (bytes.length >> 8) + 64;
    return deflate(bytes, { level: constants.Z_BEST_SPEED, chunkSize });
  },
  inflate: (bytes, maxBytes) =>
    inflate(bytes, { maxOutputLength: maxBytes, chunkSize: maxBytes + 64 }),
};

const [toZstd, fromZstd] = [promisify(zstdCompress), promisify(zstdDecompress)];

/** Takes a third of zlib's time for a guest's memory, and gives smaller results. */
export const zstdCompressor: Compressor = {
  deflate: (bytes) =>
    toZstd(bytes, {
      params: { [constants.ZSTD_c_compressionLevel]: 1 },
      chunkSize: (bytes.length >> 1) + 64,
    }),
  inflate: (bytes, maxBytes) =>
    fromZstd(bytes, {
      maxOutputLength: maxBytes,
      chunkSize: maxBytes + 64,
      // A sender could otherwise demand a window of 128 MiB.
      params: { [constants.ZSTD_d_windowLogMax]: 21 },
    }),
};

/** @returns undefined when the bytes are invalid or inflate to more than `maxBytes` */
export async function inflateChunk(
  compressor: Compressor | undefined,
  bytes: Uint8Array,
  maxBytes: number,
): Promise<Uint8Array | undefined> {
  try {
    return await compressor?.inflate(bytes, maxBytes);
  } catch {
    return undefined;
  }
}

/** A chunk is sent compressed only when at most this share of it remains. */
const WORTH = 0.9;
/** After N incompressible chunks in a row, tries only every Nth chunk. */
const GIVE_UP_CHUNKS = 16;
/** Compresses this much of a chunk first: trying a whole chunk in vain is expensive. */
const SAMPLE_BYTES = 4_096;

/** Compresses the chunks of one artifact for as long as that saves bytes. */
export class Deflater {
  readonly #compressor: Compressor | undefined;
  #vain = 0;
  #seen = 0;

  constructor(compressor: Compressor | undefined) {
    this.#compressor = compressor;
  }

  async deflate(chunk: Uint8Array): Promise<{ bytes: Uint8Array; deflated: boolean }> {
    const plain = { bytes: chunk, deflated: false };
    const seen = this.#seen++;
    if (this.#compressor === undefined) return plain;
    if (this.#vain >= GIVE_UP_CHUNKS && seen % GIVE_UP_CHUNKS !== 0) return plain;
    const sample = chunk.subarray(chunk.length >> 1, (chunk.length >> 1) + SAMPLE_BYTES);
    const isPromising = (await this.#compressor.deflate(sample)).length <= sample.length * WORTH;
    const bytes = isPromising ? await this.#compressor.deflate(chunk) : chunk;
    const isWorth = bytes.length <= chunk.length * WORTH;
    this.#vain = isWorth ? 0 : this.#vain + 1;
    return isWorth ? { bytes, deflated: true } : plain;
  }
}
