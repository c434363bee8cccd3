/**
 * The Connect protocol with JSON: single messages, and streams of messages, each behind a byte of
 * flags and its length in 4 bytes.
 */
import type { IncomingMessage, ServerResponse } from "node:http";
import type { Readable } from "node:stream";
import { promisify } from "node:util";
import { gunzip } from "node:zlib";
import { z, type ZodType } from "zod";
import { type Clock, LIMITS, TOO_DEEP_DETAIL, isTooDeep } from "../../../domain/index.ts";
import { HEAD_BYTES, toFrame } from "../../../formats/envd/connect-frame.ts";
import type { LentConnection } from "../../../system/threads/lent-connection.ts";
import { lendConnection, mayLend } from "../kit/lend-connection.ts";
import { single } from "../gateway/target.ts";
import { SAFE_HEADERS } from "./responses.ts";
import { RpcError, toRpcError } from "./errors.ts";
import { formatProblems, toFieldProblem } from "../../../domain/index.ts";

const MESSAGE_BYTES = LIMITS.commandBodyBytes;
const FLAG = { compressed: 1, end: 2 } as const;
const STREAM = "application/connect+json";
const UNARY = "application/json";

const unzip = promisify(gunzip);
const tooLarge = () =>
  new RpcError("resource_exhausted", `a message is over ${MESSAGE_BYTES / 1_048_576} MiB`);

async function decode(bytes: Buffer, encoding: string | undefined): Promise<unknown> {
  let plain = bytes;
  if (encoding !== undefined && encoding !== "identity") {
    if (encoding !== "gzip") throw new RpcError("unimplemented", `unknown encoding ${encoding}`);
    plain = await unzip(bytes, { maxOutputLength: MESSAGE_BYTES }).catch(() => {
      const text = `a message is not gzip, or is over ${MESSAGE_BYTES / 1_048_576} MiB`;
      throw new RpcError("invalid_argument", text);
    });
  }
  const json = plain.toString();
  if (isTooDeep(json)) throw new RpcError("invalid_argument", `a message ${TOO_DEEP_DETAIL}`);
  try {
    return json === "" ? {} : JSON.parse(json);
  } catch {
    throw new RpcError("invalid_argument", "a message is not JSON");
  }
}

/** @throws RpcError invalid_argument with the first wrong field */
export function parse<T>(schema: ZodType<T>, message: unknown): T {
  const read = schema.safeParse(message);
  if (read.success) return read.data;
  const problems = read.error.issues.slice(0, 1).map(toFieldProblem);
  throw new RpcError("invalid_argument", formatProblems(problems));
}

export type Kind = "unary" | "stream";

/** Returns undefined for another media type, which gets 415. */
export function callKind({ headers }: IncomingMessage): Kind | undefined {
  const type = (headers["content-type"] ?? "").split(";")[0]?.trim().toLowerCase();
  return type === STREAM ? "stream" : type === UNARY ? "unary" : undefined;
}

/** Reads chunks without closing the connection, on which the response has to go out. */
export const readChunks = (body: Readable): AsyncIterable<Buffer> => ({
  [Symbol.asyncIterator]: () =>
    body.iterator({ destroyOnReturn: false }) as AsyncIterableIterator<Buffer>,
});

/** A short request has mostly arrived whole, and a stream's iterator costs more than its call. */
function readParts(request: IncomingMessage): Iterable<Buffer> | AsyncIterable<Buffer> {
  if (!request.complete || request.httpVersionMajor > 1 || request.destroyed)
    return readChunks(request);
  const whole = request.read() as Buffer | null;
  return whole === null ? [] : [whole];
}

export async function readMessage(request: IncomingMessage): Promise<unknown> {
  const parts: Buffer[] = [];
  let size = 0;
  for await (const part of readParts(request)) {
    size += part.length;
    if (size > MESSAGE_BYTES) throw tooLarge();
    parts.push(part);
  }
  return decode(Buffer.concat(parts), single(request.headers["content-encoding"]));
}

/** Yields the messages of a stream as they arrive. */
export async function* readMessages(request: IncomingMessage): AsyncGenerator<unknown, void> {
  const encoding = single(request.headers["connect-content-encoding"]);
  let buffered: Buffer[] = [];
  let size = 0;
  let wanted = HEAD_BYTES;
  for await (const part of readParts(request)) {
    buffered.push(part);
    size += part.length;
    while (size >= wanted) {
      const bytes = buffered.length === 1 ? (buffered[0] ?? part) : Buffer.concat(buffered);
      const end = HEAD_BYTES + bytes.readUInt32BE(1);
      if (end > HEAD_BYTES + MESSAGE_BYTES) throw tooLarge();
      wanted = end;
      buffered = [bytes];
      if (size < end) break;
      const flags = bytes.readUInt8(0);
      const message = bytes.subarray(HEAD_BYTES, end);
      buffered = [bytes.subarray(end)];
      size -= end;
      wanted = HEAD_BYTES;
      if ((flags & FLAG.end) === 0) {
        yield await decode(message, (flags & FLAG.compressed) === 0 ? undefined : encoding);
      }
    }
  }
}

