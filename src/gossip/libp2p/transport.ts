/** Implements `Transport` with libp2p: TCP, pre-shared key, noise, yamux, identify, gossipsub. */
import type { GossipSub } from "@chainsafe/libp2p-gossipsub";
import { noise } from "@libp2p/noise";
import { identify } from "@libp2p/identify";
import type { Connection, Stream } from "@libp2p/interface";
import { multiaddr } from "@multiformats/multiaddr";
import { createLibp2p, type Libp2p } from "libp2p";
import { AppError, isAppError, untilAborted, withTimeLimit } from "../../domain/index.ts";
import { addressesToPublish } from "../members/addresses.ts";
import { Counts } from "../ports/counts.ts";
import type {
  PeerId,
  PeerLiveness,
  PeerRequestOptions,
  Protocol,
  QuarantinedMessage,
  RequestOptions,
  Topic,
  Traffic,
  Transport,
  Verdict,
} from "../ports/ports.ts";
import { Quarantine } from "../ports/quarantine.ts";
import { createThrottle } from "../ports/throttle.ts";
import { DirectStreams, type Message } from "./direct.ts";
import { Caller, FRAME_BYTES, asError, serve } from "./frames.ts";
import { DIALLING, Links, listeners, tcpForMembers, withoutPeer, type Listeners } from "./links.ts";
import { muxer } from "./muxer.ts";
import { networkKey } from "./network-key.ts";
import { OversizedFrame } from "./oversized-frame.ts";
import type { TransportOptions } from "./options.ts";
import { Libp2pPipes } from "./pipes.ts";
import { MESSAGES, PIPES, PROTOCOLS, protocolId } from "./protocols.ts";
import { TOPIC_PREFIX, followTopics, forgetScores, pubsub } from "./pubsub.ts";
import { Relays } from "./relays.ts";
import { TrafficMeter } from "./traffic.ts";
import { warmCipher } from "./warm-cipher.ts";

type Handler = (from: PeerId, body: Uint8Array) => Promise<Uint8Array>;

/** A batch of changes has at most half this size. */
const MESSAGE_BYTES = 256 * 1024;
/**
 * Every member is connected to every other one. libp2p's default of 300 would break larger
 * clusters.
 */
const MAX_CONNECTIONS = 10_000;
const MAX_UNAUTHENTICATED_PEERS = 16;
const UNAUTHENTICATED_MS = 30_000;
const UNAUTHENTICATED_FRAME_BYTES = 64 * 1024;
/** Time for sending the remaining responses before an unwanted connection is closed. */
const CUT_MS = 1_000;
const STREAM_MS = 5_000;
/**
 * A peer that was heard within this time is up, whatever others claim. A node is declared dead only
 * after a longer silence.
 */
const JUST_HEARD_MS = 2_500;

type Node = Libp2p<{ pubsub: GossipSub; listeners: Listeners }>;

export async function createTransport(options: TransportOptions): Promise<Transport> {
  const transport = new Libp2pTransport(options);
  await transport.start();
  return transport;
}

/** The cipher is prepared once per process. */
let cipherWarm = false;

class Libp2pTransport implements Transport {
  readonly #options: TransportOptions;
  readonly #handlers = new Map<Protocol, Handler>();
  readonly #topics = new Map<Topic, (from: PeerId, body: Uint8Array) => Verdict>();
  /** By peer and protocol: the stream for this node's requests, or its opening. */
  readonly #callers = new Map<string, Promise<Caller>>();
  /** Ends the waits for new streams, which a peer that hangs would hold for a whole dial. */
  readonly #streamWaits = new Map<AbortController, PeerId>();
  readonly #counts = new Counts();
  readonly #traffic = new TrafficMeter();
  readonly #listeners = new Set<(peer: PeerId, connected: boolean) => void>();
  /** Kept here, because libp2p formats the names of all connections at each query. */
  readonly #connected = new Set<PeerId>();
  readonly #links: Links;
  readonly #quarantine: Quarantine;
  /** Errors whose message is already in the quarantine. */
  readonly #blamed = new WeakSet<Error>();
  #members: ReadonlySet<PeerId> = new Set();
  #removed: ReadonlyMap<PeerId, string> = new Map();
  readonly #mayLog: (key: string) => boolean;
  readonly #direct: DirectStreams;
  readonly #relays: Relays;
  /** Messages that were passed to gossipsub, which sends them to all members at once. */
  readonly #gossiped = new WeakSet<Message>();
  #liveness: PeerLiveness = { isUp: () => true, isLinkBroken: () => false };
  readonly pipes: Libp2pPipes;
  #node: Node | undefined;
  #closed = false;

