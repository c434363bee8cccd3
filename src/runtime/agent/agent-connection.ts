/**
 * The host's end of the connection to a guest's agent. Never trusts what comes from there: the
 * guest's root user could send anything, but can only harm its own sandbox.
 */
import { Socket } from "node:net";
import type { Duplex } from "node:stream";
import {
  AppError,
  type Clock,
  type GuestTraffic,
  LOG_SOURCES,
  withTimeLimit,
  type LogOrigin,
  type Random,
  INTERRUPTED,
} from "../../domain/index.ts";
import { freeBuffer } from "../../system/free-buffer.ts";
import {
  REQUEST,
  FRAME_BYTES,
  SessionReader,
  HEAD_BYTES,
  MARK,
  RESPONSE,
  encode,
  type Frame,
  type Part,
} from "./frames.ts";
import { GuestStream, numberAt, type Sender } from "./guest-stream.ts";
import { ReadPacer } from "./read-pacer.ts";

/** Streams that the agent serves at once. */
const MAX_STREAMS = 900;
/** Streams with a wide window. Their output takes memory here, and delays that of the others. */
const MAX_WIDE_STREAMS = 4;
/** Parts of the log that may wait here. An agent sends less. */
const LOG_BYTES = 1_048_576;
/** Frames that are handled before other guests get their turn. */
const FRAMES_PER_TURN = 2_000;
/** The pause after more frames than that, for each 64 KiB that were read. */
const FLOOD_PAUSE_MS = 20;
/** Smaller frames are no sign of a bulk transfer, such as events that a server sends one by one. */
const BULK_FRAME_BYTES = 4_096;
/** A pause waits no longer than this for the agent, or for the end of its channel. */
const HOLD_MS = 5_000;
/** The first wait for the handshake's response before the agent is woken. Later waits double. */
const WAKE_MS = 500;
const IS_TOOL = 8;
/** Flag of the sandbox's own command among the processes that were found. */
export const IS_MAIN = 4;
/** Flag of a process that was started with `GuestCommand.isMain`. */
export const IS_COMMAND = 32;

/** Streams on which the guest speaks first, and which therefore let it sleep. */
const WAITING_FOR_GUEST: readonly number[] = [REQUEST.accept, REQUEST.networks, REQUEST.folder];

export interface AgentConnectionDeps {
  readonly clock: Clock;
  readonly random: Random;
  /**
   * Takes a part of the command's log, which begins at this position. The guest sends more when it
   * has resolved.
   */
  readonly onLog: (position: number, bytes: Buffer, origin: LogOrigin) => Promise<void> | void;
}

/** A process that was running when this connection was made. */
export interface Found {
  readonly stream: GuestStream;
  readonly pid: number;
  readonly flags: number;
  readonly note: Buffer;
}

/** As in native/guest/agent/cut-connections.h. */
const KEPT_CONNECTIONS = { none: 0, private: 1, all: 2 } as const;

/** Values that a guest gets when it continues from a snapshot. */
export interface GuestIdentity {
  readonly epochMs: number;
  readonly entropy: Uint8Array;
  /** Blank for a guest that keeps its names. */
  readonly hostName: string;
  /** A user has given the host name, which then replaces a name that a program has set. */
  readonly isNameChosen?: boolean;
  /** The guest's connections that are still open: those in private networks, or all. Default: none. */
  readonly keptConnections?: keyof typeof KEPT_CONNECTIONS;
  /** Contents of the files that are the sandbox's own, such as `hosts`. */
  readonly files: Readonly<Record<string, string>>;
}

