/**
 * Multiplexes requests and responses over one permanent stream per direction. Frames have a length,
 * a kind and a number, so many requests can be in progress. A stream carries requests from the side
 * that opened it, and the responses to them.
 */
import type { Stream, StreamMessageEvent } from "@libp2p/interface";
import { AppError, type Clock } from "../../domain/index.ts";
import { FrameSplitter } from "../../system/frame-splitter.ts";
import {
  FAILURE,
  HEAD_BYTES,
  REQUEST,
  RESPONSE,
  decodeFrame,
  frameHead,
  readBodyLength,
  type Frame,
} from "../channels/frames.ts";
import { decodeFailure, encodeFailure, unreachable } from "../ports/failure.ts";
import { OversizedFrame } from "./oversized-frame.ts";
import { send } from "./send.ts";

/** Frame without a response. Its number is the topic's. */
export const MESSAGE = 4;
/** Far above a page of values or a few chunks. */
export const FRAME_BYTES = 8 * 1024 * 1024;
/** Limit for data that waits for a slow peer. Further requests wait until there is less. */
const QUEUED_BYTES = 4 * 1024 * 1024;
/** Requests of one peer that are handled at once. Others wait, and too many more are refused. */
const SERVED_AT_ONCE = 64;
const MAX_WAITING = 1_024;

/** Reading throws AppError wire_invalid for a frame over the limit. */
const createSplitter = (limit: () => number): FrameSplitter =>
  new FrameSplitter({
    headBytes: HEAD_BYTES,
    measure(bytes, start) {
      const length = readBodyLength(bytes, start);
      if (length > limit()) throw new OversizedFrame(length, bytes.subarray(start + HEAD_BYTES));
      return HEAD_BYTES + length;
    },
  });

/** Encodes a frame that may be sent to many streams. */
export const encodeFrame = (kind: number, number: number, body: Uint8Array): Uint8Array =>
  Buffer.concat([frameHead(kind, number, body.length), body]);

/** Writes frames. Combines frames of the same moment, and respects the stream's backpressure. */
export class FrameWriter {
  readonly #stream: Stream;
  #queue: Uint8Array[] = [];
  #queuedBytes = 0;
  #writing = false;
  #drainWaiters: (() => void)[] = [];

  constructor(stream: Stream) {
    this.#stream = stream;
  }