/** Reads the only message of a request whose response is a stream. */
export async function readFirst(request: IncomingMessage): Promise<unknown> {
  try {
    for await (const message of readMessages(request)) return message;
    return {};
  } finally {
    // A connection that is not read does not report when the client disconnects.
    request.resume();
  }
}

const frame = (message: object, flags = 0): Buffer => toFrame(JSON.stringify(message), flags);

const seconds = z.coerce.number().positive().max(86_400);
const KEEP_ALIVE_S = 90;
/** A reason of its own would take a stack trace at the end of every stream. */
const GONE = new DOMException("the stream has ended", "AbortError");

const readNumber = (header: string | string[] | undefined, schema: ZodType<number>) =>
  header === undefined ? undefined : schema.safeParse(single(header)).data;

export interface StreamDeps {
  readonly onMessage?: () => void;
  readonly clock: Clock;
  /** Sent when the stream was quiet for the time that the client has asked for. */
  readonly keepAlive: object;
}

/** A response of many messages. */
export class MessageStream {
  readonly #response: ServerResponse;
  readonly #deps: StreamDeps;
  readonly #quietMs: number;
  readonly #gone = new AbortController();
  #timer: { cancel(): void } | undefined;
  /** Present while another thread writes, with the error of a `cut` in that time. */
  #lent: { cut?: RpcError } | undefined;

  constructor(request: IncomingMessage, response: ServerResponse, deps: StreamDeps) {
    this.#response = response;
    this.#deps = deps;
    const requested = readNumber(request.headers["keepalive-ping-interval"], seconds);
    this.#quietMs = 1_000 * (requested ?? KEEP_ALIVE_S);
    response.setMaxListeners(0);
    response.once("close", () => {
      this.#timer?.cancel();
      this.#gone.abort(GONE);
    });
    response.writeHead(200, { ...SAFE_HEADERS, "content-type": STREAM });
    response.flushHeaders();
    this.#wait();
  }

  /** Aborted when the client has disconnected. */
  get gone(): AbortSignal {
    return this.#gone.signal;
  }

  /** Resolves when the client can take more. */
  async send(message: object): Promise<void> {
    if (this.gone.aborted) return;
    this.#wait();
    if (message !== this.#deps.keepAlive) this.#deps.onMessage?.();
    if (this.#response.write(frame(message))) return;
    await new Promise<void>((resolve) => {
      const done = () => {
        this.#response.off("drain", done);
        this.#response.off("close", done);
        resolve();
      };
      this.#response.on("drain", done);
      this.#response.on("close", done);
    });
  }

  /**
   * Lets another thread write messages and keep the stream alive, if the connection allows that.
   * @param write must end when `gone` aborts
   */
  async lend(write: (connection: LentConnection, aliveMs: number) => Promise<void>): Promise<void> {
    const response = this.#response;
    if (this.gone.aborted || !mayLend(response)) return;
    const lent: { cut?: RpcError } = (this.#lent = {});
    const writing = new SharedArrayBuffer(1);
    this.#timer?.cancel();
    try {
      await lendConnection(response, "", (own) => write({ ...own, writing }, this.#quietMs));
    } finally {
      this.#lent = undefined;
      // Nothing can follow a part of a message.
      if (Atomics.load(new Uint8Array(writing), 0) !== 0) response.destroy();
      else if (lent.cut !== undefined) this.#sendEnd(lent.cut);
    }
    if (!this.gone.aborted) this.#wait();
  }

  /** Without the last message, a client takes the stream for a broken one. */
  end(error?: unknown): void {
    this.#timer?.cancel();
    if (!this.gone.aborted) this.#sendEnd(error);
  }

  #sendEnd(error: unknown): void {
    if (error === undefined) return void this.#response.end(frame({}, FLAG.end));
    const { code, message } = toRpcError(error);
    this.#response.end(frame({ error: { code, message } }, FLAG.end));
  }

  /** Ends the stream early. */
  cut(error: RpcError): void {
    if (this.#lent === undefined) this.end(error);
    else this.#lent.cut ??= error;
    this.#gone.abort(GONE);
  }

  #wait(): void {
    this.#timer?.cancel();
    this.#timer = this.#deps.clock.after(this.#quietMs, () => {
      void this.send(this.#deps.keepAlive);
    });
  }
}

const timeout = z.coerce.number().int().positive().max(2_147_483_647);

/** The client's timeout for the call. Undefined if there is none. */
export function readTimeout({ headers }: IncomingMessage): number | undefined {
  return readNumber(headers["connect-timeout-ms"], timeout);
}
