/**
 * Decides about one redirected connection: the proxy reads its requests, or passes its bytes on.
 */
import type { Socket } from "node:net";
import { TLSSocket } from "node:tls";
import {
  AppError,
  FALLBACK_ADDRESS,
  HTTP_PORTS,
  type HttpOrigin,
  type ProxyClients,
  type ProxyPolicy,
  DEFAULT_GUEST_SUBNET,
  subnetsOverlap,
  errorText,
  isAppError,
  splitHostPort,
} from "../../domain/index.ts";
import { peek } from "../../system/outgoing/peek.ts";
import type { Endpoint } from "../../system/outgoing/proxies.ts";
import { AUTHORITY_ADVICE, AUTHORITY_ERRORS, errorCode } from "../../system/tls-failures.ts";
import { awaitReady, startTls } from "../../system/outgoing/tunnels.ts";
import { allowsAllNames, createAddressCheck } from "./address-rules.ts";
import { HostCertificates } from "./certificates.ts";
import {
  type AllowedServer,
  type DialerDeps,
  findForwarder,
  isStillAllowed,
  toRouteOfProxy,
} from "./dialer.ts";
import { type Interception, ProxyExchange } from "./exchange.ts";
import { type Greeting, readGreeting } from "./greeting.ts";
import { hasDenials, isHttpPort, isIntercepted, selectRules } from "./http-rules.ts";
import { type Upstream, formatHead, serveHttp1 } from "./http1.ts";
import { serveHttp2 } from "./http2.ts";
import { OWN_PROXY_USE } from "./known-proxies.ts";
import { ProxyClient, type RoutedPolicy } from "./proxy-client.ts";
import { splice } from "./sockets.ts";

/** After this time, a silent client is taken for one whose server speaks first. */
const GREETING_MS = 5_000;
/** On a port with secrets or rules, the client may be slow, or have connected ahead of time. */
const HTTP_GREETING_MS = 600_000;
/** On other ports the server often speaks first, and only an upstream proxy needs to know of HTTP. */
const OTHER_GREETING_MS = 1_000;
const GUEST_GONE = new Error("the connection was closed");

const toServer = ({ host, port }: Endpoint): AllowedServer => ({ host, port, addresses: [host] });

const isFallback = ({ host }: Endpoint, { node }: RoutedPolicy): boolean =>
  host === FALLBACK_ADDRESS && node.proxy !== undefined;

/** Returns undefined if nothing depends on the connection's first bytes. */
function findGreetingMs(policy: RoutedPolicy, destination: Endpoint): number | undefined {
  const { port } = destination;
  if (isHttpPort(policy, port) || isFallback(destination, policy)) return HTTP_GREETING_MS;
  if (port === HTTP_PORTS.https) return GREETING_MS;
  if (findForwarder(toServer(destination), policy) === undefined) return undefined;
  return port === HTTP_PORTS.http ? GREETING_MS : OTHER_GREETING_MS;
}

/** A proxy takes the server from the request, so the request must name the allowed one. */
function namesServer({ authority }: Greeting, server: Endpoint): boolean {
  const { host, port = server.port } = splitHostPort(authority ?? "");
  return host === server.host && port === server.port;
}

export interface ConnectionDeps extends DialerDeps {
  readonly certificates: HostCertificates;
  readonly onRequest: ProxyClients["onRequest"];
}

export class ProxyConnection {
  readonly #deps: ConnectionDeps;
  readonly #client: ProxyClient;
  readonly #guest: Socket;
  readonly #servers = new Set<Socket>();
  readonly #closed = new AbortController();
  /** The server of the latest connection. */
  #latest: AllowedServer | undefined;
  /** The sandbox's own proxies that are in use. The filter does not see connections to them. */
  readonly #proxies = new Map<Socket, AllowedServer>();
  /** The filter has applied no rules, and will not end the connection when they change. */
  #isByName = false;

