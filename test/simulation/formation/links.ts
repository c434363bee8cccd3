/**
 * Adds addresses and identities to the simulated network, which itself knows only hosts. A node
 * reaches a member only if one of the two knows the other's address, and only under its identity.
 */
import { AppError } from "../../../src/domain/index.ts";
import type { Discovery, ResolvedPeers } from "../../../src/gossip/formation/ports.ts";
import type { PeerId, Transport } from "../../../src/gossip/ports/ports.ts";
import { toPeerId, type Host, type Network } from "../world.ts";

/** One process of a host. */
export class Endpoint {
  readonly host: Host;
  readonly address: string;
  readonly port: Transport;
  readonly linked = new Set<Endpoint>();
  /** Undefined while the process has no transport. */
  peerId: PeerId | undefined;
  members: ReadonlyMap<PeerId, readonly string[]> = new Map();

  constructor(host: Host, address: string, port: Transport) {
    this.host = host;
    this.address = address;
    this.port = port;
  }
}

const unreachable = (what: string) => new AppError("peer_unreachable", `${what} is unreachable`);

/** The members' code leaves this protocol unused, so it carries the requests of `Discovery`. */
const DISCOVERY = "ask";

export class Links {
  readonly #network: Network;
  readonly #endpoints = new Map<Host, Endpoint>();
  readonly #envelopes = new WeakMap<Uint8Array, { from: PeerId; to?: PeerId }>();

  constructor(network: Network) {
    this.#network = network;
  }

  /** Replaces the host's earlier process. */
  open(host: Host, address: string): Endpoint {
    const endpoint = new Endpoint(host, address, this.#network.transport(host));
    this.#endpoints.set(host, endpoint);
    return endpoint;
  }

  discovery(own: Endpoint, resolve: () => ResolvedPeers): Discovery {
    return {
      resolve: async () => resolve(),
      request: async (address, body, options) => {
        const other = this.#find((endpoint) => endpoint.address === address);
        if (other === undefined) throw unreachable(address);
        return own.port.request(toPeerId(other.host.name), DISCOVERY, body, options);
      },
      handle: (handler) => own.port.handle(DISCOVERY, (_from, body) => handler(body)),
    };
  }

  transport(own: Endpoint, peerId: PeerId): Transport {
    own.peerId = peerId;
    const seal = (body: Uint8Array, to?: PeerId): Uint8Array => {
      const view = body.subarray();
      this.#envelopes.set(view, { from: peerId, ...(to === undefined ? {} : { to }) });
      return view;
    };
    const connections = () =>
      [...own.members.keys()].filter((peer) => this.#findLinked(own, peer) !== undefined);
    return {
      ...own.port,
      peerId,
      addresses: () => [own.address],
      publish: (topic, body) => own.port.publish(topic, seal(body)),
      subscribe: (topic, handler) =>
        own.port.subscribe(topic, (_host, body) => {
          const from = this.#envelopes.get(body)?.from ?? "";
          const isHeard = own.members.has(from) && this.#findLinked(own, from) !== undefined;
          return isHeard ? handler(from, body) : "ignore";
        }),
      request: async (to, protocol, body, options) => {
        const other = this.#findLinked(own, to);
        if (other === undefined) {
          await own.host.clock().sleep(Math.min(options.timeoutMs, 50));
          throw unreachable(to);
        }
        return own.port.request(toPeerId(other.host.name), protocol, seal(body, to), options);
      },
      handle: (protocol, handler) =>
        own.port.handle(protocol, async (_host, body) => {
          const { from = "", to } = this.#envelopes.get(body) ?? {};
          if (to !== own.peerId) throw unreachable(String(to));
          if (protocol !== "join" && !own.members.has(from)) throw new AppError("not_a_member");
          return handler(from, body);
        }),
      setMembers: (members) => void (own.members = members),
      dial: async (addresses) => {
        const plain = addresses.map((address) => address.replace(/\/p2p\/.*/, ""));
        const other = this.#find(({ address }) => plain.includes(address));
        if (other?.peerId === undefined) throw unreachable(plain.join());
        own.linked.add(other);
        other.linked.add(own);
        return other.peerId;
      },
      connections,
      close: async () => void (own.peerId = undefined),
    };
  }

  #find(matches: (endpoint: Endpoint) => boolean): Endpoint | undefined {
    for (const endpoint of this.#endpoints.values()) {
      if (endpoint.host.up && matches(endpoint)) return endpoint;
    }
    return undefined;
  }

  #findLinked(own: Endpoint, peer: PeerId): Endpoint | undefined {
    const other = this.#find(({ peerId }) => peerId === peer);
    if (other === undefined || other === own) return undefined;
    const knows = (a: Endpoint, b: Endpoint) => a.members.get(b.peerId ?? "")?.includes(b.address);
    if (knows(own, other) === true || knows(other, own) === true) {
      own.linked.add(other);
      other.linked.add(own);
    }
    return own.linked.has(other) ? other : undefined;
  }
}
