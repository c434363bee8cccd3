/**
 * Connects to servers for one guest: directly, or through its own and its node's upstream proxy.
 */
import { isIP, type Socket } from "node:net";
import type { SecureContext } from "node:tls";
import {
  AppError,
  type Clock,
  KeyedLock,
  type NodeNetwork,
  type ProxyPolicy,
  type UpstreamProxy,
} from "../../domain/index.ts";
import { connectTcp } from "../../system/tcp.ts";
import { createAddressCheck, isPublicAddress } from "./address-rules.ts";
import type { NameCache } from "./name-cache.ts";
import { CONNECT_MS, type Endpoint, openTunnel, toProxyEndpoint } from "./tunnels.ts";

export interface DialerDeps {
  readonly clock: Clock;
  /** The authorities of real servers. */
  readonly secureContext: SecureContext;
  readonly names: NameCache;
}

export interface EgressRoute extends Pick<ProxyPolicy, "network" | "proxy" | "isNarrowed"> {
  readonly node: NodeNetwork;
  /** The guest's range. Absent for the default. */
  readonly subnet?: string | undefined;
}

/** A server with those of its addresses that the rules allow. */
export interface AllowedServer extends Endpoint {
  readonly addresses: readonly string[];
}

export class Dialer {
  readonly #deps: DialerDeps;
  readonly #lookups = new KeyedLock();

  constructor(deps: DialerDeps) {
    this.#deps = deps;
  }

  /** @throws AppError forbidden; Error for a name without addresses */
  async resolve(
    { host, port }: Endpoint,
    { node, network, subnet }: EgressRoute,
  ): Promise<AllowedServer> {
    const name = isIP(host) === 0 ? host : undefined;
    const isAllowed = createAddressCheck(node, network, subnet);
    const addresses = (await this.#lookUp(host)).filter((address) =>
      isAllowed({ address, port, name }),
    );
    if (addresses.length > 0) return { host, port, addresses };
    throw new AppError(
      "forbidden",
      `the network rules of the node or the sandbox deny ${host}:${port}`,
    );
  }

  /**
   * @param signal ends the attempts to connect
   * @param onSocket gets the connection before its tunnels are opened, so that the caller can end it
   */
  async connect(
    server: AllowedServer,
    route: EgressRoute,
    signal: AbortSignal,
    onSocket: (socket: Socket) => void,
  ): Promise<Socket> {
    const { node, proxy, network, subnet, isNarrowed } = route;
    const tunnels: [UpstreamProxy, Endpoint][] = [];
    let first = server;
    if (proxy !== undefined) {
      tunnels.push([proxy, server]);
      first = await this.resolve(toProxyEndpoint(proxy), {
        node,
        subnet,
        network: isNarrowed ? network : undefined,
      });
    }
    if (node.proxy !== undefined && first.addresses.every(isPublicAddress)) {
      tunnels.unshift([{ url: node.proxy }, first]);
      const endpoint = toProxyEndpoint({ url: node.proxy });
      first = { ...endpoint, addresses: await this.#lookUp(endpoint.host) };
    }
    // Passes the addresses on, because a second lookup could give one that was not checked.
    let socket = await connectTcp({ ...first, allowHalfOpen: true, timeoutMs: CONNECT_MS, signal });
    onSocket(socket);
    try {
      for (const [through, { host, port }] of tunnels)
        socket = await openTunnel(socket, through, { host, port }, this.#deps);
      return socket;
    } catch (error) {
      socket.destroy();
      throw error;
    }
  }

  async #lookUp(host: string): Promise<readonly string[]> {
    if (isIP(host) !== 0) return [host];
    const { names } = this.#deps;
    // One at a time for each guest, because all lookups of the daemon share a few threads.
    return names.find(host) ?? this.#lookups.run("", () => names.lookUp(host));
  }
}