export class AgentConnection implements Sender {
  #channel: Duplex;
  #transferredBytes = 0;
  #deps: AgentConnectionDeps;
  readonly #streams = new Map<number, GuestStream>();
  readonly #found: Found[] = [];
  readonly #session: Buffer;
  readonly #reader: SessionReader;
  readonly #pacer = new ReadPacer();
  #wideStreams: GuestStream[] = [];
  #next = 1;
  /** Counted apart from other streams, so that each process can have its client. */
  #attachmentCount = 0;
  #untakenLog = 0;
  /** Bytes that the guest has sent and received since `takeTraffic`. */
  #traffic = { sentBytes: 0, receivedBytes: 0 };
  #isOpen = true;
  #lossEvent: string | undefined;
  #isReady = false;
  #receivedBytes = 0;
  #main: GuestStream | undefined;
  /** Frames that wait for the end of a pause. Undefined at other times. */
  #held: Buffer[] | undefined;
  /** Frames that wait while the guest's programs are held. Undefined at other times. */
  #deferred: Buffer[] | undefined;
  #deferredBytes = 0;
  /** Called with each use while the guest sleeps or falls asleep. */
  #onUse: (() => void) | undefined;
  /** Streams for the host's own purposes, which are no use of the guest. */
  readonly #probes = new WeakSet<GuestStream>();
  #isProbing = false;
  #usedAt: number;
  #commandStartedAt = -Infinity;
  /** Responses that the handshake still expects. Undefined once anything else has been sent. */
  #handshakeResponses: number | undefined;
  /** Resolves with the running processes when the agent has responded. Rejects when it is gone. */
  readonly ready: Promise<readonly Found[]>;
  /** Version of the agent's protocol. Known when the connection is ready. */
  protocol = 0;
  /** `KEY=VALUE` that each command gets unless it has its own value. */
  defaultVariables: readonly string[] = [];
  /** Resolves when the connection is closed by either side. */
  readonly closed: Promise<void>;
  readonly #closed = Promise.withResolvers<undefined>();
  #renewed = Promise.withResolvers<undefined>();
  readonly #ready = Promise.withResolvers<readonly Found[]>();

  /**
   * @param logFrom position up to which the log is known
   * @param identity for a guest that continues from a snapshot; it gets this before it runs
   */
  constructor(channel: Duplex, deps: AgentConnectionDeps, logFrom = 0, identity?: GuestIdentity) {
    this.#channel = channel;
    this.#deps = deps;
    this.#usedAt = deps.clock.monotonic();
    this.#session = Buffer.from(deps.random.bytes(8));
    this.#reader = new SessionReader(
      ({ type, payload }) =>
        type === RESPONSE.welcome && payload.subarray(0, 8).equals(this.#session),
    );
    this.ready = this.#ready.promise;
    this.ready.catch(() => undefined);
    this.closed = this.#closed.promise;
    this.#listen(channel);
    // In one write, so that the agent responds to both requests at once.
    channel.cork();
    if (this.#isOpen) channel.write(MARK);
    this.send(REQUEST.hello, 0, encode(this.#session, BigInt(logFrom)));
    if (identity !== undefined) this.renew(identity);
    channel.uncork();
    this.#handshakeResponses = identity === undefined ? 1 : 2;
    this.#wakeUntilReady();
  }

  /** Resolves when the guest has its new time, entropy and names. */
  get renewed(): Promise<void> {
    return this.#renewed.promise;
  }

  /**
   * An agent whose host has left waits for a signal of new input. It misses the signal if the next
   * handshake arrives while the agent still handles the hang-up, and only further input wakes it.
   * Every agent ignores the frame that is sent for this, because no stream has the number 0.
   */
  #wakeUntilReady(): void {
    let timer: ReturnType<Clock["after"]>;
    const wakeAfter = (ms: number) => {
      timer = this.clock.after(ms, () => {
        this.#channel.write(encode(0, REQUEST.forget, 0));
        wakeAfter(2 * ms);
      });
    };
    wakeAfter(WAKE_MS);
    const cancel = () => timer.cancel();
    this.ready.then(cancel, cancel);
  }

  #listen(channel: Duplex): void {
    const onEnd = (error?: Error) => {
      if (channel === this.#channel && this.#held === undefined) this.close(error);
    };
    channel.on("data", (bytes: Buffer) => {
      this.#transferredBytes += bytes.length;
      this.#read(bytes);
      // A socket makes a buffer for each read, and whatever is kept of a frame is a copy.
      if (channel instanceof Socket) freeBuffer(bytes);
    });
    channel.on("error", onEnd);
    channel.on("close", () => onEnd());
    if (channel.destroyed) onEnd(channel.errored ?? undefined);
  }

  get clock(): Clock {
    return this.#deps.clock;
  }

  get random(): Random {
    return this.#deps.random;
  }

  get isOpen(): boolean {
    return this.#isOpen;
  }

  get #isFull(): boolean {
    return this.#streams.size - this.#attachmentCount >= MAX_STREAMS;
  }

  get isReady(): boolean {
    return this.#isReady;
  }

  get receivedBytes(): number {
    return this.#receivedBytes;
  }

  /** Whether somebody waits for the guest, other than for the exit of the sandbox's command. */
  get isAwaited(): boolean {
    return this.#isOpen && (!this.#isReady || this.#awaited().length > 0);
  }

  #awaited(): GuestStream[] {
    return [...this.#streams.values()].filter(
      (stream) => stream.isAwaited && stream !== this.#main,
    );
  }

