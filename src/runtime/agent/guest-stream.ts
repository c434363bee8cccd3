/**
 * One stream of a guest's agent: a process, a file, a socket or an operation. The agent sends no
 * more than this side has granted, so that a slow reader stops only its own stream.
 */
import { AppError, type Clock, type ProcessEnd } from "../../domain/index.ts";
import { errnoText } from "../../system/errno-text.ts";
import { freeBuffer, isWholeBuffer } from "../../system/free-buffer.ts";
import { REQUEST, FRAME_BYTES, MARK, RESPONSE, encode, type Frame } from "./frames.ts";

/** Output that the agent may send before it is read. */
const WINDOW_BYTES = 262_144;
/** The same for a few bulk transfers of each guest. */
const WIDE_WINDOW_BYTES = 1_048_576;
/** The window does not limit the number of parts, so from this number on small ones are joined. */
const MAX_SMALL_PARTS = 256;
const SMALL_PART_BYTES = 4_096;
const PART_BYTES = FRAME_BYTES / 2;
/**
 * Input that the agent has not passed on yet, before a further part. Its own limit is 512 KiB, of
 * which a process may have half from the previous daemon.
 */
const INPUT_BYTES = { process: 262_144, other: 524_288 - PART_BYTES };
/** Output in a row, without input in between, after which a stream counts as a bulk transfer. */
const BULK_BYTES = 1_048_576;
/** Passing output on costs the same for few bytes as for many, so a large part waits for more. */
const GATHER = { fromBytes: 65_536, toBytes: WIDE_WINDOW_BYTES / 2, ms: 10 };

export interface Output {
  readonly from: "output" | "errors";
  readonly bytes: Buffer;
}

/** How a stream ended. `error` is the guest's error number, 0 for none. */
export interface StreamEnd extends ProcessEnd {
  readonly error: number;
}

export const toProcessEnd = ({ error: _error, ...end }: StreamEnd): ProcessEnd => end;

export interface Sender {
  readonly clock: Pick<Clock, "after">;
  /** Copies the payload. */
  send(type: number, stream: number, payload: Uint8Array): void;
  /** Resolves when the connection can take more. */
  drained(): Promise<void>;
  /** Whether the stream may have a wide window until it ends. */
  reserveWideWindow(stream: GuestStream): boolean;
  /** Ignores the stream from now on. */
  remove(stream: number): void;
}

export class GuestStream {
  readonly id: number;
  readonly isProcess: boolean;
  /** Called when the guest was paused, and this stream goes on afterwards. */
  onPause: ((error: Error) => void) | undefined;
  /** The message is only valid during the call. */
  onMessage: ((message: Buffer) => void) | undefined;
  /** Called with the bytes of input that the guest has passed on. */
  onTaken: ((bytes: number) => void) | undefined;
  /** Set when the host kills the process at a timeout that the agent does not know. */
  isPastDeadline = false;
  #isAwaited: boolean;
  readonly #connection: Sender;
  readonly #queue: Output[] = [];
  #outputSinceInput = 0;
  #granted = 0;
  /** Output that was read, and that the agent has no new credit for yet. */
  #owed = 0;
  /** Credit is kept back after `forget`, because it would undo that. */
  #isForgotten = false;
  #untaken = 0;
  #end: StreamEnd | undefined;
  #failure: Error | undefined;
  #wake: (() => void)[] = [];
  /** Resolves with the payload of the agent's first response, or rejects. */
  readonly started: Promise<Buffer>;
  /** Resolves with its end; undefined when the connection failed before. */
  readonly over: Promise<StreamEnd | undefined>;
  readonly #over = Promise.withResolvers<StreamEnd | undefined>();
  /** Requests within the stream, whose responses come in their order. */
  #requests: { resolve: (response: Buffer) => void; reject: (error: Error) => void }[] = [];
  readonly #started = Promise.withResolvers<Buffer>();

  constructor(id: number, connection: Sender, kind: { isProcess: boolean; isAwaited: boolean }) {
    this.id = id;
    this.isProcess = kind.isProcess;
    this.#isAwaited = kind.isAwaited;
    this.#connection = connection;
    this.started = this.#started.promise;
    this.started.catch(() => undefined);
    this.over = this.#over.promise;
  }

  get isOver(): boolean {
    return this.#end !== undefined || this.#failure !== undefined;
  }

  /** False for a process that nobody reads, and for a listener without a connection. */
  get isAwaited(): boolean {
    return this.#isAwaited;
  }

  /** Whether this file or socket sends much without being asked, so that latency hardly matters. */
  get isBulk(): boolean {
    return !this.isProcess && this.#outputSinceInput >= BULK_BYTES;
  }

