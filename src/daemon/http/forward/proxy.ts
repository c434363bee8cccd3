/** Streams a client's request on over a given connection, and the response back. */
import type {
  IncomingHttpHeaders,
  IncomingMessage,
  OutgoingHttpHeaders,
  ServerResponse,
} from "node:http";
import type { Duplex } from "node:stream";
import { pipeline } from "node:stream/promises";
import { sendBody } from "../kit/bulk-body.ts";
import { sendRequest } from "./client.ts";

/** Headers that belong to one connection. HTTP/2 rejects them. */
const HOP_BY_HOP = new Set([
  "connection",
  "keep-alive",
  "proxy-connection",
  "transfer-encoding",
  "upgrade",
]);

export const endToEndHeaders = (headers: IncomingHttpHeaders): OutgoingHttpHeaders =>
  Object.fromEntries(
    Object.entries(headers).filter(([name]) => !HOP_BY_HOP.has(name) && !name.startsWith(":")),
  );

/** Sends a response back to the client as it arrives. */
export async function pipeResponse(
  response: IncomingMessage,
  outgoing: ServerResponse,
): Promise<void> {
  outgoing.writeHead(response.statusCode ?? 502, endToEndHeaders(response.headers));
  outgoing.flushHeaders();
  await sendBody(response, outgoing);
}

interface ProxiedRequest {
  readonly connection: Duplex;
  readonly incoming: IncomingMessage;
  readonly outgoing: ServerResponse;
  readonly headers: OutgoingHttpHeaders;
  readonly maxHeaderSize?: number | undefined;
  readonly onResponse?: () => void;
}

/** @throws Error when the other end does not respond */
export async function proxyRequest(proxied: ProxiedRequest): Promise<void> {
  const { connection, incoming, outgoing, headers, maxHeaderSize } = proxied;
  outgoing.once("close", () => connection.destroy());
  const { method, url: path } = incoming;
  const response = await sendRequest(connection, {
    method,
    path,
    headers,
    body: incoming,
    maxHeaderSize,
  });
  proxied.onResponse?.();
  await pipeResponse(response, outgoing);
}

/** The head of a response that switches the protocol. Only HTTP/1.1 has these. */
const switchHead = ({ statusMessage = "", rawHeaders }: IncomingMessage): string => {
  const lines = rawHeaders.flatMap((name, at) =>
    at % 2 === 0 ? [`${name}: ${rawHeaders[at + 1] ?? ""}`] : [],
  );
  return [`HTTP/1.1 101 ${statusMessage}`, ...lines, "", ""].join("\r\n");
};

/**
 * Passes on a response that switches the protocol, and joins both connections until either ends.
 * `head` and `first` are the bytes that the HTTP parsers have read of the new protocol.
 */
export async function joinUpgraded(
  response: IncomingMessage,
  { client, head }: { readonly client: Duplex; readonly head: Buffer },
  { server, first }: { readonly server: Duplex; readonly first: Buffer },
): Promise<void> {
  client.write(switchHead(response));
  client.write(first);
  server.write(head);
  await Promise.all([pipeline(client, server), pipeline(server, client)]).catch(() => undefined);
  client.destroy();
  server.destroy();
}