  /**
   * Resolves when little enough data is waiting for more to be produced. @throws AppError
   * wire_invalid
   */
  async write(kind: number, number: number, body: Uint8Array): Promise<void> {
    if (body.length > FRAME_BYTES) {
      throw new AppError("wire_invalid", `a frame of ${body.length} bytes is over the limit`);
    }
    this.#put(frameHead(kind, number, body.length), body);
    if (this.#queuedBytes > QUEUED_BYTES) {
      await new Promise<void>((resolve) => this.#drainWaiters.push(resolve));
    }
  }

  /** Skips the frame if the queued bytes would exceed the given limit. */
  offer(frame: Uint8Array, max: number): void {
    if (this.#queuedBytes + frame.length <= max) this.#put(frame);
  }

  get isOpen(): boolean {
    return this.#stream.status === "open";
  }

  #put(...parts: Uint8Array[]): void {
    this.#queue.push(...parts);
    for (const { length } of parts) this.#queuedBytes += length;
    if (this.#writing) return;
    this.#writing = true;
    queueMicrotask(() => void this.#flush());
  }

  async #flush(): Promise<void> {
    try {
      while (this.#queue.length > 0) {
        const bytes = Buffer.concat(this.#queue.splice(0));
        this.#queuedBytes = 0;
        if (this.#stream.status !== "open") return;
        await send(this.#stream, bytes);
        for (const resolve of this.#drainWaiters.splice(0)) resolve();
      }
    } catch (error) {
      this.#stream.abort(asError(error));
    } finally {
      this.#writing = false;
      for (const resolve of this.#drainWaiters.splice(0)) resolve();
    }
  }
}

/** Calls back with each frame, and once with the reason when the stream ends. */
function follow(
  stream: Stream,
  onFrame: (frame: Frame) => void,
  onEnd: (reason: unknown) => void,
  limit: () => number = () => FRAME_BYTES,
): void {
  const splitter = createSplitter(limit);
  let hasEnded = false;
  const end = (reason: unknown) => {
    if (hasEnded) return;
    hasEnded = true;
    stream.removeEventListener("message", onMessage);
    onEnd(reason);
  };
  // Uses events, because iterating over the stream would add a queue and several ticks per piece.
  const onMessage = ({ data }: StreamMessageEvent) => {
    try {
      const bytes = data instanceof Uint8Array ? data : data.subarray();
      for (const frame of splitter.read(bytes)) onFrame(decodeFrame(frame));
    } catch (error) {
      stream.abort(asError(error));
      end(error);
    }
  };
  const onClosed = () => end(new Error("the stream has ended"));
  stream.addEventListener("close", ({ error }) => end(error ?? new Error("the stream has ended")));
  stream.addEventListener("remoteCloseWrite", onClosed);
  stream.addEventListener("message", onMessage);
  if (stream.readStatus !== "readable" && stream.readStatus !== "paused") queueMicrotask(onClosed);
}

export const asError = (thrown: unknown): Error =>
  thrown instanceof Error ? thrown : new Error(String(thrown));

interface PendingRequest {
  readonly resolve: (body: Uint8Array) => void;
  readonly reject: (error: unknown) => void;
}

/** Client side of a stream. */
export class Caller {
  readonly #peer: string;
  readonly #stream: Stream;
  readonly #writer: FrameWriter;
  readonly #clock: Clock;
  readonly #waiting = new Map<number, PendingRequest>();
  #next = 1;
  #ended = false;

  constructor(peer: string, stream: Stream, clock: Clock, onEnd: (reason: unknown) => void) {
    this.#peer = peer;
    this.#stream = stream;
    this.#clock = clock;
    this.#writer = new FrameWriter(stream);
    follow(
      stream,
      (frame) => this.#hear(frame),
      (reason) => {
        this.#ended = true;
        for (const { reject } of this.#waiting.values()) {
          reject(unreachable(peer, "has cut the connection", reason));
        }
        this.#waiting.clear();
        onEnd(reason);
      },
    );
  }

  get isOpen(): boolean {
    return !this.#ended && this.#stream.status === "open";
  }

  /** @throws AppError peer_unreachable, the signal's reason, and errors of the remote handler */
  request(body: Uint8Array, timeoutMs: number, signal?: AbortSignal): Promise<Uint8Array> {
    return new Promise((resolve, reject) => {
      const number = this.#next++ >>> 0;
      const onAbort = () => finish(() => reject(asError(signal?.reason)));
      const finish = (settle: () => void) => {
        timer.cancel();
        signal?.removeEventListener("abort", onAbort);
        this.#waiting.delete(number);
        settle();
      };
      const timer = this.#clock.after(timeoutMs, () =>
        finish(() => reject(unreachable(this.#peer, `did not respond within ${timeoutMs} ms`))),
      );
      if (signal?.aborted === true) return onAbort();
      signal?.addEventListener("abort", onAbort);
      this.#waiting.set(number, {
        resolve: (response) => finish(() => resolve(response)),
        reject: (error) => finish(() => reject(asError(error))),
      });
      if (!this.isOpen) {
        return finish(() => reject(unreachable(this.#peer, "has cut the connection")));
      }
      this.#writer
        .write(REQUEST, number, body)
        .catch((error: unknown) => finish(() => reject(asError(error))));
    });
  }

  #hear({ kind, number, body }: Frame): void {
    const waiting = this.#waiting.get(number);
    if (kind === RESPONSE) waiting?.resolve(body);
    else if (kind === FAILURE) waiting?.reject(decodeFailure(this.#peer, body));
  }
}

/** Server side of a stream. Handles requests concurrently. */
export function serve(
  stream: Stream,
  handle: (body: Uint8Array) => Promise<Uint8Array>,
  onEnd: (reason: unknown) => void,
  limit: () => number = () => FRAME_BYTES,
): void {
  const writer = new FrameWriter(stream);
  const waiting: Frame[] = [];
  let served = 0;
  const response = async ({ number, body }: Frame): Promise<void> => {
    try {
      await writer.write(RESPONSE, number, await handle(body));
    } catch (error) {
      await writer.write(FAILURE, number, encodeFailure(error));
    } finally {
      served--;
      const next = waiting.shift();
      if (next !== undefined) begin(next);
    }
  };
  const begin = (frame: Frame): void => {
    served++;
    void response(frame);
  };
  follow(
    stream,
    (frame) => {
      if (frame.kind !== REQUEST) return;
      if (served < SERVED_AT_ONCE) return begin(frame);
      if (waiting.length < MAX_WAITING) return void waiting.push(frame);
      const error = new AppError("too_many_requests", "too many requests are waiting on this node");
      void writer.write(FAILURE, frame.number, encodeFailure(error));
    },
    onEnd,
    limit,
  );
}

/** Calls back with each message of a stream that carries no requests. */
export function followMessages(
  stream: Stream,
  limit: () => number,
  onMessage: (number: number, body: Uint8Array) => void,
  onEnd: (reason: unknown) => void,
): void {
  const onFrame = ({ kind, number, body }: Frame) => {
    if (kind === MESSAGE) onMessage(number, body);
  };
  follow(stream, onFrame, onEnd, limit);
}
