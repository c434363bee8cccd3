/**
 * The server for TLS: HTTP/2 for clients that offer it, HTTP/1.1 for others and for WebSockets.
 */
import type { IncomingMessage, RequestListener, ServerOptions, ServerResponse } from "node:http";
import {
  createServer as createHttp2Server,
  type Http2ServerRequest,
  type Http2ServerResponse,
  type ServerHttp2Session,
} from "node:http2";
import { createServer, type Server } from "node:https";
import type { TLSSocket } from "node:tls";
import type { Certificate } from "../../host/tls-certificate.ts";
import { HEADERS_TOO_LARGE, MAX_HEADER_BYTES } from "../kit/header-limits.ts";

/**
 * HTTP/2 counts 32 further bytes for each field, makes a field of each cookie, and resets a stream
 * above its limits without a reason. So these limits are wide, and `hasLargeHeaders` decides.
 */
const MAX_HEADER_LIST_BYTES = 16 * MAX_HEADER_BYTES;

const HTTP2_OPTIONS = {
  // Python's httpcore opens only one stream on a connection whose server announces no limit.
  settings: { maxConcurrentStreams: 1_000, maxHeaderListSize: MAX_HEADER_LIST_BYTES },
  maxHeaderListPairs: MAX_HEADER_LIST_BYTES / 32,
  maxSendHeaderBlockLength: MAX_HEADER_LIST_BYTES,
  // In MB. With the default of 10, slow readers of a few downloads make all new streams fail.
  maxSessionMemory: 128,
} as const;

export interface TlsListener {
  readonly server: Server;
  /** New connections use it. */
  renew(certificate: Certificate): void;
  /** Closes HTTP/2 connections as soon as their requests have been served. */
  closeSessions(): void;
  destroySessions(): void;
}

/** Gives an HTTP/2 request the Host header that everything here reads. */
function withHost(request: Http2ServerRequest): IncomingMessage {
  if (request.headers.host === undefined) {
    request.headers.host = request.authority;
    request.rawHeaders.push("host", request.authority);
  }
  // Both classes have the same fields, as far as they are used here.
  return request as unknown as IncomingMessage;
}

const hasLargeHeaders = ({ rawHeaders }: Http2ServerRequest): boolean =>
  rawHeaders.reduce((sum, text) => sum + text.length, 0) > MAX_HEADER_BYTES;

export function createTlsListener(
  { cert, key }: Certificate,
  options: ServerOptions,
  onRequest: RequestListener,
): TlsListener {
  const sessions = new Set<ServerHttp2Session>();
  const http2 = createHttp2Server(
    HTTP2_OPTIONS,
    (request: Http2ServerRequest, response: Http2ServerResponse) => {
      if (!hasLargeHeaders(request)) {
        return onRequest(withHost(request), response as unknown as ServerResponse);
      }
      response.writeHead(HEADERS_TOO_LARGE.status, { "content-type": "application/json" });
      response.end(HEADERS_TOO_LARGE.body);
    },
  );
  http2.on("session", (session) => {
    sessions.add(session);
    session.once("close", () => sessions.delete(session));
  });
  const secure = { cert, key, minVersion: "TLSv1.2" } as const;
  const server = createServer(
    { ...options, ...secure, ALPNProtocols: ["h2", "http/1.1"] },
    onRequest,
  );
  const takeHttp1 = server.listeners("secureConnection") as ((socket: TLSSocket) => void)[];
  server.removeAllListeners("secureConnection");
  server.on("secureConnection", (socket) => {
    if (socket.alpnProtocol === "h2") http2.emit("connection", socket);
    else for (const take of takeHttp1) take.call(server, socket);
  });
  return {
    server,
    renew: (next) => server.setSecureContext({ cert: next.cert, key: next.key }),
    closeSessions: () => sessions.forEach((session) => session.close()),
    destroySessions: () => sessions.forEach((session) => session.destroy()),
  };
}
