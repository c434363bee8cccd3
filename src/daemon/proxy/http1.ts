/** Passes the HTTP/1.1 requests of one connection on, and WebSockets after their handshake. */
import {
  Agent,
  createServer,
  request,
  type ClientRequest,
  type IncomingMessage,
  type RequestOptions,
  type ServerResponse,
} from "node:http";
import type { Socket } from "node:net";
import type { Duplex } from "node:stream";
import { KeyedLock, type UpstreamProxy } from "../../domain/index.ts";
import { announcesBody } from "../../system/announces-body.ts";
import { allowHandshakeBytes } from "../../system/http-agent.ts";
import { readLogin } from "../../system/outgoing/proxies.ts";
import { LOGIN_STATUS, loginError } from "../../system/outgoing/proxy-error.ts";
import { formatEndpoint, toLoginHeaders } from "../../system/outgoing/tunnels.ts";
import { type Interception, ProxyExchange } from "./exchange.ts";
import { type HeaderFields, withoutHopHeaders } from "./header-fields.ts";
import { splice } from "./sockets.ts";

const MAX_HEADER_BYTES = 65_536;
const MAX_PIPELINED = 32;

/** Where a request goes. */
export interface Upstream {
  readonly dial: () => Promise<Socket>;
  /** The proxy at which that connection ends. Absent if it ends at the server. */
  readonly forwarder?: UpstreamProxy;
}

/** Called for each request that the rules allow. A WebSocket needs a tunnel to its server. */
type FindUpstream = (needsTunnel: boolean) => Promise<Upstream>;

const WEBSOCKET_HEADERS = { connection: "Upgrade", upgrade: "websocket" };

const namesWebSocket = ({ headers }: IncomingMessage): boolean =>
  headers.upgrade?.toLowerCase() === "websocket";

/**
 * The proxy upgrades only to WebSocket, and ignores other offers (RFC 9110, 7.8). Protocols such as
 * h2c would carry requests that no rule has seen.
 */
const shouldUpgradeCallback = (incoming: IncomingMessage): boolean =>
  namesWebSocket(incoming) && !announcesBody(incoming);

const readHeaders = ({ headersDistinct }: IncomingMessage): HeaderFields =>
  Object.fromEntries(
    Object.entries(headersDistinct).map(([name, values = []]) => [
      name,
      values.length === 1 ? values[0] : values,
    ]),
  );

/** A guest's connection is read to its end, also when the server responds before it has the body. */
function passBody(body: IncomingMessage, sent: ClientRequest): void {
  body.pipe(sent);
  sent.once("close", () => body.unpipe(sent).resume());
  sent.once("response", (response) =>
    response.once("end", () => {
      if (sent.writableEnded) return;
      // The server has refused the body, and may never read it.
      if ((response.statusCode ?? 0) >= 300) return void sent.destroy();
      // Node.js reports no drain after a whole response.
      const { socket } = sent;
      const drain = () => sent.emit("drain");
      sent.once("close", () => socket?.off("drain", drain));
      socket?.on("drain", drain);
      drain();
    }),
  );
}

/** Some programs depend on the case of names. */
function restoreCase(headers: HeaderFields, { rawHeaders }: IncomingMessage): HeaderFields {
  const names = new Map(
    rawHeaders.filter((_, index) => index % 2 === 0).map((name) => [name.toLowerCase(), name]),
  );
  return Object.fromEntries(
    Object.entries(headers).map(([name, value]) => [names.get(name) ?? name, value]),
  );
}

export function formatHead(status: string, headers: HeaderFields): Buffer {
  const lines = Object.entries(headers).flatMap(([name, value = []]) =>
    [value].flat().map((item) => `${name}: ${item}\r\n`),
  );
  return Buffer.from(`HTTP/1.1 ${status}\r\n${lines.join("")}\r\n`, "latin1");
}

class Http1Relay {
  readonly #connection: Interception;
  readonly #agent = new Agent({ keepAlive: true, maxSockets: 1 });
  readonly #findUpstream: FindUpstream;
  readonly #turns = new KeyedLock();
  #pending = 0;

  constructor(connection: Interception, findUpstream: FindUpstream) {
    this.#connection = connection;
    this.#findUpstream = findUpstream;
    const createConnection = (
      { dial }: Upstream,
      done: (error: unknown, socket?: Socket) => void,
    ) =>
      void dial().then((socket) => {
        allowHandshakeBytes(socket);
        done(null, socket.resume());
      }, done);
    // A request with one proxy's login must never take a connection that leads elsewhere.
    const getName = ({ forwarder }: Upstream) => forwarder?.url ?? "";
    Object.assign(this.#agent, { createConnection, getName });
  }

  onRequest = (incoming: IncomingMessage, outgoing: ServerResponse): void => {
    if (++this.#pending > MAX_PIPELINED) return void incoming.socket.destroy();
    const exchange = new ProxyExchange(this.#connection, incoming.method ?? "", incoming.url ?? "");
    const closed = new Promise((resolve) => outgoing.once("close", resolve)).then(exchange.finish);
    const fail = (error: unknown) => {
      if (outgoing.writableEnded) return;
      const { status, headers, body } = exchange.fail(error);
      if (outgoing.headersSent) outgoing.destroy();
      else outgoing.writeHead(status, "Refused", { ...headers, connection: "close" }).end(body);
    };
    void this.#turns.run("", async () => {
      await this.#pass(exchange, incoming, outgoing, fail).catch(fail);
      await closed;
      this.#pending--;
    });
  };

  onUpgrade = (incoming: IncomingMessage, guest: Duplex, head: Buffer): void => {
    const exchange = new ProxyExchange(this.#connection, incoming.method ?? "", incoming.url ?? "");
    guest.once("close", exchange.finish).unshift(head);
    this.#upgrade(exchange, incoming, guest).catch((error: unknown) => {
      const { status, headers, body } = exchange.fail(error);
      guest
        .resume()
        .end(
          Buffer.concat([
            formatHead(`${status} Refused`, { ...headers, connection: "close" }),
            Buffer.from(body),
          ]),
        );
    });
  };

