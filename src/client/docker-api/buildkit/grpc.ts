/** gRPC in both directions, on connections that an HTTP upgrade has handed over. */
import {
  type ClientHttp2Session,
  type IncomingHttpHeaders,
  type OutgoingHttpHeaders,
  type ServerHttp2Stream,
  connect,
  createServer,
} from "node:http2";
import type { Duplex } from "node:stream";
import { DockerError, toDockerError } from "../protocol/errors.ts";
import { type Fields, Message, encode } from "./protobuf.ts";
import { INPUT_LIMITS, tooLargeText } from "../../../domain/index.ts";
import { FrameSplitter } from "../../../system/frame-splitter.ts";

const HEAD_BYTES = 5;
const STATUS = { ok: 0, unknown: 2, notFound: 5, unimplemented: 12 };
const CONTENT_TYPE = { "content-type": "application/grpc" };
const DRAIN_EVENTS = ["drain", "aborted", "close"];
const ignore = (): void => undefined;

function toFrame(fields: Fields): Buffer {
  const frame = Buffer.concat([Buffer.alloc(HEAD_BYTES), encode(fields)]);
  frame.writeUInt32BE(frame.length - HEAD_BYTES, 1);
  return frame;
}

function measureFrame(bytes: Buffer, start: number): number {
  if (bytes[start] !== 0) throw new DockerError(400, "a gRPC message is compressed");
  const length = bytes.readUInt32BE(start + 1);
  if (length > INPUT_LIMITS.messageBytes)
    throw new DockerError(400, tooLargeText("a gRPC message", INPUT_LIMITS.messageBytes));
  return HEAD_BYTES + length;
}

async function* readMessages(stream: Duplex): AsyncGenerator<Message, void> {
  const frames = new FrameSplitter({ headBytes: HEAD_BYTES, measure: measureFrame });
  for await (const bytes of stream.iterator({ destroyOnReturn: false })) {
    for (const frame of frames.read(bytes as Buffer)) yield new Message(frame.subarray(HEAD_BYTES));
  }
}

export interface GrpcCall {
  readonly method: string;
  readonly request: Message;
  /** The further requests of a stream. */
  readonly later: AsyncIterable<Message>;
  readonly headers: IncomingHttpHeaders;
  /** Aborts when the call has ended, or the client has cancelled it. */
  readonly signal: AbortSignal;
  readonly send: (response: Fields) => void;
}

/** A `DockerError` with the status 501 reports a missing method. */
export type GrpcHandler = (call: GrpcCall) => Promise<void> | void;

async function respond(
  stream: ServerHttp2Stream,
  headers: IncomingHttpHeaders,
  handle: GrpcHandler,
) {
  const closed = new AbortController();
  let trailers: OutgoingHttpHeaders = { "grpc-status": STATUS.ok };
  stream.on("error", ignore).once("close", () => closed.abort());
  stream.once("wantTrailers", () => stream.sendTrailers(trailers));
  const send = (response: Fields) => {
    if (stream.writable) stream.write(toFrame(response));
  };
  try {
    stream.respond(CONTENT_TYPE, { waitForTrailers: true });
    const later = readMessages(stream);
    for await (const request of later) {
      await handle({
        method: headers[":path"] ?? "",
        request,
        later,
        headers,
        signal: closed.signal,
        send,
      });
      break;
    }
  } catch (error) {
    const { status, message } = toDockerError(error);
    trailers = {
      "grpc-status": status === 501 ? STATUS.unimplemented : STATUS.unknown,
      // Headers have a limited size.
      "grpc-message": encodeURIComponent(Buffer.from(message).subarray(0, 4_096).toString()),
    };
  }
  stream.end().resume();
}

export function serveGrpc(connection: Duplex, handle: GrpcHandler): void {
  createServer()
    .on("stream", (stream: ServerHttp2Stream, headers) => void respond(stream, headers, handle))
    .emit("connection", connection);
}

export class GrpcClient {
  readonly #session: ClientHttp2Session;

  constructor(connection: Duplex) {
    // The patterns of a .dockerignore travel as headers.
    const options = {
      createConnection: () => connection,
      maxSendHeaderBlockLength: INPUT_LIMITS.messageBytes,
    };
    this.#session = connect("http://session", options).on("error", ignore);
  }

  /** `responses` throws unless the call ends with a success; with 404 for a missing object or method. */
  open(method: string, metadata: OutgoingHttpHeaders = {}) {
    const stream = this.#session.request({
      ":method": "POST",
      ":path": method,
      te: "trailers",
      ...CONTENT_TYPE,
      ...metadata,
    });
    let outcome: IncomingHttpHeaders = {};
    const keep = (headers: IncomingHttpHeaders) => (outcome = headers);
    stream.on("error", ignore).on("response", keep).on("trailers", keep);
    async function* read() {
      try {
        yield* readMessages(stream);
      } finally {
        stream.destroy();
      }
      const { "grpc-status": status, "grpc-message": text = "the client has disconnected" } =
        outcome;
      if (status === String(STATUS.ok)) return;
      const isMissing = [STATUS.notFound, STATUS.unimplemented].includes(Number(status));
      throw new DockerError(isMissing ? 404 : 400, decodeURIComponent(String(text)));
    }
    return {
      responses: read(),
      send: (request: Fields) => void stream.write(toFrame(request)),
      /** Resolves when the peer can take more, or the call has ended. */
      drain: () =>
        new Promise<void>((resolve) => {
          if (!stream.writableNeedDrain || stream.closed) return resolve();
          const done = () => {
            for (const event of DRAIN_EVENTS) stream.off(event, done);
            resolve();
          };
          for (const event of DRAIN_EVENTS) stream.on(event, done);
        }),
      end: () => void stream.end(),
    };
  }
}
