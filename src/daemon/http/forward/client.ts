/** The HTTP client for an open connection to another member, or to the port of a guest. */
import {
  request,
  type ClientRequest,
  type IncomingMessage,
  type OutgoingHttpHeaders,
} from "node:http";
import type { Duplex, Readable } from "node:stream";
import { pipeline } from "node:stream/promises";
import { AppError, type Clock, withTimeLimit, INTERRUPTED } from "../../../domain/index.ts";
import { isCutOff } from "../kit/bulk-body.ts";
import { CALLER_HEADER, type SandboxRelay } from "../kit/ports.ts";
import { MAX_MEMBER_HEADER_BYTES } from "../kit/header-limits.ts";
import { callerHeader, type ForwardedCaller } from "../kit/forwarded-caller.ts";

export interface OutgoingRequest {
  readonly method: string | undefined;
  /** With the query. */
  readonly path: string | undefined;
  readonly headers?: OutgoingHttpHeaders;
  /** A stream is sent as it arrives. */
  readonly body?: string | Readable | undefined;
  /** Sends the head at once, because the body may wait for the response. */
  readonly isInteractive?: boolean | undefined;
  /** Limit for the headers of the response; by default that for members. */
  readonly maxHeaderSize?: number | undefined;
}

/**
 * Writes names as `Content-Type`. Node.js and HTTP/2 give them in lower case, but simple servers in
 * guests compare them literally.
 */
const capitalize = (headers: OutgoingHttpHeaders): OutgoingHttpHeaders =>
  Object.fromEntries(
    Object.entries(headers).map(([name, value]) => [
      name.replaceAll(/(?<=^|-)[a-z]/g, (letter) => letter.toUpperCase()),
      value,
    ]),
  );

/** Starts a request. The caller listens for its response, upgrade and errors. */
export function startRequest(
  connection: Duplex,
  {
    method,
    path,
    headers: given = {},
    body,
    isInteractive = false,
    maxHeaderSize = MAX_MEMBER_HEADER_BYTES,
  }: OutgoingRequest,
): ClientRequest {
  const headers = capitalize(given);
  const outgoing = request({
    createConnection: () => connection,
    method,
    path,
    headers,
    maxHeaderSize,
  });
  // By default, the fields after the first thousand are dropped without an error.
  outgoing.maxHeadersCount = 0;
  if (isInteractive) outgoing.flushHeaders();
  if (typeof body !== "object") outgoing.end(body);
  else if (isCutOff(body)) outgoing.destroy(new Error("the request has ended before its body"));
  // The response may come before the end of the request's body.
  else pipeline(body, outgoing).catch(() => undefined);
  return outgoing;
}

/**
 * Sends the only request of a connection, and resolves when the response's head has arrived.
 * @throws Error if no response comes
 */
export function sendRequest(
  connection: Duplex,
  outgoing: OutgoingRequest,
): Promise<IncomingMessage> {
  return new Promise((resolve, reject) => {
    const headers = { ...outgoing.headers, connection: "close" };
    startRequest(connection, { ...outgoing, headers })
      .once("response", resolve)
      // Errors may also come after the response has begun.
      .on("error", reject)
      .once("upgrade", () => reject(new Error("the response switches protocols unasked")))
      .once("close", () => reject(new Error("the connection was closed without a response")));
  });
}

/** Headers by which a member's API accepts a request on behalf of the caller. */
export const memberHeaders = (onBehalfOf: ForwardedCaller) => ({
  host: "localhost",
  [CALLER_HEADER]: callerHeader(onBehalfOf),
});

export interface MemberRequest extends OutgoingRequest {
  /** The other member trusts this description, so the caller must have been identified. */
  readonly onBehalfOf: ForwardedCaller;
  /** The Host header, if the member needs the client's. */
  readonly host?: string | undefined;
  /** Closes the connection, also during the response's body. */
  readonly signal?: AbortSignal | undefined;
  /** Limit for the time from the open connection to the response's head. */
  readonly timeout?: { readonly clock: Pick<Clock, "after">; readonly ms: number };
}

export const connectionLost = (nodeId: string, cause: unknown): AppError =>
  new AppError("peer_unreachable", `node ${nodeId} has cut the connection`, {
    cause,
    meta: { reason: INTERRUPTED },
  });

/**
 * Sends a request to another member's API, on a connection of its own. Read or destroy the
 * response: that closes the connection.
 * @throws AppError peer_unreachable
 */
export async function requestMember(
  relay: Pick<SandboxRelay, "connect">,
  nodeId: string,
  { onBehalfOf, host, signal, timeout, ...outgoing }: MemberRequest,
): Promise<IncomingMessage> {
  const connection = await relay.connect(nodeId);
  const close = () => void connection.destroy();
  // The request and the response report the connection's errors.
  connection.on("error", () => undefined);
  signal?.addEventListener("abort", close, { once: true });
  connection.once("close", () => signal?.removeEventListener("abort", close));
  try {
    signal?.throwIfAborted();
    const headers = { ...outgoing.headers, ...memberHeaders(onBehalfOf), ...(host && { host }) };
    const sending = sendRequest(connection, { ...outgoing, headers });
    const limit = timeout && {
      ...timeout,
      toError: () => new Error(`no response within ${timeout.ms} ms`),
    };
    const response = await (limit === undefined ? sending : withTimeLimit(sending, limit));
    return response.once("close", close);
  } catch (cause) {
    close();
    throw connectionLost(nodeId, cause);
  }
}
