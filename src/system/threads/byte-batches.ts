/**
 * Passes a stream of bytes to another thread. It reads ahead while that thread is busy, and sends
 * all that has arrived in one message, because a message costs more than a chunk's copy.
 */
import { freeBuffer } from "../free-buffer.ts";

const MAX_BATCH_BYTES = 524_288;
const MAX_BATCH_CHUNKS = 256;

/** An argument for a call to the other thread, which takes the memory of the batches. */
export class ByteBatches implements AsyncIterable<readonly Uint8Array[]> {
  readonly #source: AsyncIterable<Uint8Array>;

  /** @param source each chunk need only be valid until the next one is requested */
  constructor(source: AsyncIterable<Uint8Array>) {
    this.#source = source;
  }

  async *[Symbol.asyncIterator](): AsyncGenerator<readonly Uint8Array[], void> {
    const batch: Uint8Array[] = [];
    const state = { bytes: 0, isEnded: false, hasLeft: false };
    let [onAdded, onTaken] = [(): void => undefined, (): void => undefined];
    const read = async (): Promise<void> => {
      try {
        for await (const chunk of this.#source) {
          batch.push(new Uint8Array(chunk));
          state.bytes += chunk.length;
          onAdded();
          const isFull = state.bytes >= MAX_BATCH_BYTES || batch.length >= MAX_BATCH_CHUNKS;
          if (isFull && !state.hasLeft) await new Promise<void>((resolve) => (onTaken = resolve));
          if (state.hasLeft) return;
        }
      } finally {
        state.isEnded = true;
        onAdded();
      }
    };
    const reading = read();
    // The source's error follows the bytes before it, and does not concern a reader that has left.
    const settled = reading.catch(() => undefined);
    try {
      while (!state.isEnded || batch.length > 0) {
        if (batch.length === 0) await new Promise<void>((resolve) => (onAdded = resolve));
        if (batch.length === 0) continue;
        state.bytes = 0;
        onTaken();
        yield batch.splice(0);
      }
      await reading;
    } finally {
      state.hasLeft = true;
      onTaken();
      await settled;
    }
  }
}

/** The other thread's side. Each chunk is only valid until the next one is requested. */
export async function* readBatches(
  batches: AsyncIterable<readonly Uint8Array[]>,
): AsyncGenerator<Uint8Array, void> {
  for await (const batch of batches) {
    yield* batch;
    batch.forEach(freeBuffer);
  }
}
