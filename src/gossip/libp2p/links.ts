/**
 * Manages connections: keeps those to members by dialling again, and finds one for each new stream.
 */
import type { Server, Socket } from "node:net";
import type { Connection, Listener, PeerId as Libp2pPeerId } from "@libp2p/interface";
import { peerIdFromString } from "@libp2p/peer-id";
import { tcp } from "@libp2p/tcp";
import { multiaddr, type Multiaddr } from "@multiformats/multiaddr";
import type { Libp2p } from "libp2p";
import {
  AppError,
  backoffMs,
  errorText,
  type Clock,
  type Log,
  type Random,
} from "../../domain/index.ts";
import { KEEP_ALIVE_MS, connectTcp } from "../../system/tcp.ts";
import type { PeerId, SharedPort } from "../ports/ports.ts";
import { createThrottle } from "../ports/throttle.ts";

/** Number of addresses that a member record can have. */
const MAX_ADDRESSES = 32;
/**
 * Time limits for dialling. Addresses are tried one after the other, and many hosts have some that
 * others can't reach, such as container bridges. The first limit allows one repeated SYN; a peer
 * that has responded to it gets more time.
 */
const DIAL_MS = { connect: 1_500, address: 6_000 } as const;
const REDIAL_BACKOFF = { firstMs: 1_000, maxMs: 30_000 };
/** Head start of the node with the lower peer id, so that both do not dial at once. */
const HEAD_START_MS = 3_000;
/** A side that refuses the other closes the connection within this time. */
const REFUSED_MS = 1_000;
/** Pause between dials that requests to a dead member cause. Each change of a record asks all voters. */
const DEAD_PAUSE_MS = 1_000;

/** Order and limits for dialling the addresses of one peer. */
export const DIALLING = {
  maxPeerAddrsToDial: MAX_ADDRESSES,
  addressDialTimeout: DIAL_MS.address,
} as const;

function connectTo(address: Multiaddr, { signal }: { readonly signal: AbortSignal }) {
  const [host, port] = address.getComponents();
  const target = { host: host?.value ?? "", port: Number(port?.value) };
  return connectTcp({ ...target, timeoutMs: DIAL_MS.connect, signal });
}

/** The listener has no option for seeing its connections first. */
function share(listener: Listener, sharedPort: SharedPort): Listener {
  const { server } = listener as unknown as { server: Server };
  const [accept] = server.listeners("connection") as [(socket: Socket) => void];
  // A listener that has stopped meanwhile would throw.
  const passOn = (socket: Socket) => (server.listening ? accept(socket) : void socket.destroy());
  server.off("connection", accept).on("connection", (socket) => sharedPort.accept(socket, passOn));
  return listener;
}

/**
 * Creates the TCP transport. Two members of a large cluster may be silent for many minutes, so only
 * keepalive detects that a peer was rebooted.
 */
export function tcpForMembers(sharedPort?: SharedPort): ReturnType<typeof tcp> {
  const create = tcp({
    inboundSocketInactivityTimeout: 0,
    outboundSocketInactivityTimeout: 0,
    listenOpts: { keepAliveInitialDelay: KEEP_ALIVE_MS },
  });
  return (components) => {
    const transport = create(components);
    if (sharedPort !== undefined) {
      const createListener = transport.createListener.bind(transport);
      transport.createListener = (options) => share(createListener(options), sharedPort);
    }
    // The transport has no option for opening its connections.
    return Object.assign(transport, { _connect: connectTo });
  };
}

export const withoutPeer = (address: Multiaddr): string =>
  address.toString().replace(/\/p2p\/[^/]+$/, "");

export interface Listeners {
  addresses(): readonly Multiaddr[];
}

/**
 * libp2p service that returns the addresses of the listeners. libp2p's `getMultiaddrs` leaves out
 * public addresses that no peer has confirmed, and no peer here does that.
 */
export const listeners = (components: {
  transportManager: { getAddrs(): Multiaddr[] };
}): Listeners => ({ addresses: () => components.transportManager.getAddrs() });

