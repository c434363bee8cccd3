/** One request of a docker client and its response, which may take over the connection. */
import { once } from "node:events";
import { STATUS_CODES, ServerResponse, type IncomingMessage } from "node:http";
import type { Duplex } from "node:stream";
import type { z } from "zod";
import { joinStreams } from "../../../system/join-streams.ts";
import { DockerError } from "./errors.ts";
import { parseFields } from "./field-names.ts";
import { INPUT_LIMITS, tooLargeText } from "../../../domain/index.ts";
import { readUpTo } from "../../../system/text-file.ts";

export const API_VERSION = "1.44";
export const RAW_STREAM = "application/vnd.docker.raw-stream";
const HEADERS = {
  "Api-Version": API_VERSION,
  Ostype: "linux",
  "Docker-Experimental": "false",
  "Builder-Version": "1",
};

const BODY = "the request body";

/** Shared, because each new error would record a stack. */
const CLOSED = new Error("the connection to docker's client has closed");

/** Without a terminal, each part has a head with its stream and length. */
export function frameOutput(
  source: "stdout" | "stderr",
  bytes: Buffer,
  isTerminal: boolean,
): Buffer {
  if (isTerminal) return bytes;
  const frame = Buffer.allocUnsafe(8 + bytes.length);
  frame.writeUInt32LE(source === "stdout" ? 1 : 2);
  frame.writeUInt32BE(bytes.length, 4);
  frame.set(bytes, 8);
  return frame;
}

/** The parameters of a request, and its lifetime. */
export type Query = Pick<Exchange, "text" | "flag" | "signal">;

export class Exchange {
  readonly request: IncomingMessage;
  readonly url: URL;
  readonly #output: ServerResponse | Duplex;
  #closing: AbortController | undefined;
  #isClosed = false;
  #body: string | undefined;
  #parsed: { readonly schema: z.ZodType; readonly value: unknown } | undefined;
  hasResponded = false;

  /** @param output the socket, for a request with an Upgrade header */
  constructor(request: IncomingMessage, output: ServerResponse | Duplex) {
    this.request = request;
    this.url = new URL(`http://docker/${(request.url ?? "").replace(/^\/(v[\d.]+\/)?/, "")}`);
    this.#output = output;
    output
      .on("error", () => undefined)
      .once("close", () => {
        this.#isClosed = true;
        this.#closing?.abort(CLOSED);
      });
  }

  /** Aborts when the response has ended, or the client has disconnected. */
  get signal(): AbortSignal {
    this.#closing ??= new AbortController();
    if (this.#isClosed) this.#closing.abort(CLOSED);
    return this.#closing.signal;
  }

  /** What the client sends after an upgrade. */
  get input(): Duplex | undefined {
    return this.#output instanceof ServerResponse ? undefined : this.#output;
  }

  text = (name: string): string => this.url.searchParams.get(name) ?? "";
  flag = (name: string): boolean => !/^(|0|no|false|none)$/i.test(this.text(name));

  /** Reads a time in seconds. @returns milliseconds */
  time(name: string): number | undefined {
    const seconds = Number(this.text(name));
    if (Number.isNaN(seconds)) throw new DockerError(400, `${name} must be a Unix time`);
    return seconds * 1_000 || undefined;
  }

  async json<Body>(
    schema: z.ZodType<Body>,
    maxBytes = INPUT_LIMITS.dockerBodyBytes,
  ): Promise<Body> {
    this.#body ??= await this.#readBody(maxBytes);
    if (this.#parsed?.schema !== schema)
      this.#parsed = { schema, value: parseFields(schema, this.#body, BODY) };
    return this.#parsed.value as Body;
  }

  async #readBody(maxBytes: number): Promise<string> {
    const { request } = this;
    const bytes =
      Number(request.headers["content-length"]) > maxBytes
        ? undefined
        : await readUpTo(request.iterator({ destroyOnReturn: false }), maxBytes);
    if (bytes !== undefined) return bytes.toString();
    // The rest is discarded. A client whose connection closes while it sends misses the response.
    request.resume();
    throw new DockerError(413, tooLargeText(BODY, maxBytes));
  }

  #writeHead(status: number, own: Record<string, string>): void {
    const headers = { ...HEADERS, ...own };
    this.hasResponded = true;
    if (this.#output instanceof ServerResponse) return void this.#output.writeHead(status, headers);
    const lines = Object.entries(headers).map(([name, value]) => `${name}: ${value}\r\n`);
    this.#output.write(`HTTP/1.1 ${status} ${STATUS_CODES[status]}\r\n${lines.join("")}\r\n`);
  }

  /** Sends the head at once, because clients wait for it before their next request. */
  begin(type = "application/json", headers: Record<string, string> = {}): void {
    if (!(this.#output instanceof ServerResponse))
      return this.#writeHead(101, { "Content-Type": type, Connection: "Upgrade", Upgrade: "tcp" });
    this.#writeHead(200, { "Content-Type": type, ...headers });
    this.#output.flushHeaders();
  }

  /** Hands the connection over to another protocol. @throws DockerError */
  upgrade(protocol: string): Duplex {
    const { input: socket } = this;
    if (socket === undefined) throw new DockerError(400, `expected an upgrade to ${protocol}`);
    this.#writeHead(101, { Connection: "Upgrade", Upgrade: protocol });
    socket.once("end", () => socket.destroy());
    // HTTP/2 would take over a socket's handle, and bypass what the socket has buffered.
    return joinStreams({ readable: socket, writable: socket }).on("error", () => undefined);
  }

  send(status: number, value?: object): void {
    const body = value === undefined ? "" : `${JSON.stringify(value)}\n`;
    this.#writeHead(
      status,
      value === undefined
        ? {}
        : { "Content-Type": "application/json", "Content-Length": String(Buffer.byteLength(body)) },
    );
    this.#output.end(body);
  }

  /** Resolves when the client can take more, or is gone. */
  async write(bytes: Uint8Array | string): Promise<void> {
    if (this.#isClosed || this.#output.writableEnded || this.#output.write(bytes)) return;
    await once(this.#output, "drain", { signal: this.signal }).catch(() => undefined);
  }

  line = (value: object): Promise<void> => this.write(`${JSON.stringify(value)}\r\n`);

  output = (...part: Parameters<typeof frameOutput>): Promise<void> =>
    this.write(frameOutput(...part));

  end(): void {
    if (!this.#output.writableEnded) this.#output.end();
    // Closing a socket with unread input would reset the connection, and lose output.
    this.input?.unpipe().resume();
  }

  /** An orderly end would let the client take a part of the body for all of it. */
  cutOff = (): void => void this.#output.destroy();
}
