/**
 * A network with connections, which follows the rules of `gossip/libp2p`: members dial each other
 * with back-off, and a removed member may connect to learn of its removal. A host that has vanished
 * resets no connection, so whoever sends it a request waits for a time limit.
 */
import { AppError, backoffMs } from "../../../src/domain/index.ts";
import type { Discovery } from "../../../src/gossip/index.ts";
import type {
  PeerId,
  Protocol,
  RequestOptions,
  Topic,
  Transport,
  Verdict,
} from "../../../src/gossip/ports/ports.ts";
import type { Host, World } from "../world.ts";

/** Time after which a dial gives up. */
export const CONNECT_MS = 1_500;
const REDIAL_BACKOFF = { firstMs: 1_000, maxMs: 30_000 };
/** Time for which a peer stays connected after its removal, and if it has connected as a non-member. */
const CUT_MS = { removed: 1_000, unauthenticated: 30_000 };

const unreachable = (what: string) => new AppError("peer_unreachable", `${what} does not respond`);

/** One run of a daemon. */
class Process {
  readonly host: Host;
  readonly address: string;
  readonly #incarnation: number;
  transport: FleetTransport | undefined;
  onDiscovery: ((body: Uint8Array) => Promise<Uint8Array>) | undefined;

  constructor(host: Host, address: string) {
    this.host = host;
    this.address = address;
    this.#incarnation = host.incarnation;
  }

  get isRunning(): boolean {
    return this.host.incarnation === this.#incarnation;
  }
}

export class FleetNetwork {
  /** Hosts that keep running, and reach nobody. */
  readonly isolated = new Set<Host>();
  /** Two hosts that reach all others, but not each other. */
  brokenLink: readonly Host[] = [];
  /** By address. */
  readonly processes = new Map<string, Process>();
  readonly #world: World;

  constructor(world: World) {
    this.#world = world;
  }

  /** Replaces the host's earlier process. @param listPeers resolves the DNS name of the group */
  open(host: Host, address: string, listPeers: () => string[]) {
    const own = new Process(host, address);
    this.processes.set(address, own);
    const discovery: Discovery = {
      resolve: async () => ({ addresses: listPeers(), unresolved: [] }),
      request: (to, body, options) =>
        this.exchange(own, this.processes.get(to), options, async ({ onDiscovery }) => {
          if (onDiscovery === undefined) throw unreachable(to);
          return onDiscovery(body);
        }),
      handle: (handler) => void (own.onDiscovery = handler),
    };
    const connect = (peerId: PeerId, admitsUnauthenticated: () => boolean): Transport =>
      (own.transport = new FleetTransport(this, own, peerId, admitsUnauthenticated));
    return { discovery, connect };
  }

  isCut(one: Host, other: Host): boolean {
    if (one === other) return false;
    if (this.isolated.has(one) || this.isolated.has(other)) return true;
    return this.brokenLink.includes(one) && this.brokenLink.includes(other);
  }

  send(from: Process, to: Process, deliver: () => void): void {
    if (!from.isRunning || !to.isRunning || this.isCut(from.host, to.host)) return;
    const { chance, faults } = this.#world;
    to.host.later(chance.between(0.2, faults.latencyMs), deliver);
  }

  /** @param pending holds the function that fails this request, until the request has ended */
  exchange<T>(
    from: Process,
    to: Process | undefined,
    { timeoutMs, signal }: RequestOptions,
    respond: (to: Process) => Promise<T>,
    pending?: Set<() => void>,
  ): Promise<T> {
    return new Promise((resolve, reject) => {
      signal?.throwIfAborted();
      const finish = (settle: () => void) => {
        timer.cancel();
        pending?.delete(fail);
        signal?.removeEventListener("abort", onAbort);
        if (from.isRunning) settle();
      };
      const fail = () => finish(() => reject(unreachable(to?.host.name ?? "the address")));
      const onAbort = () => finish(() => reject(signal?.reason as Error));
      const timer = from.host.later(timeoutMs, fail);
      pending?.add(fail);
      signal?.addEventListener("abort", onAbort);
      if (to === undefined) return;
      this.send(from, to, () => {
        respond(to).then(
          (response) => this.send(to, from, () => finish(() => resolve(response))),
          (error: unknown) => {
            const failure = error as Error;
            this.send(to, from, () => finish(() => reject(failure)));
          },
        );
      });
    });
  }
}