export interface LinkDeps {
  readonly node: () => Libp2p;
  readonly isUp: (peer: PeerId) => boolean;
  readonly clock: Clock;
  readonly random: Random;
  readonly log: Log;
}

interface Member {
  readonly id: Libp2pPeerId;
  readonly addresses: readonly string[];
  /** Monotonic time at which a request has last failed to dial these addresses. */
  failedAtMs?: number;
}

export class Links {
  readonly #deps: LinkDeps;
  readonly #redials = new Map<PeerId, { cancel(): void }>();
  readonly #mayLog: (key: string) => boolean;
  /** Addresses where another network key was found, with the monotonic time. */
  readonly #foreign = new Map<string, number>();
  /** Connected peers, with the monotonic time of their connection. */
  readonly #since = new Map<PeerId, number>();
  #members = new Map<PeerId, Member>();
  #closed = false;

  constructor(deps: LinkDeps) {
    this.#deps = deps;
    this.#mayLog = createThrottle(deps.clock);
  }

  /** @returns the members with a valid peer id; an invalid record must not end this process */
  setMembers(members: ReadonlyMap<PeerId, readonly string[]>): ReadonlySet<PeerId> {
    const before = this.#members;
    this.#members = new Map();
    for (const [peer, addresses] of members) {
      try {
        const id = before.get(peer)?.id ?? peerIdFromString(peer);
        this.#members.set(peer, { id, addresses });
      } catch (error) {
        if (!this.#mayLog(peer)) continue;
        const fields = { peer, reason: errorText(error) };
        this.#deps.log.error("a member is ignored because its peer id is not valid", fields);
      }
    }
    for (const [peer, { addresses }] of this.#members) {
      const known = before.get(peer)?.addresses ?? addresses;
      // The member may be reachable at a new address, so the backoff for its old addresses ends.
      if (addresses.some((address) => !known.includes(address))) {
        this.#redials.get(peer)?.cancel();
        this.#redials.delete(peer);
      }
      this.keep(peer);
    }
    return new Set(this.#members.keys());
  }

  /** Returns the open connections, oldest first. */
  all(peer: PeerId): readonly Connection[] {
    const id = this.#members.get(peer)?.id ?? peerIdFromString(peer);
    return this.#deps
      .node()
      .getConnections(id)
      .filter(({ status }) => status === "open");
  }

  /**
   * Returns the newest connection, because an older one may belong to a dead process of the peer.
   */
  find(peer: PeerId): Connection | undefined {
    return this.all(peer).at(-1);
  }

  /**
   * @param only the id of the only connection that may be used
   * @throws AppError peer_unreachable without a known address, and errors of libp2p
   */
  async open(peer: PeerId, only?: string): Promise<Connection> {
    if (only === undefined) return this.find(peer) ?? (await this.#dialForRequest(peer));
    const connection = this.all(peer).find(({ id }) => id === only);
    if (connection !== undefined) return connection;
    throw new AppError("peer_unreachable", `that connection to peer ${peer} has ended`);
  }

  /** Dials a lost member again, at once, or after a pause if it seems to refuse this node. */
  onPeer(peer: PeerId, connected: boolean): void {
    const now = this.#deps.clock.monotonic();
    if (connected) {
      this.#since.set(peer, now);
      return;
    }
    const livedMs = now - (this.#since.get(peer) ?? now);
    this.#since.delete(peer);
    this.keep(peer, livedMs < REFUSED_MS ? 1 : 0);
  }

  /** Dials a member until it is connected. The node with the lower peer id dials first. */
  keep(peer: PeerId, failures = 0): void {
    const { clock, random } = this.#deps;
    const self = this.#deps.node().peerId.toString();
    if (this.#closed || peer === self || !this.#members.has(peer)) return;
    if (this.#redials.has(peer)) return;
    const [byte = 0] = random.bytes(1);
    const firstMs = self > peer ? HEAD_START_MS : 0;
    const pauseMs = failures === 0 ? firstMs : backoffMs(REDIAL_BACKOFF, failures);
    const timer = clock.after(pauseMs * (1 + byte / 512), () => {
      this.#redials.delete(peer);
      if (this.#closed || !this.#members.has(peer) || this.find(peer) !== undefined) return;
      this.#dial(peer).catch(() => {
        this.keep(peer, failures + 1);
      });
    });
    this.#redials.set(peer, timer);
  }

  /** Connects to an address, for joining. @throws AppError peer_unreachable, cluster_mismatch */
  async dial(addresses: readonly string[], timeoutMs: number): Promise<PeerId> {
    const causes: string[] = [];
    let foreign = false;
    for (const address of addresses) {
      const began = this.#deps.clock.monotonic();
      const target = multiaddr(address);
      try {
        const connection = await this.#deps.node().dial(target, {
          signal: AbortSignal.timeout(timeoutMs),
        });
        return connection.remotePeer.toString();
      } catch (error) {
        const isForeign = (this.#foreign.get(withoutPeer(target)) ?? -1) >= began;
        foreign ||= isForeign;
        const text = errorText(error);
        const reason = isForeign
          ? "a node of another cluster responded"
          : text.replace(/^.*dial self.*$/, "this is the node itself");
        causes.push(`${withoutPeer(target)}: ${reason}`);
      }
    }
    throw foreign
      ? new AppError(
          "cluster_mismatch",
          `another cluster responds at its addresses: ${causes.join("; ")}`,
        )
      : new AppError(
          "peer_unreachable",
          `this node could not connect to any of the addresses: ${causes.join("; ")}`,
        );
  }

  /** Called for a connection to another cluster, or to something that is not a node. */
  onForeign(address: string, direction: "inbound" | "outbound"): void {
    const plain = withoutPeer(multiaddr(address));
    if (direction === "outbound") this.#foreign.set(plain, this.#deps.clock.monotonic());
    // The port is left out, because callers use a new one each time.
    if (!this.#mayLog(`foreign ${plain.replace(/\/tcp\/\d+$/, "")}`)) return;
    this.#deps.log.warn(
      "a connection was refused: the other side has another network key, so it belongs to another " +
        "cluster or is not a node",
      { address: plain, direction, code: "cluster_mismatch" },
    );
  }

  /** Closes the peer's connections after sending what is waiting. */
  close(peer: PeerId): void {
    this.#deps
      .node()
      .hangUp(peerIdFromString(peer))
      .catch(() => undefined);
  }

  /** Closes the peer's connections at once. */
  abort(peer: PeerId, reason: Error): void {
    const connections = this.#deps.node().getConnections(peerIdFromString(peer));
    for (const connection of [...connections]) connection.abort(reason);
  }

  stop(): void {
    this.#closed = true;
    for (const timer of this.#redials.values()) timer.cancel();
  }

  async #dialForRequest(peer: PeerId): Promise<Connection> {
    const { clock, isUp } = this.#deps;
    const member = this.#members.get(peer);
    if (clock.monotonic() - (member?.failedAtMs ?? -Infinity) < DEAD_PAUSE_MS && !isUp(peer)) {
      throw new AppError("peer_unreachable", `peer ${peer} cannot be reached`);
    }
    try {
      return await this.#dial(peer);
    } catch (error) {
      if (member !== undefined) member.failedAtMs = clock.monotonic();
      throw error;
    }
  }

  async #dial(peer: PeerId): Promise<Connection> {
    const targets = (this.#members.get(peer)?.addresses ?? []).flatMap((address) => {
      try {
        return [multiaddr(`${withoutPeer(multiaddr(address))}/p2p/${peer}`)];
      } catch {
        // An invalid address does not prevent trying the others.
        return [];
      }
    });
    if (targets.length === 0) {
      throw new AppError("peer_unreachable", `peer ${peer} is not connected`);
    }
    const signal = AbortSignal.timeout(DIAL_MS.address * targets.length);
    return this.#deps.node().dial(targets, { signal });
  }
}
