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
  bypassesProxy,
} from "../../domain/index.ts";
import { connectTcp } from "../../system/tcp.ts";
import { type Endpoint, speaksHttp, toEndpoint } from "../../system/outgoing/proxies.ts";
import { connectionError } from "../../system/outgoing/proxy-error.ts";
import { CONNECT_MS, greetProxy, openTunnel } from "../../system/outgoing/tunnels.ts";
import {
  allowsQuery,
  createAddressCheck,
  findNameRefusal,
  isPublicAddress,
} from "./address-rules.ts";
import { isProxy } from "./known-proxies.ts";
import type { NameCache } from "./name-cache.ts";

export interface DialerDeps {
  readonly clock: Clock;
  /** Gives the authorities of real servers. */
  readonly readTrust: () => Promise<SecureContext>;
  readonly names: NameCache;
  /** For names that the node's proxy gets if the host cannot resolve them. */
  readonly proxiedNames: NameCache;
}

export interface EgressRoute extends Pick<ProxyPolicy, "network" | "proxy" | "isNarrowed"> {
  readonly node: NodeNetwork;
  /** The guest's range. Absent for the default. */
  readonly subnet?: string | undefined;
}

/** A server with those of its addresses that the rules allow. */
export interface AllowedServer extends Endpoint {
  /** Empty for a name that is left to the node's proxy. */
  readonly addresses: readonly string[];
}

export interface ConnectOptions {
  /** Ends the attempts to connect. */
  readonly signal: AbortSignal;
  /** Gets the connection before its tunnels are opened, so that the caller can end it. */
  readonly onSocket: (socket: Socket) => void;
  /** Gets the sandbox's own proxy, if the connection goes there. */
  readonly onProxy?: (proxy: AllowedServer) => void;
  /** The connection ends at the proxy that `findForwarder` has named. */
  readonly endsAtProxy?: boolean;
}

function findNodeProxy(server: AllowedServer, node: NodeNetwork): UpstreamProxy | undefined {
  const { host, port, addresses } = server;
  const isExcepted = (address: string) => bypassesProxy(node.proxyExceptions ?? [], address, port);
  const isDirect = !addresses.every(isPublicAddress) || [host, ...addresses].some(isExcepted);
  return node.proxy === undefined || isDirect ? undefined : { url: node.proxy };
}

/** Returns the last proxy on the way to the server, if that takes requests of plain HTTP. */
export function findForwarder(server: AllowedServer, route: EgressRoute) {
  const last = route.proxy ?? findNodeProxy(server, route.node);
  return last !== undefined && speaksHttp(last.url) ? last : undefined;
}

/** Whoever may lift a sandbox's rules may also choose any proxy, but none that the project denies. */
export function toRouteOfProxy({ node, network, subnet, isNarrowed }: EgressRoute): EgressRoute {
  const ofProject = network?.project && { allowOut: [], denyOut: [], project: network.project };
  return { node, subnet, network: isNarrowed ? network : ofProject };
}

/** Whether other rules would still allow a server that `resolve` has returned. */
export function isStillAllowed(
  { host: name, port, addresses }: AllowedServer,
  { node, network, subnet }: EgressRoute,
): boolean {
  if (addresses.length === 0) return findNameRefusal(node, network, name, port) === undefined;
  const isAllowed = createAddressCheck(node, network, subnet);
  return addresses.every((address) => isAllowed({ address, port, name }));
}

export class Dialer {
  readonly #deps: DialerDeps;
  readonly #lookups = new KeyedLock();

  constructor(deps: DialerDeps) {
    this.#deps = deps;
  }

  /**
   * Resolves a host that the guest has named. A lookup would carry that name to the name servers,
   * so the rules for the guest's own queries apply.
   * @throws AppError forbidden; Error for a name without addresses
   */
  async resolve(server: Endpoint, route: EgressRoute): Promise<AllowedServer> {
    const { host, port } = server;
    const needsQuery = isIP(host) === 0 && host !== "localhost";
    if (!needsQuery || allowsQuery(route.node, route.network, host, route.subnet))
      return this.#findAllowed(server, route);
    throw new AppError(
      "forbidden",
      `the network rules deny ${host}:${port}, because they allow no DNS query for that name`,
    );
  }

  async #findAllowed(
    { host, port }: Endpoint,
    { node, network, subnet }: EgressRoute,
  ): Promise<AllowedServer> {
    const unresolved = { host, port, addresses: [] };
    const { names, proxiedNames } = this.#deps;
    const found = await this.#lookUp(host, findNodeProxy(unresolved, node) ? proxiedNames : names);
    if (found.length === 0) {
      const refusal = findNameRefusal(node, network, host, port);
      if (refusal === undefined) return unresolved;
      throw new AppError("forbidden", refusal);
    }
    const name = isIP(host) === 0 ? host : undefined;
    const isAllowed = createAddressCheck(node, network, subnet);
    const addresses = found.filter((address) => isAllowed({ address, port, name }));
    if (addresses.length > 0) return { host, port, addresses };
    throw new AppError(
      "forbidden",
      `the network rules of the node, the project or the sandbox deny ${host}:${port}`,
    );
  }

  /** Whether the server is a proxy of the node or of the sandbox. */
  isProxy(server: AllowedServer, { node, proxy }: EgressRoute): Promise<boolean> {
    const proxies = [...(node.knownProxies ?? []), ...(proxy ? [toEndpoint(proxy.url)] : [])];
    return isProxy(server, proxies, (host) => this.#lookUp(host));
  }

  async connect(
    server: AllowedServer,
    route: EgressRoute,
    { signal, onSocket, onProxy, endsAtProxy = false }: ConnectOptions,
  ): Promise<Socket> {
    const { node, proxy } = route;
    const tunnels: [UpstreamProxy, Endpoint][] = [];
    let first = server;
    if (proxy !== undefined) {
      tunnels.push([proxy, server]);
      first = await this.#findAllowed(toEndpoint(proxy.url), toRouteOfProxy(route));
      onProxy?.(first);
    }
    const ofNode = findNodeProxy(first, node);
    if (ofNode !== undefined) tunnels.unshift([ofNode, first]);
    const open = async () => {
      const next = ofNode === undefined ? first : toEndpoint(ofNode.url);
      // Passes the addresses on, because a second lookup could give one that was not checked.
      const addresses = ofNode === undefined ? first.addresses : await this.#lookUp(next.host);
      return connectTcp({ ...next, addresses, allowHalfOpen: true, timeoutMs: CONNECT_MS, signal });
    };
    const nearest = ofNode ?? proxy;
    let socket = await open().catch((error: unknown) => {
      throw nearest === undefined ? error : connectionError(nearest.url, error);
    });
    onSocket(socket);
    try {
      for (const [index, [through, { host, port }]] of tunnels.entries()) {
        const deps = { clock: this.#deps.clock, secureContext: await this.#deps.readTrust() };
        socket =
          endsAtProxy && index === tunnels.length - 1
            ? await greetProxy(socket, through, deps)
            : await openTunnel(socket, through, { host, port }, deps);
      }
      return socket;
    } catch (error) {
      socket.destroy();
      throw error;
    }
  }

  async #lookUp(host: string, names = this.#deps.names): Promise<readonly string[]> {
    if (isIP(host) !== 0) return [host];
    // One at a time for each guest, because all lookups of the daemon share a few threads.
    return names.find(host) ?? this.#lookups.run("", () => names.lookUp(host));
  }
}
