/**
 * Decides about one redirected connection: the proxy reads its requests, or passes its bytes on.
 */
import type { Socket } from "node:net";
import { TLSSocket } from "node:tls";
import {
  AppError,
  HTTP_PORTS,
  type HttpOrigin,
  type ProxyClients,
  type ProxyPolicy,
  DEFAULT_GUEST_SUBNET,
  subnetsOverlap,
} from "../../domain/index.ts";
import { HostCertificates } from "./certificates.ts";
import type { AllowedServer, DialerDeps } from "./dialer.ts";
import { type Interception, ProxyExchange } from "./exchange.ts";
import { type Greeting, readGreeting } from "./greeting.ts";
import { hasDenials, isHttpPort, isIntercepted, selectRules } from "./http-rules.ts";
import { serveHttp1 } from "./http1.ts";
import { serveHttp2 } from "./http2.ts";
import { ProxyClient, type RoutedPolicy } from "./proxy-client.ts";
import { peek, splice } from "./sockets.ts";
import { type Endpoint, awaitReady, startTls } from "./tunnels.ts";

/** After this time, a silent client is taken for one whose server speaks first. */
const GREETING_MS = 5_000;
/** On a port with secrets or rules, the client may be slow, or have connected ahead of time. */
const HTTP_GREETING_MS = 600_000;
const GUEST_GONE = new Error("the connection was closed");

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
    const isHttp = isHttpPort(before, port);
    const needsName = isHttp || port === HTTP_PORTS.https;
    const greeting =
      (needsName
        ? await peek(
            this.#guest,
            this.#deps.clock,
            isHttp ? HTTP_GREETING_MS : GREETING_MS,
            readGreeting,
          )
        : undefined) ?? {};
    const { scheme, host } = greeting;
    const origin = scheme && host !== undefined ? { scheme, host, port } : undefined;
    const policy = await this.#client.readPolicy();
    if (this.#guest.destroyed) return;
    if (origin !== undefined && isIntercepted(policy, origin))
      return this.#intercept(policy, origin, greeting);
    this.#client.tunnels.set(
      this.#guest,
      (next) =>
        next.proxy?.url === policy.proxy?.url &&
        hasDenials(next) === hasDenials(policy) &&
        !(origin && isIntercepted(next, origin)),
    );
    try {
      const server = await this.#connect(await this.#findUnread(policy, destination, host), policy);
      // From here on, the server gets the guest's last bytes before its connection ends.
      this.#servers.clear();
      splice(this.#guest, server);
    } catch (error) {
      const exchange = new ProxyExchange(
        this.#describe(policy, { scheme: "https", host: host ?? destination.host, port }),
        "CONNECT",
        "",
      );
      exchange.fail(error);
      exchange.finish();
      throw error;
    }
  }

  async #findUnread(
    policy: RoutedPolicy,
    destination: Endpoint,
    host: string | undefined,
  ): Promise<AllowedServer> {
    const { dialer } = this.#client;
    const { port } = destination;
    if (hasDenials(policy) && isHttpPort(policy, port)) {
      // The address of a host with rules must not be reached under another name, or under none.
      if (host !== undefined) return dialer.resolve({ host, port }, policy);
      throw new AppError(
        "forbidden",
        `with rules that deny, a connection to port ${port} must name its host`,
      );
    }
    const byAddress = { ...destination, addresses: [destination.host] };
    if (host === undefined || (policy.proxy ?? policy.node.proxy) === undefined) return byAddress;
    // Upstream proxies decide by names.
    return dialer.resolve({ host, port }, policy).catch(() => byAddress);
  }

  #connect(server: AllowedServer, policy: RoutedPolicy): Promise<Socket> {
    return this.#client.dialer.connect(server, policy, this.#closed.signal, (socket) => {
      if (this.#guest.destroyed) socket.destroy();
      this.#servers.add(socket.once("close", () => this.#servers.delete(socket)));
    });
  }

  async #dial(origin: HttpOrigin, offersHttp2 = false): Promise<Socket> {
    const { clock, secureContext } = this.#deps;
    const policy = await this.#client.readPolicy();
    const socket = await this.#connect(await this.#client.dialer.resolve(origin, policy), policy);
    socket.allowHalfOpen = false;
    if (origin.scheme === "http") return socket;
    return startTls(socket, origin.host, clock, {
      secureContext,
      ALPNProtocols: offersHttp2 ? ["h2", "http/1.1"] : ["http/1.1"],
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
      return serveHttp1(this.#guest, connection, () => this.#dial(origin));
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
    serveHttp1(guest.off("end", close), connection, async () => {
      const unused = early;
      early = undefined;
      const socket = await unused;
      return socket?.writable === true ? socket : this.#dial(origin);
    });
  }
}