  /** Time since a user's last request or its last response; 0 while one is awaited. */
  get unusedMs(): number {
    return this.#isInUse() ? 0 : this.#deps.clock.monotonic() - this.#usedAt;
  }

  #isInUse = (): boolean => this.#awaited().some((stream) => !this.#probes.has(stream));

  #noteUse(id: number): void {
    const stream = this.#streams.get(id);
    if (stream === undefined || stream === this.#main || this.#probes.has(stream)) return;
    this.#usedAt = this.#deps.clock.monotonic();
    this.#onUse?.();
  }

  /** The streams that `work` opens before it returns neither keep the guest awake nor wake it. */
  probe<T>(work: () => T): T {
    this.#isProbing = true;
    try {
      return work();
    } finally {
      this.#isProbing = false;
    }
  }

  /** Adds a command that was started after the handshake to the processes of `ready`. */
  setMain({ stream, pid }: Pick<Found, "stream" | "pid">): void {
    this.#main = stream;
    this.#found.push({ stream, pid, flags: IS_MAIN, note: Buffer.alloc(0) });
  }

  noteCommandStart(): void {
    this.#commandStartedAt = this.clock.monotonic();
  }

  /** Time since this connection has started a client's main command. Infinite if it has not. */
  get commandAgeMs(): number {
    return this.clock.monotonic() - this.#commandStartedAt;
  }

