/**
 * Serves requests that offer another protocol in the usual one, which HTTP leaves to the server.
 * curl's `--http2` and some libraries offer HTTP/2 with every request.
 */
import type { IncomingMessage, Server } from "node:http";
import { Server as SecureServer } from "node:https";
import type { Duplex } from "node:stream";

const OFFER = new Set(["upgrade", "http2-settings", "connection"]);

/** Gives the connection back to the server, with the request (it has no body) minus the offer. */
export function serveWithoutUpgrade(
  server: Server,
  { method = "GET", url = "/", httpVersion, rawHeaders }: IncomingMessage,
  connection: Duplex,
  head: Buffer,
): void {
  const lines = [`${method} ${url} HTTP/${httpVersion}`];
  for (let at = 0; at < rawHeaders.length; at += 2) {
    const [name = "", value = ""] = rawHeaders.slice(at, at + 2);
    if (!OFFER.has(name.toLowerCase())) lines.push(`${name}: ${value}`);
  }
  connection.unshift(Buffer.concat([Buffer.from(`${lines.join("\r\n")}\r\n\r\n`, "latin1"), head]));
  // A TLS server would decrypt a "connection" first.
  server.emit(server instanceof SecureServer ? "secureConnection" : "connection", connection);
}
