/**
 * Carries the FUSE requests of one served mount. A request is kept until its response, and waits
 * while the volume's disk goes to another guest or node. Neither guest is trusted.
 */
import { type Clock, type GuestMessages, backoffMs } from "../../../domain/index.ts";
import type { VolumeChannel } from "./volume-channel.ts";

const HEAD = { requestBytes: 40, responseBytes: 16, opcodeAt: 4, errorAt: 4, idAt: 8 };
/** FORGET, INIT and BATCH_FORGET. The server keeps no state for them. */
const WITHOUT_RESPONSE = [2, 26, 42];
/** Twice of what an agent has under way. */
const MAX_REQUESTS = 128;
const MAX_RESPONSE_BYTES = 65_536;
const EIO = 5;
/** The agent fails its requests after a minute without any message. No request has this id. */
const KEEP_ALIVE = { id: 2n ** 64n - 1n, ms: 10_000 };
/** Requests fail after this time without a response. */
export const MAX_SILENCE_MS = 120_000;
export const RECONNECT = { firstMs: 50, maxMs: 1_000 };

type Channel = Pick<VolumeChannel, "messages" | "send" | "close">;

interface RelayDeps {
  readonly clock: Pick<Clock, "after" | "sleep">;
  readonly attach: (onRequest: (request: Uint8Array) => void) => GuestMessages;
  readonly connect: () => Promise<Channel>;
  /** A process that waits for a response cannot be killed, so a stop shortens the wait. */
  readonly isStopping: () => boolean;
  /** Called when requests begin to fail. */
  readonly onFailure: (cause: unknown) => void;
}

const toBuffer = ({ buffer, byteOffset, length }: Uint8Array) =>
  Buffer.from(buffer, byteOffset, length);

function toErrorResponse(id: bigint): Buffer {
  const response = Buffer.alloc(HEAD.responseBytes);
  response.writeUInt32LE(response.length);
  response.writeInt32LE(-EIO, HEAD.errorAt);
  response.writeBigUInt64LE(id, HEAD.idAt);
  return response;
}

export class MountRelay {
  readonly link: GuestMessages;
  readonly #deps: RelayDeps;
  readonly #requests = new Map<bigint, Buffer>();
  #channel: Channel | undefined;
  #isRunning = false;
  #isClosed = false;
  #silentMs = 0;
  #timer: { cancel(): void } | undefined;
  #lastError: unknown;

  /** @param first without this channel, the relay connects at the guest's first request */
  constructor(deps: RelayDeps, first?: Channel) {
    this.#deps = deps;
    this.link = deps.attach((request) => this.#take(Buffer.from(request)));
    void this.link.closed.then(() => {
      this.#isClosed = true;
      this.#requests.clear();
      this.#timer?.cancel();
      this.#channel?.close();
    });
    if (first !== undefined) void this.#run(first);
  }

  #take(request: Buffer): void {
    if (request.length < HEAD.requestBytes || request.readUInt32LE() !== request.length)
      return this.link.close();
    const id = request.readBigUInt64LE(HEAD.idAt);
    if (WITHOUT_RESPONSE.includes(request.readUInt32LE(HEAD.opcodeAt))) return;
    if (this.#requests.has(id) || this.#requests.size >= MAX_REQUESTS) return this.link.close();
    this.#requests.set(id, request);
    void this.#channel?.send(request);
    this.#watch();
    if (!this.#isRunning) void this.#run();
  }

  async #run(first?: Channel): Promise<void> {
    const { connect, clock } = this.#deps;
    this.#isRunning = true;
    if (first !== undefined) await this.#use(first);
    for (let failures = 0; this.#requests.size > 0;) {
      const hasResponded = await connect().then(
        (channel) => this.#use(channel),
        (error: unknown) => void (this.#lastError = error),
      );
      failures = hasResponded === true ? 0 : failures + 1;
      // Once the volume counts as lost, a request gets only one attempt.
      if (this.#silentMs >= MAX_SILENCE_MS) this.#failRequests();
      if (failures > 0) await clock.sleep(backoffMs(RECONNECT, failures));
    }
    this.#isRunning = false;
  }

  /** Resolves at the channel's end, with true if any response has come. */
  async #use(channel: Channel): Promise<boolean> {
    let hasResponded = false;
    if (this.#isClosed) channel.close();
    this.#channel = channel;
    for (const request of this.#requests.values()) void channel.send(request);
    for await (const response of channel.messages) {
      if (response.length < HEAD.responseBytes || response.length > MAX_RESPONSE_BYTES) break;
      if (!this.#requests.delete(toBuffer(response).readBigUInt64LE(HEAD.idAt))) break;
      hasResponded = true;
      this.#silentMs = 0;
      this.#lastError = undefined;
      this.link.send(response);
      await this.link.drained().catch(() => undefined);
    }
    this.#channel = undefined;
    channel.close();
    return hasResponded;
  }

  #watch(): void {
    this.#timer ??= this.#deps.clock.after(KEEP_ALIVE.ms, () => {
      this.#timer = undefined;
      if (this.#requests.size === 0) return;
      if (this.#silentMs > 0 && this.#deps.isStopping()) this.#silentMs = MAX_SILENCE_MS;
      this.#silentMs += KEEP_ALIVE.ms;
      if (this.#silentMs === MAX_SILENCE_MS)
        this.#deps.onFailure(this.#lastError ?? "the guest with its disk does not respond");
      if (this.#silentMs >= MAX_SILENCE_MS) return this.#failRequests();
      this.link.send(toErrorResponse(KEEP_ALIVE.id));
      this.#watch();
    });
  }

  #failRequests(): void {
    this.#channel?.close();
    for (const id of this.#requests.keys()) this.link.send(toErrorResponse(id));
    this.#requests.clear();
  }
}