  async #send(
    exchange: ProxyExchange,
    incoming: IncomingMessage,
    hop: HeaderFields,
  ): Promise<{ sent: ClientRequest } & Pick<Upstream, "forwarder">> {
    const admitted = await exchange.admit(withoutHopHeaders(readHeaders(incoming)));
    const upstream = await this.#findUpstream(hop === WEBSOCKET_HEADERS);
    const { forwarder } = upstream;
    const headers = restoreCase({ ...admitted, ...hop }, incoming);
    const origin = forwarder && `http://${formatEndpoint(this.#connection.origin)}`;
    // The agent gets these options too.
    const options: RequestOptions & Upstream = {
      ...upstream,
      agent: this.#agent,
      method: incoming.method,
      path: `${origin?.replace(/:80$/, "") ?? ""}${incoming.url ?? ""}`,
      headers: { ...headers, ...(forwarder && toLoginHeaders(forwarder.url)) },
      maxHeaderSize: MAX_HEADER_BYTES,
    };
    return { sent: request(options), forwarder };
  }

  async #pass(
    exchange: ProxyExchange,
    incoming: IncomingMessage,
    outgoing: ServerResponse,
    fail: (error: unknown) => void,
  ): Promise<void> {
    // Without this header, the server would take the body of a GET for the next request.
    const isChunked = "transfer-encoding" in incoming.headers;
    const { sent, forwarder } = await this.#send(
      exchange,
      incoming,
      isChunked ? { "transfer-encoding": "chunked" } : {},
    );
    sent.on("continue", () => outgoing.writeContinue());
    if (isChunked) sent.flushHeaders();
    passBody(exchange.countSent(incoming), sent);
    const response = await new Promise<IncomingMessage>((resolve, reject) => {
      sent.once("response", resolve).on("error", (error) => {
        // The server has closed an idle connection. Clients repeat a request after that.
        if (sent.reusedSocket && !outgoing.headersSent) outgoing.destroy();
        reject(error);
      });
      sent.once("close", () => reject(new Error("the server has switched protocols unasked")));
    });
    const { statusCode = 502, statusMessage = "" } = response.on("error", fail);
    if (forwarder !== undefined && statusCode === LOGIN_STATUS) throw loginError(forwarder.url);
    // A proxy's own responses may quote the request: its error pages, and that to TRACE.
    const login = forwarder && readLogin(forwarder.url);
    if (login !== undefined && (statusCode >= 300 || incoming.method === "TRACE"))
      for (const form of [login, Buffer.from(login).toString("base64")]) exchange.hide(form);
    const { status, headers, input, output } = exchange.beginResponse(
      statusCode,
      readHeaders(response),
    );
    outgoing.once("close", () => output.destroy());
    outgoing.writeHead(
      status,
      status === statusCode ? exchange.maskText(statusMessage) : undefined,
      restoreCase(headers, response),
    );
    if (response.readableLength === 0) outgoing.flushHeaders();
    response.once("end", () => outgoing.addTrailers(exchange.maskTrailers(response.trailers)));
    response.pipe(input);
    output.on("error", fail).pipe(outgoing);
  }

  async #upgrade(exchange: ProxyExchange, incoming: IncomingMessage, guest: Duplex): Promise<void> {
    const { sent } = await this.#send(exchange, incoming, WEBSOCKET_HEADERS);
    const [response, server, head] = await new Promise<[IncomingMessage, Socket?, Buffer?]>(
      (resolve, reject) => {
        sent
          .once("response", (message) => resolve([message]))
          .once("upgrade", (...all) => resolve(all))
          .on("error", reject)
          .end();
      },
    );
    const { statusCode = 502, statusMessage = "" } = response.on("error", () => guest.destroy());
    if (server !== undefined && !namesWebSocket(response))
      throw new Error("the server has switched to another protocol than WebSocket");
    const { status, headers, input, output } = exchange.beginResponse(
      statusCode,
      readHeaders(response),
    );
    guest.once("close", () => output.destroy());
    output.on("error", (error) => {
      if (!guest.destroyed) exchange.fail(error);
      guest.destroy();
    });
    guest.write(
      formatHead(
        `${status} ${exchange.maskText(statusMessage)}`,
        restoreCase(
          { ...headers, ...(server ? WEBSOCKET_HEADERS : { connection: "close" }) },
          response,
        ),
      ),
    );
    if (server === undefined) {
      response.pipe(input);
      return void output.pipe(guest.resume());
    }
    server.unshift(head);
    splice(exchange.countSent(guest), server, { input, output });
  }
}

export function serveHttp1(
  guest: Socket,
  connection: Interception,
  findUpstream: FindUpstream,
): void {
  const { onRequest, onUpgrade } = new Http1Relay(connection, findUpstream);
  const server = createServer(
    { shouldUpgradeCallback, maxHeaderSize: MAX_HEADER_BYTES, keepAliveTimeout: 0 },
    onRequest,
  );
  // A client may close its side after the request, as busybox's wget does.
  Object.assign(server, { httpAllowHalfOpen: true });
  server.on("checkContinue", onRequest).on("upgrade", onUpgrade).emit("connection", guest);
  guest.resume();
}
