/**
 * Sends messages to all members, on a permanent stream to each. The connection identifies the
 * sender, so messages need no signature, and each member receives them once.
 */
import type { Stream } from "@libp2p/interface";
import type { Clock } from "../../domain/index.ts";
import type { PeerId, Topic } from "../ports/ports.ts";
import { FrameWriter, MESSAGE, encodeFrame, followMessages } from "./frames.ts";
import { TOPICS } from "./protocols.ts";

/**
 * Limit for data that waits for a slow peer. The peer misses later messages and fetches the changes
 * itself.
 */
const MAX_QUEUED_BYTES = 1024 * 1024;
/** Number of messages that may wait for a stream to open. */
const MAX_WAITING = 64;
/** Pause after a stream could not be opened. The peer's version may not know the protocol. */
const RETRY_MS = 5_000;
/**
 * After this time without any message, a peer may be behind a broken link whose connection looks
 * open. The failure detector probes one peer per second, so in a large cluster healthy peers also
 * exchange messages rarely.
 */
const SILENT_MS = { least: 30_000, perPeer: 2_000 } as const;

export interface Message {
  readonly topic: Topic;
  readonly body: Uint8Array;
}

export interface DirectDeps {
  readonly clock: Clock;
  /** Opens a new stream to the peer. @throws when that fails */
  readonly open: (peer: PeerId) => Promise<Stream>;
  readonly isLinkBroken: (peer: PeerId) => boolean;
  /** Called for each peer that cannot be reached directly. */
  readonly onUnsent: (message: Message, peer: PeerId) => void;
}

export class DirectStreams {
  readonly #deps: DirectDeps;
  readonly #writers = new Map<PeerId, FrameWriter>();
  /** Streams that are being opened, and the messages that wait for them. */
  readonly #opening = new Map<PeerId, Message[]>();
  /** Peers whose stream could not be opened recently. */
  readonly #refused = new Set<PeerId>();
  /** Connected peers, with the monotonic time of their last message. */
  readonly #heard = new Map<PeerId, number>();

  constructor(deps: DirectDeps) {
    this.#deps = deps;
  }

  /** Notes that the peer has sent something. */
  heard(peer: PeerId): void {
    if (this.#heard.has(peer)) this.#heard.set(peer, this.#deps.clock.monotonic());
  }

  /** Infinity if the peer was never heard on its current connection. */
  silentMs(peer: PeerId): number {
    return this.#deps.clock.monotonic() - (this.#heard.get(peer) ?? -Infinity);
  }

  onPeer(peer: PeerId, connected: boolean): void {
    if (connected) this.#heard.set(peer, this.#deps.clock.monotonic());
    else this.#heard.delete(peer);
  }

  isInReach(peer: PeerId): boolean {
    const limitMs = Math.max(SILENT_MS.least, SILENT_MS.perPeer * this.#heard.size);
    return (
      this.silentMs(peer) <= limitMs && !this.#refused.has(peer) && !this.#deps.isLinkBroken(peer)
    );
  }

  publish(message: Message, peers: readonly PeerId[]): void {
    // The message is encoded once for all peers.
    const frame = encodeFrame(MESSAGE, TOPICS.indexOf(message.topic), message.body);
    for (const peer of peers) {
      const writer = this.#writers.get(peer);
      if (!this.isInReach(peer)) this.#deps.onUnsent(message, peer);
      else if (writer?.isOpen === true) writer.offer(frame, MAX_QUEUED_BYTES);
      else this.#wait(peer, message);
    }
  }

  /** Calls back with each message of a stream that a peer has opened. */
  receive(
    stream: Stream,
    limit: () => number,
    onMessage: (message: Message) => void,
    onEnd: (reason: unknown) => void,
  ): void {
    const onBody = (number: number, body: Uint8Array) => {
      const topic = TOPICS[number];
      if (topic !== undefined) onMessage({ topic, body });
    };
    followMessages(stream, limit, onBody, onEnd);
  }

  #wait(peer: PeerId, message: Message): void {
    const waiting = this.#opening.get(peer);
    if (waiting === undefined) void this.#open(peer, [message]);
    else if (waiting.length < MAX_WAITING) waiting.push(message);
  }

  async #open(peer: PeerId, waiting: Message[]): Promise<void> {
    this.#opening.set(peer, waiting);
    try {
      const stream = await this.#deps.open(peer);
      const writer = new FrameWriter(stream);
      this.#writers.set(peer, writer);
      const forget = () => {
        if (this.#writers.get(peer) === writer) this.#writers.delete(peer);
      };
      stream.addEventListener("close", forget, { once: true });
      for (const { topic, body } of waiting) {
        writer.offer(encodeFrame(MESSAGE, TOPICS.indexOf(topic), body), MAX_QUEUED_BYTES);
      }
    } catch {
      this.#refused.add(peer);
      this.#deps.clock.after(RETRY_MS, () => this.#refused.delete(peer));
      for (const message of waiting) this.#deps.onUnsent(message, peer);
    } finally {
      this.#opening.delete(peer);
    }
  }
}