  constructor(options: TransportOptions) {
    this.#options = options;
    this.#mayLog = createThrottle(options.clock);
    this.#quarantine = new Quarantine(options);
    const isUp = (peer: PeerId) => this.#liveness.isUp(peer);
    this.#links = new Links({ ...options, isUp, node: () => this.node });
    this.pipes = new Libp2pPipes({
      open: (peer) => this.#newStream(peer, protocolId(PIPES)),
      isMember: (peer) => this.#members.has(peer),
    });
    this.#direct = new DirectStreams({
      clock: options.clock,
      open: (peer) => this.#newStream(peer, protocolId(MESSAGES)),
      isLinkBroken: (peer) => this.#liveness.isLinkBroken(peer),
      onUnsent: (message, peer) => void this.#sendIndirectly(message, peer).catch(() => undefined),
    });
    this.#relays = new Relays({
      clock: options.clock,
      random: options.random,
      transport: this,
      listReachable: () =>
        [...this.#members].filter((peer) => this.#direct.isInReach(peer) && isUp(peer)),
      onMessage: (from, message) => this.#hear(from, message),
    });
  }

  async start(): Promise<void> {
    const { privateKey, presharedKey, listen, announce, sharedPort } = this.#options;
    if (!cipherWarm) warmCipher();
    cipherWarm = true;
    sharedPort?.release();
    try {
      this.#node = await createLibp2p({
        privateKey,
        addresses: { listen: [...listen], announce: [...announce] },
        transports: [tcpForMembers(sharedPort)],
        connectionProtector: networkKey(presharedKey, (address, direction) => {
          this.#counts.add(`connection:foreign:${direction}`);
          this.#links.onForeign(address, direction);
        }),
        connectionEncrypters: [noise()],
        streamMuxers: [muxer()],
        connectionGater: {
          denyDialMultiaddr: () => false,
          denyInboundEncryptedConnection: (peer) => this.#isDenied(peer.toString()),
        },
        connectionManager: {
          maxConnections: MAX_CONNECTIONS,
          inboundConnectionThreshold: 1_000,
          maxIncomingPendingConnections: 100,
          ...DIALLING,
        },
        // libp2p would ping every connection, which would be most of an idle node's cost. The
        // failure detector does this instead.
        connectionMonitor: { enabled: false },
        services: {
          identify: identify({ runOnConnectionOpen: true }),
          pubsub: pubsub((peer) => this.#members.has(peer)),
          listeners,
        },
      });
    } catch (cause) {
      sharedPort?.reclaim();
      throw new AppError(
        "config_invalid",
        `p2p_listen = ${listen.join(", ")}: this node cannot listen there`,
        { cause },
      );
    }
    const node = this.node;
    for (const protocol of PROTOCOLS) {
      await node.handle(
        protocolId(protocol),
        (stream, connection) => this.#serve(protocol, stream, connection),
        { maxInboundStreams: 4, maxOutboundStreams: 4 },
      );
    }
    await node.handle(protocolId(PIPES), ...this.pipes.handler);
    await node.handle(protocolId(MESSAGES), (stream, { remotePeer }) => {
      const from = remotePeer.toString();
      this.#direct.receive(
        stream,
        () => MESSAGE_BYTES,
        (message) => {
          this.#direct.heard(from);
          this.#hear(from, message);
        },
        (reason) => this.#onStreamEnd(from, MESSAGES, reason),
      );
    });
    node.addEventListener("peer:connect", (event) => this.#onPeer(event.detail.toString(), true));
    node.addEventListener("peer:disconnect", (event) =>
      this.#onPeer(event.detail.toString(), false),
    );
    followTopics(node.services.pubsub, (topic, from, body) => this.#judge(topic, from, body));
  }

  get node(): Node {
    if (this.#node === undefined) throw new AppError("peer_unreachable", "libp2p has not started");
    return this.#node;
  }

  get peerId(): PeerId {
    return this.node.peerId.toString();
  }

  addresses(): readonly string[] {
    const { announce } = this.#options;
    if (announce.length > 0) return announce.map((address) => withoutPeer(multiaddr(address)));
    return addressesToPublish(this.node.services.listeners.addresses().map(withoutPeer));
  }

  async publish(topic: Topic, body: Uint8Array): Promise<void> {
    if (this.#closed) return;
    if (body.length > MESSAGE_BYTES) {
      throw new AppError("wire_invalid", `a message of ${body.length} bytes is over the limit`);
    }
    this.#counts.add(`${topic}:published`);
    this.#traffic.add(topic, "sent", body);
    const others = [...this.#members].filter((peer) => peer !== this.peerId);
    this.#direct.publish({ topic, body }, others);
  }

  followLiveness(liveness: PeerLiveness): void {
    this.#liveness = liveness;
  }

  subscribe(topic: Topic, handler: (from: PeerId, body: Uint8Array) => Verdict): void {
    this.#topics.set(topic, handler);
  }

  handle(protocol: Protocol, handler: Handler): void {
    this.#handlers.set(protocol, handler);
  }

  async request(
    to: PeerId,
    protocol: Protocol,
    body: Uint8Array,
    { timeoutMs, signal, connection }: PeerRequestOptions,
  ): Promise<Uint8Array> {
    signal?.throwIfAborted();
    if (this.#closed) throw new AppError("peer_unreachable", "this node is stopping");
    if (to === this.peerId) return this.#handle(protocol, to, body);
    const { clock } = this.#options;
    const began = clock.monotonic();
    const opening = this.#caller(to, protocol, connection);
    const toError = () =>
      new AppError("peer_unreachable", `no connection to ${to} in ${timeoutMs} ms`);
    const caller = await withTimeLimit(opening, { clock, ms: timeoutMs, signal, toError });
    const leftMs = Math.max(1, timeoutMs - (clock.monotonic() - began));
    this.#counts.add(`request:${protocol}`);
    this.#traffic.add(protocol, "sent", body);
    const response = await caller.request(body, leftMs, signal);
    this.#direct.heard(to);
    this.#traffic.add(protocol, "received", response);
    return response;
  }

  setMembers(
    members: ReadonlyMap<PeerId, readonly string[]>,
    removed: ReadonlyMap<PeerId, string>,
  ): void {
    const before = this.#members;
    this.#removed = removed;
    this.#members = this.#links.setMembers(members);
    this.#relays.setMembers(this.#members);
    if (this.#node !== undefined) forgetScores(this.#node.services.pubsub);
    for (const peer of this.connections()) {
      // A joining node keeps the time that it got when it connected.
      const wasWanted = before.size === 0 || before.has(peer);
      if (wasWanted && !this.#members.has(peer)) this.#cutLater(peer, CUT_MS);
    }
  }

  dial(addresses: readonly string[], { timeoutMs }: RequestOptions): Promise<PeerId> {
    return this.#links.dial(addresses, timeoutMs);
  }

  async hasProtocol(peer: PeerId, protocol: Protocol): Promise<boolean> {
    try {
      await this.#caller(peer, protocol);
      return true;
    } catch (error) {
      if (asError(asError(error).cause).name === "UnsupportedProtocolError") return false;
      throw error;
    }
  }

  hangUp(peer: PeerId): void {
    if (this.#direct.silentMs(peer) < JUST_HEARD_MS) return;
    const reason = new AppError("peer_unreachable", `${peer} is believed dead`);
    for (const [wait, to] of this.#streamWaits) if (to === peer) wait.abort(reason);
    if (!this.#connected.has(peer)) return;
    this.#counts.add("connection:hung_up");
    this.#links.abort(peer, reason);
  }

  connections(): readonly PeerId[] {
    return [...this.#connected];
  }

  connectionsTo(peer: PeerId): readonly string[] {
    return this.#links.all(peer).map(({ id }) => id);
  }

  onConnection(listener: (peer: PeerId, connected: boolean) => void): () => void {
    this.#listeners.add(listener);
    return () => this.#listeners.delete(listener);
  }

  refuse(from: PeerId, protocol: Protocol, response: Uint8Array, why: unknown): void {
    // The error came from a third node, to which the handler had sent a request.
    if (why instanceof Error && this.#blamed.has(why)) return;
    if (why instanceof Error) this.#blamed.add(why);
    this.#counts.add(`wire_invalid:${protocol}`);
    this.#quarantine.add(from, protocol, response, why);
  }

  quarantinedMessages(): readonly QuarantinedMessage[] {
    return this.#quarantine.all();
  }

  counters(): Readonly<Record<string, number>> {
    return this.#counts.all();
  }

  traffic(): readonly Traffic[] {
    return this.#traffic.all();
  }

  async close(): Promise<void> {
    this.#closed = true;
    this.#links.stop();
    const stopped = Promise.resolve(this.#node?.stop());
    // Unlike the timer of `withTimeLimit`, a sleep keeps the process alive for the rest of its stop.
    await Promise.race([stopped, this.#options.clock.sleep(2_000)]).catch(() => undefined);
    this.#options.sharedPort?.reclaim();
  }

  /* ---- gossip ------------------------------------------------------------------------------ */

  #judge(topic: Topic, from: PeerId, body: Uint8Array): Verdict {
    this.#traffic.add(topic, "received", body);
    if (!this.#members.has(from)) {
      this.#counts.add(`${topic}:ignored:stranger`);
      return "ignore";
    }
    if (body.length > MESSAGE_BYTES) {
      this.#counts.add(`${topic}:rejected:size`);
      this.#quarantine.add(from, topic, body, "the message is over the limit");
      return "reject";
    }
    const verdict = this.#topics.get(topic)?.(from, body) ?? "ignore";
    this.#counts.add(`${topic}:${verdict}ed`.replace("ignoreed", "ignored"));
    if (verdict === "reject") {
      this.#quarantine.add(
        from,
        topic,
        body,
        "the message does not match its schema or its sender",
      );
    }
    return verdict;
  }

  /** A dead member gets nothing, because it compares catalogs when it returns. */
  async #sendIndirectly(message: Message, to: PeerId): Promise<void> {
    if (!this.#liveness.isUp(to) || (await this.#relays.send(to, message))) return;
    if (this.#closed || this.#gossiped.has(message)) return;
    this.#gossiped.add(message);
    await this.node.services.pubsub.publish(TOPIC_PREFIX + message.topic, message.body);
  }

  /** Handles a message that came directly from a member, or through a relay. */
  #hear(from: PeerId, { topic, body }: Message): void {
    try {
      this.#judge(topic, from, body);
    } catch (error) {
      // The sender is not to blame, so its stream continues.
      this.#options.log.error("a message could not be handled", { topic, err: error });
    }
  }

  /* ---- requests ---------------------------------------------------------------------------- */

  #caller(to: PeerId, protocol: Protocol, only?: string): Promise<Caller> {
    const key = `${to} ${protocol} ${only ?? ""}`;
    const known = this.#callers.get(key);
    if (known !== undefined) return known;
    const forget = () => {
      if (this.#callers.get(key) === opening) this.#callers.delete(key);
    };
    const opening = this.#open(to, protocol, forget, only);
    this.#callers.set(key, opening);
    opening.catch(forget);
    return opening;
  }

  async #open(to: PeerId, protocol: Protocol, onEnd: () => void, only?: string): Promise<Caller> {
    const wait = new AbortController();
    this.#streamWaits.set(wait, to);
    const opening = this.#newStream(to, protocolId(protocol), only);
    try {
      const stream = await untilAborted(opening, wait.signal);
      return new Caller(to, stream, this.#options.clock, (reason) => {
        this.#onStreamEnd(to, protocol, reason);
        onEnd();
      });
    } catch (cause) {
      opening.then((late) => late.abort(asError(cause))).catch(() => undefined);
      if (cause instanceof AppError) throw cause;
      throw new AppError("peer_unreachable", `peer ${to} cannot be reached`, { cause });
    } finally {
      this.#streamWaits.delete(wait);
    }
  }

  async #newStream(to: PeerId, protocol: string, only?: string): Promise<Stream> {
    const open = (connection: Connection) =>
      connection.newStream(protocol, { signal: AbortSignal.timeout(STREAM_MS) });
    const connection = await this.#links.open(to, only);
    try {
      return await open(connection);
    } catch (error) {
      // A side that refuses the other closes a connection that already looks open to the other.
      // Nothing was sent yet, and the refused node may be a member by now, so the request is
      // repeated.
      if (connection.status === "open") throw error;
      return open(await this.#links.open(to, only));
    }
  }

  /** Closes the connection to a peer that sends frames over the limit. */
  #onStreamEnd(from: PeerId, channel: QuarantinedMessage["channel"], reason: unknown): void {
    if (!(reason instanceof OversizedFrame)) return;
    this.#counts.add(`wire_invalid:${channel}`);
    this.#quarantine.add(from, channel, reason.start, "the message is over the limit", reason.size);
  }

  #serve(protocol: Protocol, stream: Stream, connection: Connection): void {
    const from = connection.remotePeer.toString();
    serve(
      stream,
      async (body) => {
        this.#direct.heard(from);
        this.#traffic.add(protocol, "received", body);
        const response = await this.#handle(protocol, from, body);
        this.#traffic.add(protocol, "sent", response);
        return response;
      },
      (reason) => this.#onStreamEnd(from, protocol, reason),
      // Peers that are not members only get a small limit. They may become members while the stream
      // is open.
      () =>
        this.#members.has(from) || this.#members.size === 0
          ? FRAME_BYTES
          : UNAUTHENTICATED_FRAME_BYTES,
    );
  }

  async #handle(protocol: Protocol, from: PeerId, body: Uint8Array): Promise<Uint8Array> {
    const isMember = this.#members.has(from) || from === this.peerId;
    if (!isMember && protocol !== "join") {
      this.#counts.add(`request:refused:stranger`);
      const removed = this.#removed.get(from);
      const error =
        removed === undefined
          ? new AppError("not_a_member", `${from} is not a member of this cluster`)
          : new AppError("node_removed", removed);
      if (this.#mayLog(`${from} ${error.code}`)) {
        const fields = { peer: from, protocol, code: error.code, reason: error.message };
        this.#options.log.warn("a request of a node that is not a member was refused", fields);
      }
      throw error;
    }
    const handler = this.#handlers.get(protocol);
    if (handler === undefined) {
      throw new AppError("not_found", `this node does not support ${protocol}`);
    }
    try {
      return await handler(from, body);
    } catch (error) {
      if (isAppError(error, "wire_invalid")) this.refuse(from, protocol, body, error);
      throw error;
    }
  }

  /* ---- connections ------------------------------------------------------------------------- */

  #isDenied(peer: PeerId): boolean {
    if (this.#members.has(peer)) return false;
    // A node without members is about to join. It dials itself, so it accepts no unauthenticated
    // peers.
    const nonMembers = this.connections().filter((connection) => !this.#members.has(connection));
    const removed = nonMembers.filter((member) => this.#removed.has(member)).length;
    // Removed members that return to learn of their removal must not block joining nodes.
    if (this.#removed.has(peer)) return removed >= MAX_UNAUTHENTICATED_PEERS;
    return (
      nonMembers.length - removed >= MAX_UNAUTHENTICATED_PEERS ||
      !this.#options.admitUnauthenticated()
    );
  }

  #onPeer(peer: PeerId, connected: boolean): void {
    if (connected) this.#connected.add(peer);
    else this.#connected.delete(peer);
    this.#direct.onPeer(peer, connected);
    this.#links.onPeer(peer, connected);
    if (connected && this.#members.size > 0 && !this.#members.has(peer)) {
      this.#cutLater(peer, UNAUTHENTICATED_MS);
    }
    if (!connected) {
      for (const key of [...this.#callers.keys()]) {
        if (key.startsWith(`${peer} `)) this.#callers.delete(key);
      }
    }
    for (const listener of [...this.#listeners]) listener(peer, connected);
  }

  #cutLater(peer: PeerId, milliseconds: number): void {
    this.#options.clock.after(milliseconds, () => {
      if (this.#closed || this.#members.has(peer)) return;
      this.#links.close(peer);
    });
  }
}
