/** Sends one request over plain HTTP. */
import type { ClientRequest, IncomingMessage, RequestOptions } from "node:http";
import type { Socket } from "node:net";
import type { ConnectSignal } from "../../system/http-agent.ts";
import { openSocketAddress } from "../../system/socket-address.ts";
import type { RequestBody } from "./request-body.ts";
import type { CallOptions } from "./route-types.ts";

export const SILENCE_MS = 60_000;

export type Send = (
  options: RequestOptions & ConnectSignal,
  onResponse: (response: IncomingMessage) => void,
) => ClientRequest;

export interface Exchange extends CallOptions {
  /** Sent as JSON. */
  readonly body?: unknown;
  readonly upload?: RequestBody | undefined;
}

/** The daemon has not read the request. */
export class NotDelivered extends Error {}
/** A connection of an earlier request was closed, and the request can be sent again. */
export class ClosedConnection extends Error {}

export const isReset = (error: unknown): boolean =>
  error instanceof Error && "code" in error && ["ECONNRESET", "EPIPE"].includes(String(error.code));

export const silenceError = (ms: number) => new Error(`no data for ${ms / 1_000} s`);

/** The `signal` option of node:http does the same, but adds 2 ms to a command. */
export function destroyOnAbort(
  request: { destroy(error: Error): unknown; once(event: "close", listener: () => void): unknown },
  signal: AbortSignal | undefined,
): void {
  if (signal === undefined) return;
  const destroy = () =>
    request.destroy(new Error("the request was aborted", { cause: signal.reason }));
  if (signal.aborted) return void destroy();
  signal.addEventListener("abort", destroy, { once: true });
  request.once("close", () => signal.removeEventListener("abort", destroy));
}

type WriteCallback = (error?: NodeJS.ErrnoException | null) => void;

const CLOSED_BY_PEER = new Set(["EPIPE", "ECONNRESET"]);

/**
 * The daemon may refuse a request and close the connection while the client still sends the body.
 * Node.js destroys a socket as soon as a write fails, and so would drop the unread refusal. Delays
 * the failure of a write until the request's socket has read all that the daemon has sent.
 */
function keepEarlyResponse(request: ClientRequest): void {
  // After a success, the reader may be waiting for the writer, which must then learn of the failure.
  let isAccepted = false;
  request.once("response", ({ statusCode = 0 }) => (isAccepted = statusCode < 400));
  request.once("socket", (socket: Socket) => {
    const delay =
      (done: WriteCallback): WriteCallback =>
      (error) => {
        if (isAccepted || socket.destroyed || !CLOSED_BY_PEER.has(error?.code ?? "")) done(error);
        else socket.once("close", () => done(error));
      };
    const [write, writev] = [socket._write.bind(socket), socket._writev?.bind(socket)];
    socket._write = (chunk, encoding, done) => write(chunk, encoding, delay(done));
    if (writev !== undefined) socket._writev = (chunks, done) => writev(chunks, delay(done));
  });
}

/** Resolves when the response headers have arrived. Later errors surface on the response. */
export async function exchange(send: Send, options: RequestOptions, call: Exchange) {
  const { upload, signal, silenceMs = SILENCE_MS } = call;
  const address =
    options.socketPath === undefined ? undefined : openSocketAddress(options.socketPath);
  return new Promise<IncomingMessage>((resolve, reject) => {
    let response: IncomingMessage | undefined;
    let isConnected = false;
    const sendUpload = () =>
      upload?.send(sent, (error) => {
        reject(error);
        if (response?.complete === false) response.destroy(error);
      });
    const sent = send({ ...options, socketPath: address?.path, connectSignal: signal }, (head) => {
      resolve((response = head));
      if (call.sendsAfterResponse !== true) return;
      if ((head.statusCode ?? 0) < 400) sendUpload();
      else head.once("close", () => sent.destroy());
    });
    sent.on("error", (cause: NodeJS.ErrnoException) => {
      // A system call fails only if the daemon has not read the request. Otherwise the socket ends.
      const isUnread = address !== undefined && upload === undefined && cause.syscall !== undefined;
      if (sent.reusedSocket && isReset(cause) && (options.method === "GET" || isUnread))
        reject(new ClosedConnection(cause.message, { cause }));
      else reject(isUnread || !isConnected ? new NotDelivered(cause.message, { cause }) : cause);
    });
    destroyOnAbort(sent, signal);
    sent.setTimeout(silenceMs, () => sent.destroy(silenceError(silenceMs)));
    if (upload === undefined)
      sent.end(call.body === undefined ? undefined : JSON.stringify(call.body));
    else keepEarlyResponse(sent);
    // The stream's first bytes may wait for the response.
    if (upload?.isStream === true || call.sendsAfterResponse === true) sent.flushHeaders();
    // A stream stays unread until then, so that a refused connection can be tried again.
    const onConnect = (): void => {
      isConnected = true;
      if (call.sendsAfterResponse !== true) sendUpload();
    };
    sent.once("socket", (socket) => {
      if (socket.connecting) socket.once("connect", onConnect);
      else if (!socket.destroyed) onConnect();
    });
  }).finally(address?.close);
}
