/**
 * The host's end of the connection to a guest's agent. Never trusts what comes from there: the
 * guest's root user could send anything, but can only harm its own sandbox.
 */
import type { Duplex } from "node:stream";
import { AppError, type Clock, type GuestTraffic, type Random } from "../../../domain/index.ts";
import {
  REQUEST,
  FRAME_BYTES,
  FrameReader,
  MARK,
  RESPONSE,
  encode,
  type Frame,
  type Part,
} from "./frames.ts";
import { GuestStream, numberAt, type Sender } from "./guest-stream.ts";

/** Streams that the agent serves at once. */
const MAX_STREAMS = 900;
/** Parts of the log that may wait here. An agent sends less. */
const LOG_BYTES = 1_048_576;
/** Frames that are handled before other guests get their turn. */
const FRAMES_PER_TURN = 2_000;

export interface AgentConnectionDeps {
  readonly clock: Clock;
  readonly random: Random;
  /**
   * Takes a part of the command's log, which begins at this position. The guest sends more when it
   * has resolved.
   */
  readonly onLog: (position: number, bytes: Buffer) => Promise<void> | void;
}

/** A process that was running when this connection was made. */
export interface Found {
  readonly stream: GuestStream;
  readonly pid: number;
  readonly flags: number;
  readonly note: Buffer;
}

/** Values that a guest gets when it continues from a snapshot. */
export interface GuestIdentity {
  readonly epochMs: number;
  readonly entropy: Uint8Array;
  readonly hostName: string;
  /** Contents of the files that are the sandbox's own, such as `hosts`. */
  readonly files: Readonly<Record<string, string>>;
}

export class AgentConnection implements Sender {
  readonly #channel: Duplex;
  readonly #deps: AgentConnectionDeps;
  readonly #streams = new Map<number, GuestStream>();
  readonly #found: Found[] = [];
  readonly #session: Buffer;
  readonly #reader: FrameReader;
  #next = 1;
  #untakenLog = 0;
  /** Bytes that the guest has sent and received since `takeTraffic`. */
  #traffic = { sentBytes: 0, receivedBytes: 0 };
  #isOpen = true;
  /** Responses that the handshake still expects. Undefined once anything else has been sent. */
  #handshakeResponses: number | undefined;
  /** Resolves with the running processes when the agent has responded. Rejects when it is gone. */
  readonly ready: Promise<readonly Found[]>;
  /** Resolves when the connection is closed by either side. */
  readonly closed: Promise<void>;
  #onClosed!: () => void;
  /** Resolves when the guest has its new time, entropy and names. */
  readonly renewed: Promise<void>;
  #onRenewed!: () => void;
  #onReady!: (found: readonly Found[]) => void;
  #onLost!: (error: Error) => void;