  /** Makes the agent send something, unless it still owes the response to the handshake. */
  ping(): void {
    if (this.#isReady) this.send(REQUEST.clock, 0, Buffer.alloc(0));
  }

  get isHeld(): boolean {
    return this.#isOpen && this.#held !== undefined;
  }

  /**
   * Prepares a pause that the readers of processes survive: holds back all further frames, and
   * waits until the agent has the earlier ones, because those still in the channel would end with
   * the VM. Does nothing without such readers, or when the agent does not respond.
   */
  async hold(): Promise<void> {
    if (!this.#isReady || !this.#awaited().some(({ isProcess }) => isProcess)) return;
    if (this.#isFull) return;
    const { started } = this.open(REQUEST.clock);
    this.#held = [];
    if (!(await this.#succeedsInTime(started))) this.release();
  }

  /**
   * Like `hold`, but all streams survive, and new ones wait for the guest's next VM.
   * @param onUse called with each use until `release` or `resume`
   * @returns false, and holds nothing, when the guest is in use or its agent does not respond
   */
  async holdForSleep(onUse: () => void, { evenInUse = false } = {}): Promise<boolean> {
    if (!this.#isReady || (this.#isInUse() && !evenInUse) || this.#isFull) return false;
    const { started } = this.open(REQUEST.clock);
    this.#held = [];
    this.#onUse = onUse;
    if (await this.#succeedsInTime(started)) return true;
    this.release();
    return false;
  }

  /**
   * Asks the agent to keep the guest's programs from running. It reads nothing but a renewal then,
   * so further frames wait for `releasePrograms`.
   * @param checksConnections lengthens the hold, but spares the copies of a guest without connections
   * the search for cut connections
   * @returns the stream that ends with the agent's response
   */
  holdPrograms(limitMs: number, checksConnections = false): GuestStream {
    const open = () => this.open(REQUEST.hold, limitMs, Number(checksConnections));
    const stream = this.#sendAhead(() => this.probe(open));
    this.#deferred = [];
    this.#deferredBytes = 0;
    return stream;
  }

  /** Does nothing unless `holdPrograms` was called. */
  releasePrograms(identity: GuestIdentity): void {
    const deferred = this.#deferred;
    if (deferred === undefined) return;
    this.#deferred = undefined;
    this.#sendAhead(() => this.renew(identity));
    if (this.#isOpen && deferred.length > 0) this.#channel.write(Buffer.concat(deferred));
  }

  /** The frames of `work` pass those that wait for the end of a pause. */
  #sendAhead<T>(work: () => T): T {
    const held = this.#held;
    this.#held = undefined;
    try {
      return work();
    } finally {
      this.#held = held;
    }
  }

  /** Sends what was held back. Call it when the pause has failed. */
  release(): void {
    const held = this.#held;
    if (held === undefined) return;
    this.#held = undefined;
    this.#onUse = undefined;
    if (this.#channel.destroyed) this.close();
    else if (held.length > 0) this.#channel.write(Buffer.concat(held));
  }

  /**
   * Reads the rest of a paused guest's channel after the end of its VM. Of a pause, only processes
   * remain.
   */
  async park(): Promise<void> {
    const channel = this.#channel;
    const ended = new Promise((resolve) => channel.once("close", resolve));
    if (!channel.destroyed && !(await this.#succeedsInTime(ended))) this.close();
    for (const stream of this.#streams.values()) {
      if (this.#onUse !== undefined && !this.#probes.has(stream)) continue;
      if (stream.isProcess) stream.onPause?.(this.#toLossError());
      else stream.drop(this.#toLossError());
    }
  }

  /**
   * Continues a parked connection over the channel of the guest's new VM. There is no handshake:
   * for the agent, its host has never left.
   */
  resume(channel: Duplex, onLog: AgentConnectionDeps["onLog"], identity: GuestIdentity): void {
    const held = this.#held ?? [];
    this.#channel = channel;
    this.#transferredBytes = 0;
    this.#lossEvent = undefined;
    this.#deps = { ...this.#deps, onLog };
    this.#renewed = Promise.withResolvers();
    this.#held = [];
    this.#deferred = undefined;
    this.renew(identity);
    this.#held = [...this.#held, ...held];
    this.#listen(channel);
    this.release();
  }

  /** Gives a guest of the warm pool to a sandbox, for which its earlier use does not count. */
  handOver(identity: GuestIdentity): void {
    this.#usedAt = this.#deps.clock.monotonic();
    this.takeTraffic();
    this.#renewed = Promise.withResolvers();
    // The guest stays in its VM, so the agent need not search for cut connections.
    this.renew({ ...identity, keptConnections: "all" });
  }

  async #succeedsInTime(awaited: Promise<unknown>): Promise<boolean> {
    const succeeds = awaited.then(
      () => true,
      () => false,
    );
    return (await withTimeLimit(succeeds, { clock: this.#deps.clock, ms: HOLD_MS })) ?? false;
  }

  /** Bytes that were exchanged with the guest's present VM. */
  get transferredBytes(): number {
    return this.#transferredBytes;
  }

  /** Bytes that wait for the guest. */
  get backlog(): number {
    if (this.#held !== undefined) return this.#held.length * FRAME_BYTES;
    return this.#deferred === undefined ? this.#channel.writableLength : this.#deferredBytes;
  }

  /** Sends parts ahead until the rest fits into a frame, and lacks the mark. @returns the rest */
  #sendParts(payload: Uint8Array): Buffer {
    for (let rest = Buffer.from(payload.buffer, payload.byteOffset, payload.length); ;) {
      const mark = rest.indexOf(MARK);
      const length = Math.min(FRAME_BYTES, mark < 0 ? rest.length : mark + MARK.length / 2);
      if (length === rest.length) return rest;
      this.send(REQUEST.part, 0, rest.subarray(0, length));
      rest = rest.subarray(length);
    }
  }

  send(type: number, stream: number, payload: Uint8Array): void {
    if (!this.#isOpen) return;
    const isData = type === REQUEST.input || type === REQUEST.message;
    if (type === REQUEST.message || type === REQUEST.networks) payload = this.#sendParts(payload);
    if (payload.length > FRAME_BYTES) {
      throw new AppError("invalid_request", "the names and values of the request are over 64 KiB");
    }
    if (!isData && Buffer.from(payload).includes(MARK)) {
      throw new AppError("invalid_request", "a name or argument has forbidden bytes");
    }
    this.#handshakeResponses = undefined;
    if (type !== REQUEST.adjust) this.#traffic.receivedBytes += payload.length;
    this.#transferredBytes += payload.length;
    this.#noteUse(stream);
    const frame = encode(payload.length, type, stream, payload);
    if (this.#held !== undefined) return void this.#held.push(frame);
    if (this.#deferred !== undefined) {
      this.#deferredBytes += frame.length;
      return void this.#deferred.push(frame);
    }
    const channel = this.#channel;
    // The parts of a large input share one system call.
    if (isData && channel.writableCorked === 0) {
      channel.cork();
      process.nextTick(() => channel.uncork());
    }
    channel.write(frame, (error) => {
      if (!error && channel instanceof Socket) freeBuffer(frame);
    });
  }

  drained(): Promise<void> {
    const channel = this.#channel;
    if (!this.#isOpen || channel.destroyed || !channel.writableNeedDrain) return Promise.resolve();
    return new Promise((resolve) => {
      const done = () => {
        channel.off("drain", done);
        channel.off("close", done);
        resolve();
      };
      channel.on("drain", done);
      channel.on("close", done);
    });
  }

  reserveWideWindow(stream: GuestStream): boolean {
    this.#wideStreams = this.#wideStreams.filter(({ isOver }) => !isOver);
    if (this.#wideStreams.length >= MAX_WIDE_STREAMS) return false;
    this.#wideStreams.push(stream);
    return true;
  }

  remove(stream: number): void {
    this.#streams.delete(stream);
  }

  renew(identity: GuestIdentity): void {
    const {
      epochMs,
      entropy,
      hostName,
      files,
      isNameChosen = false,
      keptConnections = "none",
    } = identity;
    const seconds = Math.floor(epochMs / 1_000);
    const nanoseconds = Math.round((epochMs - seconds * 1_000) * 1e6);
    const pairs = Object.entries(files);
    this.send(
      REQUEST.renew,
      0,
      encode(
        ...[BigInt(seconds), BigInt(nanoseconds), entropy.length, entropy, hostName],
        ...[pairs.length, ...pairs.flat(), Number(isNameChosen), KEPT_CONNECTIONS[keptConnections]],
      ),
    );
  }

  /** Opens a stream with its first frame. @throws AppError when too many are open */
  open(type: number, ...payload: readonly Part[]): GuestStream {
    if (!this.#isOpen) throw this.#toLossError();
    const isProbe = this.#isProbing || type === REQUEST.clock;
    if (this.isHeld && (isProbe || this.#onUse === undefined)) {
      // The command of an attachment runs already, so its client must wait for the resume.
      const meta = type === REQUEST.attach ? { reason: INTERRUPTED } : {};
      throw new AppError("sandbox_unavailable", "the sandbox is being paused", { meta });
    }
    const isAttachment = type === REQUEST.attach;
    const isFull = isAttachment ? this.#attachmentCount >= MAX_STREAMS : this.#isFull;
    if (isFull && type !== REQUEST.hold) {
      throw new AppError("too_many_requests", "the sandbox has too many open streams");
    }
    while (this.#streams.has(this.#next)) this.#next++;
    const stream = new GuestStream(this.#next++, this, {
      isProcess: type === REQUEST.start || isAttachment,
      isAwaited: !WAITING_FOR_GUEST.includes(type),
    });
    const bytes = encode(...payload);
    if (isProbe) this.#probes.add(stream);
    this.#streams.set(stream.id, stream);
    try {
      this.send(type, stream.id, bytes);
    } catch (error) {
      this.#streams.delete(stream.id);
      throw error;
    }
    if (isAttachment) {
      this.#attachmentCount++;
      void stream.over.then(() => this.#attachmentCount--);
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

  /** @param cause an AppError is what the streams fail with */
  close(cause?: Error): void {
    if (!this.#isOpen) return;
    this.#isOpen = false;
    const error = cause instanceof AppError ? cause : this.#toLossError(cause);
    this.#ready.reject(error);
    for (const stream of this.#streams.values()) stream.fail(error);
    this.#streams.clear();
    this.#channel.destroy();
    this.#closed.resolve(undefined);
  }

  /** Tells the streams why the connection is about to end. @param event such as `was paused` */
  announceLoss(event: string): void {
    this.#lossEvent = event;
  }

  #toLossError(cause?: Error): AppError {
    const lost = lostConnectionError(cause);
    if (this.#lossEvent === undefined) return lost;
    const text = `${lost.message}, because the sandbox ${this.#lossEvent}`;
    return new AppError(lost.code, text, { meta: lost.meta });
  }

  takeTraffic(): GuestTraffic {
    const taken = this.#traffic;
    this.#traffic = { sentBytes: 0, receivedBytes: 0 };
    return taken;
  }

  #read(bytes: Buffer): void {
    this.#traffic.sentBytes += bytes.length;
    this.#receivedBytes += bytes.length;
    try {
      let handled = 0;
      let isBulk = false;
      for (const frame of this.#reader.read(bytes)) {
        this.#handle(frame);
        handled++;
        if (frame.payload.length < BULK_FRAME_BYTES) continue;
        isBulk ||= this.#streams.get(frame.stream)?.isBulk === true;
      }
      // A guest that floods its host with small frames gets no more than its share.
      if (handled > FRAMES_PER_TURN) this.#pause(FLOOD_PAUSE_MS * Math.ceil(bytes.length / 65_536));
      else if (isBulk) this.#pause(this.#pacer.pauseAfter(bytes.length));
    } catch (error) {
      this.close(error as Error);
    }
  }

  #pause(ms: number): void {
    if (ms === 0) return;
    const channel = this.#channel.pause();
    this.#deps.clock.after(ms, () => void channel.resume());
  }

  #handle(frame: Frame): void {
    const { type, stream: id, payload } = frame;
    if (type === RESPONSE.welcome) this.protocol = numberAt(payload, 8);
    else if (type === RESPONSE.process) this.#find(frame);
    else if (type === RESPONSE.listed) {
      this.#advanceHandshake();
      this.#isReady = true;
      // A tool would wait for the rest of its lost daemon's upload, and hold that upload's space.
      for (const { stream, flags } of this.#found) if ((flags & IS_TOOL) !== 0) stream.endInput();
      this.#ready.resolve(this.#found);
    } else if (type === RESPONSE.done && id === 0) {
      this.#advanceHandshake();
      this.#renewed.resolve(undefined);
    } else if (type === RESPONSE.log && payload.length > 8) {
      // In place of a stream's number, the frame has the source and the age of its bytes.
      const origin = {
        source: LOG_SOURCES[id & 3] ?? "stdout",
        atMs: this.clock.now() - (id >>> 2),
      };
      this.#log(Number(payload.readBigUInt64LE(0)), Buffer.from(payload.subarray(8)), origin);
    } else {
      const stream = this.#streams.get(id);
      if (stream === undefined) return;
      this.#noteUse(id);
      const isTime = type === RESPONSE.time;
      const isLast = stream.hear(isTime ? { ...frame, type: RESPONSE.started } : frame);
      // Ends the wait of a reader who expects more from this stream.
      if (isTime) stream.fail(AFTER_TIME);
      // The host's own checks are no traffic of the sandbox, so an idle one has none.
      if (isTime && this.#probes.has(stream))
        this.#traffic.sentBytes = Math.max(
          0,
          this.#traffic.sentBytes - HEAD_BYTES - payload.length,
        );
      if (isLast || isTime) this.#streams.delete(id);
      // The guest of a base snapshot waits for this before it powers off.
      if (isLast && stream === this.#main) this.send(REQUEST.forget, id, Buffer.alloc(0));
    }
  }

  /**
   * Repeats the mark after the handshake. The first mark can overtake the guest kernel's notice
   * that the port is open. The agent may then read an end of file, take the host for absent
   * until the next mark, and send neither its log nor its command's exit. The agent drops unread
   * frames before a mark, so the mark is only safe while no request is under way.
   */
  #advanceHandshake(): void {
    if (this.#handshakeResponses === undefined) return;
    if (--this.#handshakeResponses === 0) this.#channel.write(MARK);
  }

  /** @throws Error when the agent sends much more than this side has taken */
  #log(position: number, bytes: Buffer, origin: LogOrigin): void {
    this.#untakenLog += bytes.length;
    if (this.#untakenLog > LOG_BYTES) throw new Error("the guest's agent ignores its limits");
    void this.#takeLog(position, bytes, origin).finally(() => (this.#untakenLog -= bytes.length));
  }

  async #takeLog(position: number, bytes: Buffer, origin: LogOrigin): Promise<void> {
    try {
      await this.#deps.onLog(position, bytes, origin);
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
    const stream = new GuestStream(id, this, { isProcess: true, isAwaited: false });
    if ((numberAt(payload, 4) & IS_MAIN) !== 0) this.#main = stream;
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

/** Shared, because each check of a clock would otherwise capture a stack. */
const AFTER_TIME = unfit();

export const lostConnectionError = (cause?: Error): AppError =>
  new AppError("sandbox_unavailable", "the connection to the sandbox was lost", {
    cause,
    meta: { reason: INTERRUPTED },
  });