type Handler = (from: PeerId, body: Uint8Array) => Promise<Uint8Array>;

/** One side of a connection. */
interface Connection {
  readonly id: string;
  readonly other: FleetTransport;
  readonly pending: Set<() => void>;
}

class FleetTransport implements Transport {
  readonly peerId: PeerId;
  readonly #network: FleetNetwork;
  readonly #process: Process;
  readonly #admitsUnauthenticated: () => boolean;
  readonly #handlers = new Map<Protocol, Handler>();
  readonly #topics = new Map<Topic, (from: PeerId, body: Uint8Array) => Verdict>();
  readonly #listeners = new Set<(peer: PeerId, connected: boolean) => void>();
  readonly #connections = new Map<PeerId, Connection>();
  readonly #redials = new Set<PeerId>();
  #members: ReadonlyMap<PeerId, readonly string[]> = new Map();
  #removed: ReadonlyMap<PeerId, string> = new Map();
  #opened = 0;

  constructor(
    network: FleetNetwork,
    process: Process,
    peerId: PeerId,
    admitsUnauthenticated: () => boolean,
  ) {
    this.#network = network;
    this.#process = process;
    this.peerId = peerId;
    this.#admitsUnauthenticated = admitsUnauthenticated;
  }

  addresses = () => [this.#process.address];
  connections = () => [...this.#connections.keys()];
  connectionsTo = (peer: PeerId) => [this.#connections.get(peer)?.id ?? []].flat();
  hasProtocol = async () => true;
  refuse = () => undefined;
  quarantinedMessages = () => [];
  counters = () => ({});
  traffic = () => [];
  subscribe: Transport["subscribe"] = (topic, handler) => void this.#topics.set(topic, handler);
  handle: Transport["handle"] = (protocol, handler) => void this.#handlers.set(protocol, handler);

  onConnection(listener: (peer: PeerId, connected: boolean) => void): () => void {
    this.#listeners.add(listener);
    return () => this.#listeners.delete(listener);
  }

  /** A third member forwards the message over a broken link. */
  async publish(topic: Topic, body: Uint8Array): Promise<void> {
    const network = this.#network;
    for (const peer of this.#members.keys()) {
      if (peer === this.peerId) continue;
      const via = this.#reaches(peer) ? this : this.#findRelay(peer);
      const to = via && via.#connections.get(peer)?.other;
      if (via === undefined || to === undefined) continue;
      network.send(via.#process, to.#process, () => {
        if (to.#members.has(this.peerId)) to.#topics.get(topic)?.(this.peerId, body);
      });
    }
  }

  async request(
    to: PeerId,
    protocol: Protocol,
    body: Uint8Array,
    options: RequestOptions,
  ): Promise<Uint8Array> {
    if (to === this.peerId) return this.#respond(to, protocol, body);
    if (!this.#connections.has(to)) await this.dial(this.#members.get(to) ?? [], options);
    const connection = this.#connections.get(to);
    if (connection === undefined) throw unreachable(to);
    const { other, pending } = connection;
    const respond = () => other.#respond(this.peerId, protocol, body);
    return this.#network.exchange(this.#process, other.#process, options, respond, pending);
  }

  setMembers(
    members: ReadonlyMap<PeerId, readonly string[]>,
    removed: ReadonlyMap<PeerId, string>,
  ): void {
    for (const peer of this.#members.keys())
      if (!members.has(peer)) this.#cutLater(peer, CUT_MS.removed);
    this.#members = members;
    this.#removed = removed;
    for (const peer of members.keys()) this.#keep(peer, 0);
  }

  async dial([address]: readonly string[], options: RequestOptions): Promise<PeerId> {
    if (address === undefined) throw unreachable("a peer without an address");
    const target = this.#network.processes.get(address.replace(/\/p2p\/.*/, ""));
    const limited = { ...options, timeoutMs: Math.min(options.timeoutMs, CONNECT_MS) };
    return this.#network.exchange(this.#process, target, limited, async ({ transport: other }) => {
      if (!this.#isOpen || other === undefined || other === this || !other.#admits(this.peerId))
        throw unreachable(address);
      other.#add(this);
      this.#add(other);
      return other.peerId;
    });
  }

  hangUp(peer: PeerId): void {
    const other = this.#connections.get(peer)?.other;
    if (other === undefined) return;
    if (this.#reaches(peer)) other.#drop(this);
    this.#drop(other);
  }

  async close(): Promise<void> {
    if (this.#isOpen) this.#process.transport = undefined;
    for (const peer of this.connections()) this.hangUp(peer);
  }

  get #isOpen(): boolean {
    return this.#process.isRunning && this.#process.transport === this;
  }

  #admits(peer: PeerId): boolean {
    return this.#members.has(peer) || this.#removed.has(peer) || this.#admitsUnauthenticated();
  }

  #reaches(peer: PeerId): boolean {
    const other = this.#connections.get(peer)?.other;
    return (
      other !== undefined &&
      other.#isOpen &&
      !this.#network.isCut(this.#process.host, other.#process.host)
    );
  }

  #findRelay(peer: PeerId): FleetTransport | undefined {
    return [...this.#connections.values()].find(
      ({ other }) => other.#reaches(peer) && this.#reaches(other.peerId),
    )?.other;
  }

  async #respond(from: PeerId, protocol: Protocol, body: Uint8Array): Promise<Uint8Array> {
    if (protocol !== "join" && from !== this.peerId && !this.#members.has(from)) {
      throw new AppError(this.#removed.has(from) ? "node_removed" : "not_a_member");
    }
    const handler = this.#handlers.get(protocol);
    if (handler === undefined)
      throw new AppError("not_found", `this node does not support ${protocol}`);
    return handler(from, body);
  }

  #add(other: FleetTransport): void {
    const { peerId: peer } = other;
    const before = this.#connections.get(peer)?.other;
    if (before === other) return;
    if (before !== undefined) this.#drop(before);
    this.#connections.set(peer, { id: String(++this.#opened), other, pending: new Set() });
    if (this.#members.size > 0 && !this.#members.has(peer))
      this.#cutLater(peer, CUT_MS.unauthenticated);
    this.#announce(peer, true);
  }

  #drop(other: FleetTransport): void {
    const connection = this.#connections.get(other.peerId);
    if (connection?.other !== other) return;
    this.#connections.delete(other.peerId);
    for (const fail of [...connection.pending]) fail();
    this.#announce(other.peerId, false);
    this.#keep(other.peerId, 1);
  }

  #announce(peer: PeerId, connected: boolean): void {
    this.#process.host.later(0, () => {
      for (const listener of [...this.#listeners]) listener(peer, connected);
    });
  }

  #cutLater(peer: PeerId, ms: number): void {
    this.#process.host.later(ms, () => {
      if (!this.#members.has(peer)) this.hangUp(peer);
    });
  }

  /** Dials a member until the member is connected. */
  #keep(peer: PeerId, failures: number): void {
    const isNeeded = () =>
      this.#isOpen &&
      peer !== this.peerId &&
      this.#members.has(peer) &&
      !this.#connections.has(peer);
    if (!isNeeded() || this.#redials.has(peer)) return;
    this.#redials.add(peer);
    this.#process.host.later(failures === 0 ? 0 : backoffMs(REDIAL_BACKOFF, failures), () => {
      this.#redials.delete(peer);
      if (!isNeeded()) return;
      this.dial(this.#members.get(peer) ?? [], { timeoutMs: CONNECT_MS }).catch(() =>
        this.#keep(peer, failures + 1),
      );
    });
  }
}
