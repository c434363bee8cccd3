/**
 * Carries layers from one thread to another through a ring of shared memory. Messages name the
 * pieces, and acknowledgements release their memory, so the ring limits how far the writer gets
 * ahead. Positions count from the pipe's first byte and never wrap.
 */
import assert from "node:assert";
import { MessageChannel } from "node:worker_threads";
import type { Piece } from "./layers/layer-content.ts";
import { copyInto, type Lend } from "../formats/compression/pieces.ts";
import { deserializeError, type SerializedError, type PipeEnd } from "./rootfs-messages.ts";

type Message =
  | {
      kind: "piece";
      layer: number;
      start: number;
      length: number;
      blobBytes: number;
      wantsAck: boolean;
    }
  | { kind: "end"; layer: number; error: SerializedError | undefined };

export function createPipe(memory: SharedArrayBuffer): { writing: PipeEnd; reading: PipeEnd } {
  const { port1, port2 } = new MessageChannel();
  return { writing: { memory, port: port1 }, reading: { memory, port: port2 } };
}

const closedError = () => new Error("another thread of the build has ended");

export class PipeWriter {
  readonly #end: PipeEnd;
  #written = 0;
  #ackRequestedAt = 0;
  #released = 0;
  #isClosed = false;
  #wake: (() => void) | undefined;

  constructor(end: PipeEnd) {
    this.#end = end;
    end.port.on("message", (position: number) => {
      this.#released = position;
      this.#wake?.();
    });
    end.port.on("close", () => {
      this.#isClosed = true;
      this.#wake?.();
    });
  }

  /** Waits for free space in the ring. A piece that begins there is sent without a copy. */
  readonly lend: Lend = async (bytes) => {
    const { memory } = this.#end;
    const size = memory.byteLength;
    assert(bytes * 4 <= size, "a piece fits into the ring beside the unacknowledged ones");
    const left = size - (this.#written % size);
    if (left < bytes) this.#written += left;
    while (!this.#isClosed && this.#written + bytes - this.#released > size) {
      await new Promise<void>((resolve) => (this.#wake = resolve));
    }
    if (this.#isClosed) throw closedError();
    return Buffer.from(memory, this.#written % size, bytes);
  };

  async write(layer: number, bytes: Uint8Array, blobBytes = 0): Promise<void> {
    const { length } = bytes;
    if (bytes.buffer !== this.#end.memory) copyInto(await this.lend(length), 0, bytes);
    const start = this.#written;
    this.#written += length;
    // Each acknowledgement wakes this thread, so only four are requested per round of the ring.
    const wantsAck = this.#written - this.#ackRequestedAt >= this.#end.memory.byteLength / 4;
    if (wantsAck) this.#ackRequestedAt = this.#written;
    this.#post({ kind: "piece", layer, start, length, blobBytes, wantsAck });
  }

  /** Ends a layer. The reader gets the error after the pieces before it. */
  end(layer: number, error?: SerializedError): void {
    this.#post({ kind: "end", layer, error });
  }

  #post(message: Message): void {
    this.#end.port.postMessage(message);
  }
}

/** Reads one layer at a time, from whichever pipe has it. Each pipe has its layers in order. */
export class PipeReader {
  readonly #pending: { message: Message; from: PipeEnd }[] = [];
  #open: number;
  #wake: (() => void) | undefined;

  constructor(ends: readonly PipeEnd[]) {
    this.#open = ends.length;
    for (const from of ends) {
      from.port.on("message", (message: Message) => {
        this.#pending.push({ message, from });
        this.#wake?.();
      });
      from.port.on("close", () => {
        this.#open--;
        this.#wake?.();
      });
    }
  }

  /** Waits for a layer to begin. Returns undefined when the pipes are closed and empty. */
  async nextLayer(): Promise<number | undefined> {
    while (this.#pending.length === 0 && this.#open > 0) await this.#changed();
    return this.#pending[0]?.message.layer;
  }

  async *read(layer: number): AsyncGenerator<Piece> {
    for (;;) {
      const { message, from } = await this.#take(layer);
      if (message.kind === "end") {
        if (message.error !== undefined) throw deserializeError(message.error);
        return;
      }
      const { start, length, blobBytes, wantsAck } = message;
      yield { bytes: Buffer.from(from.memory, start % from.memory.byteLength, length), blobBytes };
      if (wantsAck) from.port.postMessage(start + length);
    }
  }

  async #take(layer: number): Promise<{ message: Message; from: PipeEnd }> {
    for (;;) {
      const index = this.#pending.findIndex(({ message }) => message.layer === layer);
      const [found] = index < 0 ? [] : this.#pending.splice(index, 1);
      if (found !== undefined) return found;
      if (this.#open === 0) throw closedError();
      await this.#changed();
    }
  }

  #changed(): Promise<void> {
    return new Promise((resolve) => (this.#wake = resolve));
  }
}