  constructor(deps: ConnectionDeps, client: ProxyClient, guest: Socket) {
    this.#deps = deps;
    this.#client = client;
    this.#guest = guest;
    guest.once("close", () => {
      client.tunnels.delete(guest);
      this.#closed.abort(GUEST_GONE);
      for (const server of this.#servers) server.destroy();
    });
  }

  /** @param dialled the address that the guest has connected to, which the filter allows */
  async serve(dialled: Endpoint): Promise<void> {
    const { port } = dialled;
    const before = await this.#client.readPolicy();
    const isHost = subnetsOverlap(before.subnet ?? DEFAULT_GUEST_SUBNET, `${dialled.host}/32`);
    const destination = isHost ? { host: "127.0.0.1", port } : dialled;
    const isRead = isHttpPort(before, port) || port === HTTP_PORTS.https;
    const greetingMs = findGreetingMs(before, destination);
    const greeting = greetingMs === undefined ? undefined : await this.#readGreeting(greetingMs);
    const { scheme, host } = greeting ?? {};
    const origin = isRead && scheme && host !== undefined ? { scheme, host, port } : undefined;
    const policy = await this.#client.readPolicy();
    if (this.#guest.destroyed) return;
    const { tunnels } = this.#client;
    const isByName = (this.#isByName = isFallback(destination, policy));
    if (origin !== undefined && isIntercepted(policy, origin)) {
      tunnels.set(this.#guest, this.#isAllowed);
      return this.#intercept(policy, origin, greeting ?? {});
    }
    tunnels.set(
      this.#guest,
      (next) =>
        next.proxy?.url === policy.proxy?.url &&
        hasDenials(next) === hasDenials(policy) &&
        !(origin && isIntercepted(next, origin)) &&
        this.#isAllowed(next),
    );
    try {
      const name = isRead || isByName || greeting?.authority !== undefined ? host : undefined;
      await this.#pass(await this.#findUnread(policy, destination, name), policy, greeting ?? {});
    } catch (error) {
      await this.#refuse(policy, { host: host ?? destination.host, port }, greeting, error);
    }
  }

  #isAllowed = (policy: RoutedPolicy): boolean =>
    (!this.#isByName || this.#latest === undefined || isStillAllowed(this.#latest, policy)) &&
    [...this.#proxies.values()].every((proxy) => isStillAllowed(proxy, toRouteOfProxy(policy)));

  async #readGreeting(timeoutMs: number): Promise<Greeting> {
    return (await peek(this.#guest, this.#deps.clock, timeoutMs, readGreeting)) ?? {};
  }

  /** Passes on a connection to which no HTTP rule or secret applies. */
  async #pass(server: AllowedServer, policy: RoutedPolicy, greeting: Greeting): Promise<void> {
    this.#latest = server;
    if (hasDenials(policy) && (await this.#client.dialer.isProxy(server, policy)))
      throw new AppError("forbidden", OWN_PROXY_USE);
    if (namesServer(greeting, server) && findForwarder(server, policy) !== undefined) {
      const origin = { scheme: "http", host: server.host, port: server.port } as const;
      const readPolicy = async () => ({ guestId: policy.guestId, secrets: [] });
      return serveHttp1(
        this.#guest,
        { ...this.#describe(policy, origin), readPolicy },
        async (needsTunnel) => this.#toPlainUpstream(server, policy, needsTunnel),
      );
    }
    const socket = await this.#connect(server, policy);
    // From here on, the server gets the guest's last bytes before its connection ends.
    this.#servers.clear();
    splice(this.#guest, socket);
  }

  /** Logs why a connection has failed, and tells a client of plain HTTP. */
  async #refuse(
    policy: RoutedPolicy,
    server: Endpoint,
    greeting: Greeting | undefined,
    error: unknown,
  ): Promise<void> {
    const exchange = new ProxyExchange(
      this.#describe(policy, { scheme: "https", ...server }),
      "CONNECT",
      "",
    );
    const { status, headers, body } = exchange.fail(error);
    exchange.finish();
    if (!isAppError(error, "forbidden")) throw error;
    const { scheme } = greeting ?? (await this.#readGreeting(OTHER_GREETING_MS));
    if (scheme !== "http") throw error;
    const fields = { ...headers, "content-length": Buffer.byteLength(body), connection: "close" };
    this.#guest.resume().write(formatHead(`${status} Refused`, fields));
    this.#guest.end(body);
  }

  async #findUnread(
    policy: RoutedPolicy,
    destination: Endpoint,
    host: string | undefined,
  ): Promise<AllowedServer> {
    const { port } = destination;
    const isByName = this.#isByName;
    // The address of a host with rules must not be reached under another name, or under none.
    if (isByName || (hasDenials(policy) && isHttpPort(policy, port))) {
      if (host !== undefined) return this.#resolveUnread(policy, destination, host);
      const why = isByName
        ? "only the node's proxy can resolve this name, so a connection must name its host by TLS or HTTP"
        : `with rules that deny, a connection to port ${port} must name its host`;
      throw new AppError("forbidden", why);
    }
    const byAddress = toServer(destination);
    if (host === undefined || (policy.proxy ?? policy.node.proxy) === undefined) return byAddress;
    // Upstream proxies decide by names. A name without an address may be known only in the guest.
    const byName = await this.#resolveUnread(policy, destination, host).catch(() => byAddress);
    return byName.addresses.length > 0 ? byName : byAddress;
  }

  /**
   * The filter checks no sites on a connection to an address that the rules allow as such. That
   * connection must not lead to a server that only a domain allows, which may have other sites.
   */
  async #resolveUnread(
    policy: RoutedPolicy,
    { host: dialled, port }: Endpoint,
    host: string,
  ): Promise<AllowedServer> {
    const server = await this.#client.dialer.resolve({ host, port }, policy);
    const check = createAddressCheck(policy.node, policy.network, policy.subnet);
    const allowsAllSites = (address: string) => check({ address, port });
    if (this.#isByName || !allowsAllSites(dialled)) return server;
    const addresses = server.addresses.filter(allowsAllSites);
    const isOpen =
      server.addresses.length === 0 ? allowsAllNames(policy.network, port) : addresses.length > 0;
    if (isOpen) return { ...server, addresses };
    throw new AppError("forbidden", `${dialled} is not an address of ${host}`);
  }

  async #connect(
    server: AllowedServer,
    policy: RoutedPolicy,
    endsAtProxy = false,
  ): Promise<Socket> {
    this.#latest = server;
    // The rules may have changed while the name was looked up.
    if (this.#isByName && !this.#isAllowed(await this.#client.readPolicy()))
      throw new AppError("forbidden", `the network rules now deny ${server.host}:${server.port}`);
    let proxy: AllowedServer | undefined;
    const onProxy = (found: AllowedServer) => void (proxy = found);
    const onSocket = (socket: Socket) => {
      if (proxy !== undefined)
        this.#proxies.set(
          socket.once("close", () => this.#proxies.delete(socket)),
          proxy,
        );
      if (this.#guest.destroyed) socket.destroy();
      this.#servers.add(socket.once("close", () => this.#servers.delete(socket)));
    };
    const { signal } = this.#closed;
    return this.#client.dialer.connect(server, policy, { signal, onSocket, onProxy, endsAtProxy });
  }

  /** Many proxies open tunnels only to port 443, so they get plain HTTP as single requests. */
  #toPlainUpstream(server: AllowedServer, policy: RoutedPolicy, needsTunnel: boolean): Upstream {
    const forwarder = needsTunnel ? undefined : findForwarder(server, policy);
    const dial = async () =>
      Object.assign(await this.#connect(server, policy, forwarder !== undefined), {
        allowHalfOpen: false,
      });
    return { dial, ...(forwarder && { forwarder }) };
  }

  async #findPlainUpstream(origin: HttpOrigin, needsTunnel: boolean): Promise<Upstream> {
    const policy = await this.#client.readPolicy();
    if ((policy.proxy ?? policy.node.proxy) === undefined)
      return { dial: () => this.#dial(origin) };
    const server = await this.#client.dialer.resolve(origin, policy);
    return this.#toPlainUpstream(server, policy, needsTunnel);
  }

  async #dial(origin: HttpOrigin, offersHttp2 = false): Promise<Socket> {
    const { clock, readTrust } = this.#deps;
    const policy = await this.#client.readPolicy();
    const secureContext = await readTrust();
    const socket = await this.#connect(await this.#client.dialer.resolve(origin, policy), policy);
    socket.allowHalfOpen = false;
    if (origin.scheme === "http") return socket;
    return startTls(socket, origin.host, clock, {
      secureContext,
      ALPNProtocols: offersHttp2 ? ["h2", "http/1.1"] : ["http/1.1"],
    }).catch((error: unknown) => {
      if (!AUTHORITY_ERRORS.test(errorCode(error))) throw error;
      throw new Error(`${origin.host}: ${errorText(error)}; ${AUTHORITY_ADVICE}`);
    });
  }

  #describe({ guestId }: ProxyPolicy, origin: HttpOrigin): Interception {
    const { clock, onRequest } = this.#deps;
    const { readPolicy, reserve } = this.#client;
    return { origin, clock, readPolicy, reserve, log: (request) => onRequest(guestId, request) };
  }

  async #intercept(
    policy: RoutedPolicy,
    origin: HttpOrigin,
    { offersHttp2 = false }: Greeting,
  ): Promise<void> {
    const { clock, certificates } = this.#deps;
    const connection = this.#describe(policy, origin);
    if (origin.scheme === "http")
      return serveHttp1(this.#guest, connection, (needsTunnel) =>
        this.#findPlainUpstream(origin, needsTunnel),
      );
    if (policy.authority === undefined) throw new Error("the project has no certificate authority");
    const [first] = selectRules(policy, origin);
    const isDenied =
      first?.action === "deny" && first.path === undefined && first.methods === undefined;
    // A failure becomes the response to the first request, where the user can read it.
    let early = isDenied ? undefined : this.#dial(origin, offersHttp2);
    const dialed = early?.catch(() => undefined);
    const secureContext = await certificates.get(
      policy.guestId,
      policy.authority,
      origin.host,
      clock.now(),
    );
    // The guest gets the protocol that the server has chosen.
    const server = offersHttp2 ? await dialed : undefined;
    const isHttp2 = server instanceof TLSSocket && server.alpnProtocol === "h2";
    if (this.#guest.destroyed) return;
    const guest = new TLSSocket(this.#guest, {
      isServer: true,
      secureContext,
      ALPNProtocols: [isHttp2 ? "h2" : "http/1.1"],
    });
    // Only a client of HTTP/1.1 can still wait for a response when it has closed its side.
    const close = () => guest.destroy();
    await awaitReady(guest.once("end", close), "secure", clock, HTTP_GREETING_MS);
    if (isHttp2)
      return serveHttp2(Object.assign(guest, { secureConnecting: false }), connection, server);
    const dial = async () => {
      const unused = early;
      early = undefined;
      const socket = await unused;
      return socket?.writable === true ? socket : this.#dial(origin);
    };
    serveHttp1(guest.off("end", close), connection, async () => ({ dial }));
  }
}
