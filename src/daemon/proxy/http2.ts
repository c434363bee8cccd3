/** Passes the streams of one HTTP/2 connection on, with their trailers, as gRPC needs them. */
import {
  connect,
  constants,
  createServer,
  type ClientHttp2Session,
  type Http2Stream,
  type IncomingHttpHeaders,
  type ServerHttp2Stream,
} from "node:http2";
import type { Socket } from "node:net";
import { type Interception, ProxyExchange } from "./exchange.ts";
import type { HeaderFields } from "./header-fields.ts";
import { ignoreError } from "./sockets.ts";

const { NGHTTP2_FLAG_END_STREAM: END_STREAM, NGHTTP2_CANCEL: CANCEL } = constants;
const WINDOW_BYTES = 1_048_576;
const MAX_STREAMS = 100;

function passTrailers(
  from: Http2Stream,
  to: Http2Stream,
  change = (fields: HeaderFields) => fields,
): void {
  let trailers: HeaderFields = {};
  from.once("trailers", (fields: HeaderFields) => (trailers = fields));
  to.once("wantTrailers", () => {
    try {
      to.sendTrailers(change(trailers));
    } catch {
      to.close(CANCEL);
    }
  });
}

async function passStream(
  exchange: ProxyExchange,
  stream: ServerHttp2Stream,
  headers: IncomingHttpHeaders,
  server: ClientHttp2Session,
): Promise<void> {
  const { endAfterHeaders: endStream } = stream;
  const admitted = await exchange.admit(headers);
  if (stream.destroyed) return;
  const cancel = new AbortController();
  const sent = server.request(admitted, {
    endStream,
    waitForTrailers: !endStream,
    signal: cancel.signal,
  });
  // A request that broke off must not look complete to the server.
  stream.once("aborted", () => cancel.abort()).once("close", () => sent.closed || cancel.abort());
  passTrailers(stream, sent);
  passTrailers(sent, stream, exchange.maskTrailers);
  if (endStream) stream.resume();
  else exchange.countSent(stream).pipe(sent);
  // A server may respond early and take no more. One more write would destroy its response.
  const discardBody = () => stream.unpipe(sent).resume();
  sent.once("aborted", discardBody).once("close", discardBody);
  sent.on(
    "continue",
    () => stream.closed || stream.headersSent || stream.additionalHeaders({ ":status": 100 }),
  );
  const [response, flags] = await new Promise<[HeaderFields, number]>((resolve, reject) => {
    sent
      .once("response", (fields, responseFlags) => resolve([fields, responseFlags]))
      .on("error", reject)
      .once("close", () => reject(new Error("the server has closed the stream")));
  });
  const isEmpty = (flags & END_STREAM) !== 0;
  const { status, input, output, ...filtered } = exchange.beginResponse(
    Number(response[":status"]),
    response,
  );
  stream.once("close", () => output.destroy());
  stream.respond(
    { ...filtered.headers, ":status": status },
    { endStream: isEmpty, waitForTrailers: !isEmpty },
  );
  if (stream.writableEnded) return void sent.resume();
  const finish = () =>
    sent.rstCode ? stream.destroy(new Error("the server has reset the stream")) : input.end();
  sent
    .once("end", finish)
    .once("close", () => sent.readableEnded || stream.destroy(new Error("the response broke off")));
  sent.pipe(input, { end: false });
  output.pipe(stream);
  output.on("error", (error) => {
    if (!stream.destroyed) exchange.fail(error);
    stream.destroy(error);
  });
}

/** @param upstream a connection on which the server has chosen HTTP/2 */
export function serveHttp2(guest: Socket, connection: Interception, upstream: Socket): void {
  // Node.js aborts the process when a session gets a socket that is closed.
  if (guest.destroyed || upstream.destroyed) return void guest.destroy();
  const server = connect(`https://${connection.origin.host}`, {
    createConnection: () => upstream,
    settings: { enablePush: false, initialWindowSize: WINDOW_BYTES },
  });
  server
    .on("error", ignoreError)
    .once("connect", () => server.destroyed || server.setLocalWindowSize(4 * WINDOW_BYTES));
  createServer({ settings: { maxConcurrentStreams: MAX_STREAMS } })
    .on("session", (session) => {
      // The client then opens a new connection, as it would without the proxy.
      for (const event of ["goaway", "close"]) server.once(event, () => session.close());
      session.once("close", () => server.destroy());
    })
    .on("stream", (stream: ServerHttp2Stream, headers) => {
      const exchange = new ProxyExchange(
        connection,
        headers[":method"] ?? "",
        headers[":path"] ?? "",
      );
      const release = connection.reserve();
      stream.on("error", ignoreError);
      if (release === undefined || server.closed || server.destroyed) {
        release?.();
        return stream.close(constants.NGHTTP2_REFUSED_STREAM);
      }
      stream.once("close", release).once("close", exchange.finish);
      passStream(exchange, stream, headers, server).catch((error: unknown) => {
        const failure = exchange.fail(error);
        if (stream.closed || stream.destroyed || stream.headersSent) return stream.close(CANCEL);
        stream.resume().respond({ ":status": failure.status, ...failure.headers });
        if (!stream.writableEnded) stream.end(failure.body);
      });
    })
    .emit("connection", guest);
}
