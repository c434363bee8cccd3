/** Passes a request on over a given connection, and its answer back, both while they arrive. */
import {
  request,
  type ClientRequest,
  type IncomingHttpHeaders,
  type IncomingMessage,
  type OutgoingHttpHeaders,
  type ServerResponse,
} from "node:http";
import type { Duplex } from "node:stream";
import { pipeline } from "node:stream/promises";

/** Headers that belong to one connection. HTTP/2 refuses them. */
const OF_CONNECTION = new Set([
  "connection",
  "keep-alive",
  "proxy-connection",
  "transfer-encoding",
  "upgrade",
]);

/** The headers that are meant for the other end. */
export const passedHeaders = (headers: IncomingHttpHeaders): OutgoingHttpHeaders =>
  Object.fromEntries(
    Object.entries(headers).filter(([name]) => !OF_CONNECTION.has(name) && !name.startsWith(":")),
  );

export interface Passed {
  readonly connection: Duplex;
  readonly incoming: IncomingMessage;
  readonly headers: OutgoingHttpHeaders;
  /** With the query; that of the request by default. */
  readonly path?: string;
}

/** Sends the request's head. Its body follows while it arrives. */
export function sendOn({
  connection,
  incoming,
  headers,
  path = incoming.url,
}: Passed): ClientRequest {
  const asked = request({
    createConnection: () => connection,
    method: incoming.method,
    path,
    headers,
  });
  // The answer may come before the end of the request's body.
  pipeline(incoming, asked).catch(() => undefined);
  return asked;
}

/** Sends an answer back as it arrives. */
export async function answerWith(answer: IncomingMessage, outgoing: ServerResponse): Promise<void> {
  outgoing.writeHead(answer.statusCode ?? 502, passedHeaders(answer.headers));
  outgoing.flushHeaders();
  await pipeline(answer, outgoing).catch(() => void outgoing.destroy());
}

/** Passes a request on. @throws Error when the other end gives no answer */
export async function passRequest(
  passed: Passed & { readonly outgoing: ServerResponse; readonly onAnswer?: () => void },
): Promise<void> {
  const { connection, outgoing } = passed;
  outgoing.once("close", () => connection.destroy());
  const asked = sendOn({ ...passed, headers: { ...passed.headers, connection: "close" } });
  const answer = await new Promise<IncomingMessage>((resolve, reject) => {
    asked.once("response", resolve);
    asked.on("error", reject);
    // Nobody has asked for another protocol.
    asked.once("upgrade", () => reject(new Error("the answer changes the protocol")));
    asked.once("close", () => reject(new Error("the connection was closed without an answer")));
  });
  passed.onAnswer?.();
  await answerWith(answer, outgoing);
}
