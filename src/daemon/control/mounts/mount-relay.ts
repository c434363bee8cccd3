/**
 * Carries the FUSE requests of one served mount. Requests wait while the volume's disk goes to another
 * guest or node. The agent then opens its session again, and decides which requests to repeat. For
 * an agent that opens no session, the relay repeats them. Neither guest is trusted.
 */
import {
  type Clock,
  FUSE_SESSION,
  type GuestMessages,
  backoffMs,
  toSessionEnd,
  isAppError,
} from "../../../domain/index.ts";
import type { VolumeChannel } from "./volume-channel.ts";

const HEAD = { requestBytes: 40, responseBytes: 16, opcodeAt: 4, errorAt: 4, idAt: 8 };
/** FORGET, INIT and BATCH_FORGET. The server keeps no state for them. */
const WITHOUT_RESPONSE = [2, 26, 42];
/** OPEN and CREATE. The id of such a request becomes the file's handle. */
const OPENING = [14, 35];
const RELEASE = 18;
/** As in a session's server. */
const MAX_OPEN_FILES = 65_536;
/** Twice of what an agent has under way. */
const MAX_REQUESTS = 128;
const MAX_RESPONSE_BYTES = 65_536;
const EIO = 5;
/** Agents fail their requests after one or two minutes without any message. No request has this id. */
const KEEP_ALIVE = { id: 2n ** 64n - 1n, ms: 10_000 };
/** Requests fail after this time without a response. */
export const MAX_SILENCE_MS = 120_000;
const RELEASE_ATTEMPTS = 10;
/** These last about as long as a temporary guest waits for a channel. */
const REJOIN_ATTEMPTS = 30;
export const RECONNECT = { firstMs: 50, maxMs: 1_000 };

export type Channel = Pick<VolumeChannel, "messages" | "send" | "close">;

interface RelayDeps {
  readonly clock: Pick<Clock, "after" | "sleep">;
  /** Names the mount's session, so that no guest can name the session of another guest. */
  readonly key: Buffer;
  readonly attach: (onRequest: (request: Uint8Array) => void) => GuestMessages;
  /** @param options.isOptional fails instead of starting a temporary guest */
  readonly connect: (options?: { readonly isOptional: boolean }) => Promise<Channel>;
  /** A process that waits for a response cannot be killed, so a stop shortens the wait. */
  readonly isStopping: () => boolean;
  readonly isSuspended?: () => boolean;
  /** Called when requests begin to fail. */
  readonly onFailure: (cause: unknown) => void;
}

/** Without any of these, a relay connects at the guest's first request. */
export type RelayStart =
  | { readonly channel: Channel }
  /** The relay of the guest's earlier link, whose channel keeps the session until this relay has it. */
  | { readonly previous: MountRelay }
  /** Another daemon has served the mount, whose session may have open files. */
  | { readonly isAdopted: true };

const toBuffer = ({ buffer, byteOffset, length }: Uint8Array) =>
  Buffer.from(buffer, byteOffset, length);

const opensSession = (request: Buffer): boolean =>
  request.readUInt32LE(HEAD.opcodeAt) === FUSE_SESSION.openOpcode;

function toErrorResponse(id: bigint, errno = EIO): Buffer {
  const response = Buffer.alloc(HEAD.responseBytes);
  response.writeUInt32LE(response.length);
  response.writeInt32LE(-errno, HEAD.errorAt);
  response.writeBigUInt64LE(id, HEAD.idAt);
  return response;
}

export class MountRelay {
  readonly link: GuestMessages;
  readonly #deps: RelayDeps;
  readonly #requests = new Map<bigint, Buffer>();
  #channel: Channel | undefined;
  #running: Promise<void> | undefined;
  #isClosed = false;
  #isDisconnected = false;
  /** Requests for an ended session were under way when its channel ended. */
  #session: "none" | "open" | "ended" = "none";
  #holdsLocks = false;
  #openFiles = new Set<bigint>();
  #hasUnknownFiles = false;
  #previous: MountRelay | undefined;
  #released: Promise<void> | undefined;
  #silentMs = 0;
  #timer: { cancel(): void } | undefined;
  #lastError: unknown;