  /** Handles a frame. Returns true when it was the stream's last one. */
  hear({ type, payload }: Frame): boolean {
    switch (type) {
      case RESPONSE.started:
        this.#started.resolve(Buffer.from(payload));
        return false;
      case RESPONSE.message:
        this.onMessage?.(payload);
        return false;
      case RESPONSE.watched: {
        const requested = this.#requests.shift();
        if (requested === undefined) this.#started.resolve(Buffer.from(payload));
        else requested.resolve(Buffer.from(payload));
        return false;
      }
      case RESPONSE.output:
      case RESPONSE.errors:
        if (payload.length > this.#granted) throw new Error("the guest's agent ignores its limits");
        this.#granted -= payload.length;
        this.#outputSinceInput += payload.length;
        this.#enqueue(type === RESPONSE.errors && this.isProcess ? "errors" : "output", payload);
        break;
      case RESPONSE.taken:
        this.#untaken = Math.max(0, this.#untaken - numberAt(payload, 0));
        this.onTaken?.(numberAt(payload, 0));
        break;
      case RESPONSE.exited:
        this.#end = this.#readExit(payload);
        break;
      case RESPONSE.done:
        this.#end = { code: numberAt(payload, 4), signal: 0, error: numberAt(payload, 0) };
        this.#started.reject(new GuestError(this.#end.error, this.#end.code));
        break;
      default:
        return false;
    }
    this.#notify();
    if (this.#end === undefined) return false;
    this.#finish(new GuestError(this.#end.error));
    return true;
  }

  #readExit(payload: Buffer): StreamEnd {
    const end = { code: numberAt(payload, 0), signal: numberAt(payload, 4), error: 0 };
    const hasTimedOut = numberAt(payload, 8) !== 0 || (this.isPastDeadline && end.signal !== 0);
    return hasTimedOut ? { ...end, timed_out: true } : end;
  }

  /** @param payload may be a view of the received block, which is only valid during this call */
  #enqueue(from: Output["from"], payload: Buffer): void {
    const queue = this.#queue;
    const at =
      queue.length < MAX_SMALL_PARTS ? -1 : queue.findLastIndex((output) => output.from === from);
    const last = at < 0 ? undefined : queue[at]?.bytes;
    if (last !== undefined && last.length < SMALL_PART_BYTES) {
      queue[at] = { from, bytes: Buffer.concat([last, payload]) };
    } else queue.push({ from, bytes: isWholeBuffer(payload) ? payload : Buffer.from(payload) });
  }

  /** Ends the stream because its connection is gone. */
  fail(error: Error): void {
    if (this.isOver) return;
    this.#failure = error;
    this.#notify();
    this.#finish(error);
  }

  #finish(error: Error): void {
    this.#started.reject(error);
    this.#over.resolve(this.#end);
    for (const { reject } of this.#requests.splice(0)) reject(error);
  }

