/**
 * Reads the next chunks for a guest that reads sequentially, while that guest is busy with the last
 * ones. It takes only what the store has intact: anything else is left to the guest's own request.
 */
import { CHUNK_SIZE_BYTES, listChunks } from "../../domain/core.ts";
import { realClock as clock } from "../../system/clock.ts";
import type { ReadBuffers } from "./read-buffers.ts";
import type { ByteRange, ServedImage } from "./served-image.ts";

/** The start of a program has few runs of this length, so it reads little in vain. */
const MIN_RUN_BYTES = 2 * 1024 * 1024;
/** One read of the store: 1 MiB. */
const BATCH_CHUNKS = 16;
/** Another batch is read when fewer chunks than this lie ahead of the guest. */
const MIN_CHUNKS_AHEAD = 2 * BATCH_CHUNKS;
/** The batches of a guest that has stopped are dropped after this time. */
const KEEP_MS = 1_000;

interface Batch {
  /** The index of its first chunk, and the index after its last. */
  readonly first: number;
  readonly end: number;
  readonly scratch: Buffer;
  readonly chunks: Promise<ReadonlyMap<number, Buffer>>;
  /** The replies that need its memory, and one more while new requests may use it. */
  users: number;
}

export interface ChunksAhead {
  /** By index. They may include chunks that were not requested. */
  readonly chunks: Promise<Map<number, Buffer>>;
  /** Call this when the reply no longer needs the chunks. */
  readonly release: () => void;
}

export class ReadAhead {
  readonly #image: ServedImage;
  readonly #buffers: ReadBuffers;
  /** In ascending order. */
  #batches: Batch[] = [];
  /** The bytes that the guest has requested without a jump. */
  #run = { start: 0, end: 0 };
  #timer: { cancel(): void } | undefined;

  constructor(image: ServedImage, buffers: ReadBuffers) {
    this.#image = image;
    this.#buffers = buffers;
  }

  /** Call this for each request, in their order. */
  take({ offset, length }: ByteRange): ChunksAhead {
    const end = offset + length;
    const used = this.#batches.filter(
      (batch) => offset < batch.end * CHUNK_SIZE_BYTES && end > batch.first * CHUNK_SIZE_BYTES,
    );
    for (const batch of used) batch.users++;
    if (offset === this.#run.end || used.length > 0) {
      this.#run.end = Math.max(this.#run.end, end);
      this.#dropBefore(this.#run.end / CHUNK_SIZE_BYTES);
    } else {
      this.stop();
      this.#run = { start: offset, end };
    }
    return {
      chunks: Promise.all(used.map(({ chunks }) => chunks)).then(
        (all) => new Map(all.flatMap((chunks) => [...chunks])),
      ),
      release: () => used.forEach((batch) => this.#release(batch)),
    };
  }

  /** Call this after a reply, which would otherwise share the processor with these reads. */
  advance(): void {
    const { start, end } = this.#run;
    if (end - start < MIN_RUN_BYTES) return;
    this.#timer?.cancel();
    this.#timer = clock.after(KEEP_MS, () => this.stop());
    const next = Math.floor(end / CHUNK_SIZE_BYTES);
    for (let first = this.#batches.at(-1)?.end ?? next; first < next + MIN_CHUNKS_AHEAD;) {
      const offset = first * CHUNK_SIZE_BYTES;
      const left = this.#image.manifest.sizeBytes - offset;
      const scratch = left > 0 ? this.#buffers.takeSpare(BATCH_CHUNKS) : undefined;
      if (scratch === undefined) return;
      const indexes = listChunks(offset, Math.min(left, BATCH_CHUNKS * CHUNK_SIZE_BYTES));
      const chunks = this.#image.readStored(indexes, scratch);
      this.#batches.push({ first, end: first + BATCH_CHUNKS, scratch, chunks, users: 1 });
      first += BATCH_CHUNKS;
    }
  }

  /** Drops all batches, until the guest has made another long run. */
  stop(): void {
    this.#timer?.cancel();
    this.#run.start = this.#run.end;
    this.#dropBefore(Infinity);
  }

  #dropBefore(index: number): void {
    for (const batch of this.#batches) if (batch.end <= index) this.#release(batch);
    this.#batches = this.#batches.filter(({ end }) => end > index);
  }

  #release(batch: Batch): void {
    // The disk may still be writing to the buffer.
    if (--batch.users === 0) void batch.chunks.then(() => this.#buffers.giveBack(batch.scratch));
  }
}