  constructor(deps: RelayDeps, start?: RelayStart) {
    this.#deps = deps;
    this.link = deps.attach((request) => this.#take(Buffer.from(request)));
    void this.link.closed.then(() => {
      this.#isClosed = true;
      this.#timer?.cancel();
      // The channel keeps a session's locks and files, until `disconnect` or `release`.
      if (this.#session === "none" && !this.needsSession) this.disconnect();
    });
    if (start === undefined) return;
    if ("channel" in start) this.#running = this.#run(start.channel);
    else if ("previous" in start) this.#inherit(start.previous);
    else {
      this.#hasUnknownFiles = true;
      this.#running = this.#rejoin().then((channel) => this.#run(channel));
    }
  }

  /** Whether the guest may lose something with the session. Any open file may be a deleted file. */
  get needsSession(): boolean {
    return this.#holdsLocks || this.#openFiles.size > 0 || this.#hasUnknownFiles;
  }

  /** Ends the relay. The server keeps the session's locks for a minute. */
  disconnect(): void {
    this.#isDisconnected = true;
    this.link.close();
    this.#channel?.close();
    this.#dropPrevious();
  }

  /** Counts a response that the guest does not get, such as one to a search of its subpath. */
  noteProgress(): void {
    if (!this.#deps.isStopping()) this.#silentMs = 0;
  }

  #inherit(previous: MountRelay): void {
    this.#holdsLocks = previous.#holdsLocks;
    this.#openFiles = previous.#openFiles;
    this.#hasUnknownFiles = previous.#hasUnknownFiles;
    // A guest may be paused again before its first request.
    this.#previous = previous.#previous ?? previous;
    previous.#previous = undefined;
    if (this.#previous !== previous) previous.disconnect();
    if (!this.needsSession) this.#dropPrevious();
  }

  #dropPrevious(): void {
    this.#previous?.disconnect();
    this.#previous = undefined;
  }

  /** Without a channel, a temporary guest would end, and take the session's deleted files with it. */
  async #rejoin(): Promise<Channel | undefined> {
    const { clock, connect } = this.#deps;
    for (let attempt = 1; attempt <= REJOIN_ATTEMPTS; attempt++) {
      try {
        return await connect({ isOptional: true });
      } catch (error) {
        if (!isAppError(error, "peer_unreachable") || this.#requests.size > 0) break;
      }
      await clock.sleep(backoffMs(RECONNECT, attempt));
      if (this.#isDisconnected || this.#released !== undefined) break;
    }
    return undefined;
  }

  /** Ends the session of a guest that has ended. Never rejects: the locks would expire by themselves. */
  release(): Promise<void> {
    return (this.#released ??= this.#endSession());
  }

  async #endSession(): Promise<void> {
    const { clock, connect, key } = this.#deps;
    const timer = clock.after(MAX_SILENCE_MS, () => this.disconnect());
    this.#dropPrevious();
    void this.#channel?.send(toSessionEnd(key));
    await this.#running;
    // The disk's next guest restores the locks, however much later it starts.
    for (let attempt = 1; attempt <= RELEASE_ATTEMPTS; attempt++) {
      if (!this.needsSession || this.#isDisconnected) break;
      // Open files have ended with the guest that had the disk.
      const isOptional = !this.#holdsLocks;
      this.#channel = await connect({ isOptional }).catch(() => undefined);
      if (this.#isDisconnected || (isOptional && this.#channel === undefined)) break;
      void this.#channel?.send(toSessionEnd(key));
      if ((await this.#channel?.messages.next())?.done === false) break;
      this.#channel?.close();
      await clock.sleep(backoffMs(RECONNECT, attempt));
    }
    timer.cancel();
    this.disconnect();
  }

  #take(request: Buffer): void {
    if (request.length < HEAD.requestBytes || request.readUInt32LE() !== request.length)
      return this.link.close();
    const id = request.readBigUInt64LE(HEAD.idAt);
    if (WITHOUT_RESPONSE.includes(request.readUInt32LE(HEAD.opcodeAt))) return;
    if (opensSession(request)) {
      if (request.length !== FUSE_SESSION.openBytes) return this.link.close();
      this.#deps.key.copy(request, FUSE_SESSION.keyAt, 0, FUSE_SESSION.keyBytes);
      this.#session = "open";
    } else if (this.#session === "ended") return;
    this.#holdsLocks =
      (request.readUInt16LE(FUSE_SESSION.flagsAt) & FUSE_SESSION.flags.holdsLocks) !== 0;
    if (this.#requests.has(id) || this.#requests.size >= MAX_REQUESTS) return this.link.close();
    this.#requests.set(id, request);
    void this.#channel?.send(request);
    this.#watch();
    this.#running ??= this.#run();
  }

  async #run(first?: Channel): Promise<void> {
    const { connect, clock } = this.#deps;
    if (first !== undefined)
      await this.#use(first, this.#isDisconnected || this.#released !== undefined);
    for (let failures = 0; this.#requests.size > 0 && !this.#isClosed;) {
      const hasResponded = await connect().then(
        (channel) => this.#use(channel, this.#isClosed),
        (error: unknown) => void (this.#lastError = error),
      );
      failures = hasResponded === true ? 0 : failures + 1;
      // Once the volume counts as lost, a request gets only one attempt.
      if (this.#silentMs >= MAX_SILENCE_MS) this.#failRequests();
      if (failures > 0) await clock.sleep(backoffMs(RECONNECT, failures));
    }
    this.#running = undefined;
  }

  /** Resolves at the channel's end, with true if any response has come. */
  async #use(channel: Channel, isTooLate: boolean): Promise<boolean> {
    let hasResponded = false;
    if (isTooLate) channel.close();
    this.#channel = channel;
    if (isAppError(this.#lastError, "no_capacity")) this.#lastError = undefined;
    for (const request of this.#requests.values()) void channel.send(request);
    for await (const response of channel.messages) {
      if (response.length < HEAD.responseBytes || response.length > MAX_RESPONSE_BYTES) break;
      const id = toBuffer(response).readBigUInt64LE(HEAD.idAt);
      // This is the response to `toSessionEnd`.
      if (id === 0n && this.#released !== undefined) this.#forgetSession();
      const request = this.#requests.get(id);
      if (request === undefined) break;
      this.#requests.delete(id);
      this.#dropPrevious();
      if (this.#isClosed) continue;
      this.#noteFiles(request, toBuffer(response));
      hasResponded = true;
      this.#silentMs = 0;
      this.#lastError = undefined;
      this.link.send(response);
      await this.link.drained().catch(() => undefined);
    }
    this.#channel = undefined;
    channel.close();
    // A request for a session waits for the next channel by itself.
    const [oldest] = this.#requests.values();
    if (this.#session === "open" && !(this.#requests.size === 1 && oldest && opensSession(oldest)))
      this.#reportEnd(0);
    return hasResponded;
  }

  #noteFiles(request: Buffer, response: Buffer): void {
    const opcode = request.readUInt32LE(HEAD.opcodeAt);
    const hasOpened = OPENING.includes(opcode) && response.readInt32LE(HEAD.errorAt) === 0;
    if (hasOpened && this.#openFiles.size < MAX_OPEN_FILES)
      this.#openFiles.add(request.readBigUInt64LE(HEAD.idAt));
    else if (opcode === RELEASE && request.length >= HEAD.requestBytes + 8)
      this.#openFiles.delete(request.readBigUInt64LE(HEAD.requestBytes));
  }

  #forgetSession(): void {
    this.#holdsLocks = this.#hasUnknownFiles = false;
    this.#openFiles.clear();
  }

  #reportEnd(errno: number): void {
    this.#session = "ended";
    this.#requests.clear();
    if (!this.#isClosed) this.link.send(toErrorResponse(FUSE_SESSION.connectionEnded, errno));
  }

  #watch(): void {
    this.#timer ??= this.#deps.clock.after(KEEP_ALIVE.ms, () => {
      this.#timer = undefined;
      if (this.#requests.size === 0) return;
      if (this.#silentMs > 0 && this.#deps.isStopping()) this.#silentMs = MAX_SILENCE_MS;
      // After a suspension, the guest with the disk may have to wait for memory.
      else if (
        this.#deps.isSuspended?.() === true ||
        isAppError(this.#lastError, "project_suspended") ||
        isAppError(this.#lastError, "no_capacity")
      )
        this.#silentMs = 0;
      this.#silentMs += KEEP_ALIVE.ms;
      if (this.#silentMs === MAX_SILENCE_MS / 2) this.#probe();
      if (this.#silentMs === MAX_SILENCE_MS)
        this.#deps.onFailure(this.#lastError ?? "the guest with its disk does not respond");
      if (this.#silentMs >= MAX_SILENCE_MS) return this.#failRequests();
      this.link.send(toErrorResponse(KEEP_ALIVE.id));
      this.#watch();
    });
  }

  /** A guest that waits for memory keeps its channels, so only a new channel learns of that wait. */
  #probe(): void {
    if (this.#channel === undefined) return;
    this.#deps.connect().then(
      (channel) => channel.close(),
      (error: unknown) => {
        if (isAppError(error, "no_capacity")) this.#silentMs = 0;
      },
    );
  }

  #failRequests(): void {
    this.#channel?.close();
    if (this.#session !== "none") return this.#reportEnd(EIO);
    for (const id of this.#requests.keys()) this.link.send(toErrorResponse(id));
    this.#requests.clear();
  }
}