  /**
   * @param logFrom position up to which the log is known
   * @param identity for a guest that continues from a snapshot; it gets this before it runs
   */
  constructor(channel: Duplex, deps: AgentConnectionDeps, logFrom = 0, identity?: GuestIdentity) {
    this.#channel = channel;
    this.#deps = deps;
    this.#session = Buffer.from(deps.random.bytes(8));
    this.#reader = new FrameReader(
      ({ type, payload }) =>
        type === RESPONSE.welcome && payload.subarray(0, 8).equals(this.#session),
    );
    this.ready = new Promise((resolve, reject) => {
      this.#onReady = resolve;
      this.#onLost = reject;
    });
    this.ready.catch(() => undefined);
    this.closed = new Promise((resolve) => (this.#onClosed = resolve));
    this.renewed = new Promise((resolve) => (this.#onRenewed = resolve));
    channel.on("data", (bytes: Buffer) => this.#read(bytes));
    channel.on("error", (error: Error) => this.close(error));
    channel.on("close", () => this.close());
    if (channel.destroyed) this.close(channel.errored ?? undefined);
    else channel.write(MARK);
    this.send(REQUEST.hello, 0, encode(this.#session, BigInt(logFrom)));
    if (identity !== undefined) this.renew(identity);
    this.#handshakeResponses = identity === undefined ? 1 : 2;
  }

  get isOpen(): boolean {
    return this.#isOpen;
  }

  send(type: number, stream: number, payload: Uint8Array): void {
    if (!this.#isOpen) return;
    if (payload.length > FRAME_BYTES) {
      throw new AppError("invalid_request", "arguments and environment are over 64 KiB");
    }
    if (type !== REQUEST.input && Buffer.from(payload).includes(MARK)) {
      throw new AppError("invalid_request", "a name or argument has forbidden bytes");
    }
    this.#handshakeResponses = undefined;
    this.#traffic.receivedBytes += payload.length;
    this.#channel.cork();
    this.#channel.write(encode(payload.length, type, stream));
    this.#channel.write(payload);
    this.#channel.uncork();
  }

  drained(): Promise<void> {
    if (!this.#isOpen || !this.#channel.writableNeedDrain) return Promise.resolve();
    return new Promise((resolve) => {
      const done = () => {
        this.#channel.off("drain", done);
        this.#channel.off("close", done);
        resolve();
      };
      this.#channel.on("drain", done);
      this.#channel.on("close", done);
    });
  }

  remove(stream: number): void {
    this.#streams.delete(stream);
  }

  renew({ epochMs, entropy, hostName, files }: GuestIdentity): void {
    const seconds = Math.floor(epochMs / 1_000);
    const nanoseconds = Math.round((epochMs - seconds * 1_000) * 1e6);
    const pairs = Object.entries(files);
    this.send(
      REQUEST.renew,
      0,
      encode(
        ...[BigInt(seconds), BigInt(nanoseconds), entropy.length, entropy, hostName],
        ...[pairs.length, ...pairs.flat()],
      ),
    );
  }

  /** Opens a stream with its first frame. @throws AppError when too many are open */
  open(type: number, ...payload: readonly Part[]): GuestStream {
    if (!this.#isOpen) throw lost();
    if (this.#streams.size >= MAX_STREAMS) {
      throw new AppError("too_many_requests", "the sandbox has too many open streams");
    }
    while (this.#streams.has(this.#next)) this.#next++;
    const stream = new GuestStream(this.#next++, this);
    const bytes = encode(...payload);
    this.#streams.set(stream.id, stream);
    try {
      this.send(type, stream.id, bytes);
    } catch (error) {
      this.#streams.delete(stream.id);
      throw error;
    }
    return stream;
  }

  /** Requests the guest's time. Half of the round trip is the most that the result can be off. */
  async clockOffset(): Promise<{ readonly offsetMs: number; readonly errorMs: number }> {
    const { clock } = this.#deps;
    const before = clock.now();
    const began = clock.monotonic();
    const time = await this.open(REQUEST.clock).started;
    if (time.length < 16) throw unfit();
    const errorMs = (clock.monotonic() - began) / 2;
    const guest = Number(time.readBigInt64LE(0)) * 1_000 + Number(time.readBigInt64LE(8)) / 1e6;
    return { offsetMs: guest - before - errorMs, errorMs };
  }

  /** Adds to the guest's time, at once or spread over a while. */
  adjustClock(byMs: number, isStep: boolean): void {
    const nanoseconds = BigInt(Math.round(byMs * 1e6));
    this.send(REQUEST.adjust, 0, encode(nanoseconds, isStep ? 1 : 0));
  }

  close(cause?: Error): void {
    if (!this.#isOpen) return;
    this.#isOpen = false;
    const error = lost(cause);
    this.#onLost(error);
    for (const stream of this.#streams.values()) stream.fail(error);
    this.#streams.clear();
    this.#channel.destroy();
    this.#onClosed();
  }

  takeTraffic(): GuestTraffic {
    const taken = this.#traffic;
    this.#traffic = { sentBytes: 0, receivedBytes: 0 };
    return taken;
  }

  #read(bytes: Buffer): void {
    this.#traffic.sentBytes += bytes.length;
    try {
      let handled = 0;
      for (const frame of this.#reader.read(bytes)) {
        this.#handle(frame);
        handled++;
      }
      if (handled > FRAMES_PER_TURN) this.#rest();
    } catch (error) {
      this.close(error as Error);
    }
  }

  /** A guest that floods its host with small frames gets no more than its share. */
  #rest(): void {
    this.#channel.pause();
    this.#deps.clock.after(20, () => void this.#channel.resume());
  }

  #handle(frame: Frame): void {
    const { type, stream: id, payload } = frame;
    if (type === RESPONSE.process) this.#find(frame);
    else if (type === RESPONSE.listed) {
      this.#advanceHandshake();
      this.#onReady(this.#found);
    } else if (type === RESPONSE.done && id === 0) {
      this.#advanceHandshake();
      this.#onRenewed();
    } else if (type === RESPONSE.log && payload.length > 8) {
      this.#log(Number(payload.readBigUInt64LE(0)), Buffer.from(payload.subarray(8)));
    } else {
      const stream = this.#streams.get(id);
      if (stream === undefined) return;
      const isTime = type === RESPONSE.time;
      const isLast = stream.hear(isTime ? { ...frame, type: RESPONSE.started } : frame);
      // Ends the wait of a reader who expects more from this stream.
      if (isTime) stream.fail(unfit());
      if (isLast || isTime) this.#streams.delete(id);
    }
  }

  /**
   * Repeats the mark after the handshake. The first mark can overtake the guest kernel's notice
   * that the port is open. The agent then reads an end of file, takes the host for absent until the
   * next mark, and sends neither its log nor its command's exit. The agent drops unread frames
   * before a mark, so the mark is only safe while no request is under way.
   */
  #advanceHandshake(): void {
    if (this.#handshakeResponses === undefined) return;
    if (--this.#handshakeResponses === 0) this.#channel.write(MARK);
  }

  /** @throws Error when the agent sends much more than this side has taken */
  #log(position: number, bytes: Buffer): void {
    this.#untakenLog += bytes.length;
    if (this.#untakenLog > LOG_BYTES) throw new Error("the guest's agent ignores its limits");
    void this.#takeLog(position, bytes).finally(() => (this.#untakenLog -= bytes.length));
  }

  async #takeLog(position: number, bytes: Buffer): Promise<void> {
    try {
      await this.#deps.onLog(position, bytes);
    } catch {
      // A log that can't be kept must not hold up the command.
    }
    this.send(REQUEST.logTaken, 0, encode(BigInt(position + bytes.length)));
  }

  #find({ stream: id, payload }: Frame): void {
    if (this.#found.length >= MAX_STREAMS) return;
    // The agent may still have streams of previous daemons that it does not list: ended processes
    // whose output a program in the background keeps open. So the numbers begin anywhere.
    if (this.#found.length === 0) this.#next = 1 + (this.#session.readUInt32LE(0) >>> 1);
    const stream = new GuestStream(id, this);
    this.#streams.get(id)?.fail(unfit());
    this.#streams.set(id, stream);
    const note = Buffer.from(payload.subarray(8));
    this.#found.push({ stream, pid: numberAt(payload, 0), flags: numberAt(payload, 4), note });
  }
}

const unfit = (): AppError =>
  new AppError(
    "sandbox_unavailable",
    "the response of the sandbox's agent does not fit the request",
  );

const lost = (cause?: Error): AppError =>
  new AppError("sandbox_unavailable", "the connection to the sandbox was lost", { cause });