  /** Sends a request that belongs to the stream. */
  request(type: number, payload: Uint8Array): Promise<Buffer> {
    return new Promise((resolve, reject) => {
      if (this.isOver) return reject(this.#failure ?? new GuestError(0));
      this.#connection.send(type, this.id, payload);
      this.#requests.push({ resolve, reject });
    });
  }

  /**
   * Yields the output in order, until the stream ends. The bytes belong to the reader.
   * @param window bytes that the agent may send before they are read
   * @throws the connection's failure
   */
  async *output(window = WINDOW_BYTES): AsyncGenerator<Output, StreamEnd> {
    this.#grant(window);
    for (;;) {
      for (let next = this.#shift(); next !== undefined; next = this.#shift()) {
        const { length } = next.bytes;
        yield next;
        this.#owed += length;
        if (window < WIDE_WINDOW_BYTES && this.isBulk && this.#connection.reserveWideWindow(this)) {
          this.#owed += WIDE_WINDOW_BYTES - window;
          window = WIDE_WINDOW_BYTES;
        }
        // Each credit interrupts the guest, so it covers several parts.
        const isDue = this.#owed >= window / (window < WIDE_WINDOW_BYTES ? 4 : 2);
        if (isDue && !this.#isForgotten && !this.isOver) this.#grant(0);
      }
      if (this.#failure !== undefined) throw this.#failure;
      if (this.#end !== undefined) return this.#end;
      await this.#change();
      if (this.isBulk && window === WIDE_WINDOW_BYTES) await this.#gather();
    }
  }

  async #gather(): Promise<void> {
    const queued = () => this.#queue.reduce((sum, { bytes }) => sum + bytes.length, 0);
    if (queued() < GATHER.fromBytes) return;
    const time = { isUp: false };
    const timer = this.#connection.clock.after(GATHER.ms, () => {
      time.isUp = true;
      this.#notify();
    });
    while (!time.isUp && !this.isOver && queued() < GATHER.toBytes) await this.#change();
    timer.cancel();
  }

  /** Takes the next part. Those of a bulk transfer are joined. */
  #shift(): Output | undefined {
    if (!this.isBulk || this.#queue.length < 2) return this.#queue.shift();
    const parts = this.#queue.splice(0).map(({ bytes }) => bytes);
    const bytes = Buffer.concat(parts);
    parts.forEach(freeBuffer);
    return { from: "output", bytes };
  }

  /** Reads all output. @throws AppError payload_too_large when it is over `limit` bytes */
  async collect(limit = 64 * 1_048_576): Promise<{ bytes: Buffer; end: StreamEnd }> {
    const parts: Buffer[] = [];
    let size = 0;
    const output = this.output();
    for (;;) {
      const next = await output.next();
      if (next.done === true) return { bytes: Buffer.concat(parts), end: next.value };
      size += next.value.bytes.length;
      if (size > limit) {
        this.drop();
        const what = `the sandbox's response is over ${limit / 1_048_576} MiB: ask for less`;
        throw new AppError("payload_too_large", what);
      }
      parts.push(next.value.bytes);
    }
  }

  /**
   * Sends input as fast as the guest takes it.
   * @returns false when the stream has ended
   */
  async write(bytes: Uint8Array): Promise<boolean> {
    const limit = this.isProcess ? INPUT_BYTES.process : INPUT_BYTES.other;
    for (let from = 0; from < bytes.length;) {
      while (!this.isOver && this.#untaken >= limit) await this.#change();
      if (this.isOver) return false;
      let part = Buffer.from(bytes.buffer, bytes.byteOffset + from, partSize(bytes.length - from));
      const mark = part.indexOf(MARK);
      if (mark >= 0) part = part.subarray(0, mark + MARK.length / 2);
      this.#untaken += part.length;
      this.#outputSinceInput = 0;
      from += part.length;
      this.#connection.send(REQUEST.input, this.id, part);
      if (from === bytes.length || this.#untaken >= limit) await this.#connection.drained();
    }
    return !this.isOver;
  }

  /**
   * Sends all input, and returns the result of `reading`, which reads this stream meanwhile.
   * @throws the input's error, after dropping the stream; the connection's failure
   */
  async feed<T>(
    input: AsyncIterable<Uint8Array> | Iterable<Uint8Array>,
    reading: Promise<T>,
  ): Promise<T> {
    // The connection may fail while input is awaited, and an unhandled rejection ends the daemon.
    reading.catch(() => undefined);
    try {
      for await (const part of input) if (!(await this.write(part))) break;
    } catch (error) {
      // A process would wait for more input for good. A file would take the end for its completion.
      if (this.isProcess) this.endInput();
      this.drop();
      throw error;
    }
    this.endInput();
    return reading;
  }

  endInput(): void {
    if (!this.isOver) this.#connection.send(REQUEST.inputEnd, this.id, Buffer.alloc(0));
  }

  /** Ends a file, socket or watch. The agent does not report the end of a dropped stream. */
  drop(reason: Error = new GuestError(0)): void {
    if (this.isOver) return;
    this.forget();
    this.#connection.remove(this.id);
    this.fail(reason);
  }

  /** Throws further output away. A process continues, everything else ends: use `drop` there. */
  forget(): void {
    this.#isAwaited = false;
    this.#isForgotten = true;
    if (!this.isOver) this.#connection.send(REQUEST.forget, this.id, Buffer.alloc(0));
  }

  control(type: number, ...numbers: readonly number[]): void {
    if (!this.isOver) this.#connection.send(type, this.id, encode(...numbers));
  }

  /** Undoes `forget`. The agent still has the credit that it had. */
  hearAgain(): void {
    this.#grant(0);
  }

  /** Any credit makes the agent send output again. */
  #grant(bytes: number): void {
    const credit = bytes + this.#owed;
    this.#owed = 0;
    this.#isForgotten = false;
    this.#isAwaited = true;
    this.#granted += credit;
    this.control(REQUEST.credit, credit);
  }

  #notify(): void {
    for (const wake of this.#wake.splice(0)) wake();
  }

  #change(): Promise<void> {
    return new Promise((resolve) => this.#wake.push(resolve));
  }
}

const partSize = (left: number): number => Math.min(PART_BYTES, left);

export const numberAt = (payload: Buffer, at: number): number =>
  payload.length >= at + 4 ? payload.readUInt32LE(at) : 0;

/** An error that the guest's kernel reported. `step` shows how far the start of a process came. */
export class GuestError extends Error {
  readonly errno: number;
  readonly step: number;

  constructor(errno: number, step = 0) {
    super(`the guest reports: ${errnoText(errno)}`);
    this.errno = errno;
    this.step = step;
  }
}
