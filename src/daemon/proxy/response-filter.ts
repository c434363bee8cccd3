/** Keeps hidden values out of one response, in whatever encoding the server sends it. */
import type { Duplex } from "node:stream";
import { type Clock, withoutFields } from "../../domain/index.ts";
import { type ByteRange, isWhole, narrowPart, readPart, widenRange } from "./byte-ranges.ts";
import { Decoder } from "./decoder.ts";
import { maskGrpc } from "./grpc-masking.ts";
import { type HeaderFields, listTokens, mapValues, withoutHopHeaders } from "./header-fields.ts";
import { HiddenValues } from "./hidden-values.ts";
import { Masking } from "./masking.ts";
import { ignoreError } from "./sockets.ts";
import { maskWebSocket } from "./websocket-masking.ts";

/** Each decoder takes memory, brotli's up to 16 MiB. */
const MAX_CODINGS = 3;
/** Misconfigured servers send the last three for plain content. */
const PLAIN_CODINGS = ["identity", "none", "binary", "utf-8"];
const COMPRESSION_OFFERS = [
  "sec-websocket-extensions",
  "grpc-accept-encoding",
  "connect-accept-encoding",
];
const MESSAGE_CODINGS = ["grpc-encoding", "connect-content-encoding"];
const MESSAGE_TYPE = /^application\/(grpc|grpc-web|connect)($|[+;])/i;
/** These describe the bytes that the server has sent. */
const BYTE_HEADERS = ["content-length", "content-md5", "content-digest"];
const CONTENT_CODING_HEADERS = ["content-encoding", "accept-ranges", "digest", "repr-digest"];

/** The response for the guest. The server's body goes into `input`. */
export interface FilteredResponse {
  readonly status: number;
  readonly headers: HeaderFields;
  readonly input: Duplex;
  /** Has the errors of all steps, and destroying it ends them all. */
  readonly output: Duplex;
}

const listCodings = (value: HeaderFields[string]): string[] =>
  listTokens(value).filter((coding) => !PLAIN_CODINGS.includes(coding));

function chain(first: Duplex, ...others: Duplex[]): { input: Duplex; output: Duplex } {
  const output = others.reduce((from, to) => {
    from.on("error", (error) => to.destroy(error));
    return from.pipe(to.once("close", () => from.destroy()));
  }, first);
  return { input: first, output: output.on("error", ignoreError) };
}

export class ResponseFilter {
  /** For the request log. */
  readonly changes = new Set<"decompressed" | "masked">();
  readonly values = new HiddenValues(() => this.changes.add("masked"));
  readonly #clock: Clock;
  readonly #method: string;
  #range: ByteRange | undefined;

  constructor(clock: Clock, method: string) {
    this.#clock = clock;
    this.#method = method;
  }

  /** Asks for a response in which the values can be found. Call it when all are added. */
  prepareRequest(headers: HeaderFields): HeaderFields {
    if (this.values.isEmpty) return headers;
    const plain = {
      ...withoutFields(headers, ...COMPRESSION_OFFERS, "te"),
      ...(listTokens(headers["te"]).includes("trailers") && { te: "trailers" }),
      "accept-encoding": "identity",
    };
    if (this.#method !== "GET") return plain;
    const widened = widenRange(plain, this.values.reach);
    this.#range = widened.wanted;
    return widened.headers;
  }

  maskHeaders(headers: HeaderFields): HeaderFields {
    const { values } = this;
    if (values.isEmpty) return headers;
    const fields = Object.entries(mapValues(headers, (value) => values.maskText(value)));
    return Object.fromEntries(fields.map(([name, value]) => [values.maskName(name), value]));
  }

  /**
   * @param received with the headers of the server's connection
   * @throws Error for a response in which the values could not be found
   */
  filter(status: number, received: HeaderFields): FilteredResponse {
    // First, because errors quote headers.
    const masked = this.maskHeaders(received);
    const headers = withoutHopHeaders(masked);
    const { values } = this;
    if (status === 101 && !values.isEmpty) {
      if (listTokens(masked["sec-websocket-extensions"]).length > 0)
        throw new Error("the server has chosen a WebSocket extension unasked");
      return { status, headers, ...chain(maskWebSocket(values)) };
    }
    if (this.#method === "HEAD" || [101, 204, 304].includes(status))
      return { status, headers, ...chain(new Masking(values, {})) };
    return this.#filterBody(status, masked, headers);
  }

  #filterBody(status: number, received: HeaderFields, passed: HeaderFields): FilteredResponse {
    const { values } = this;
    // A transfer coding ends at the proxy, so it is decoded also without values.
    const ofTransfer = listCodings(received["transfer-encoding"]);
    if (ofTransfer.at(-1) === "chunked") ofTransfer.pop();
    const ofContent = values.isEmpty ? [] : listCodings(received["content-encoding"]);
    const codings = [...ofContent, ...ofTransfer];
    if (codings.length > MAX_CODINGS)
      throw new Error(`the response has more than ${MAX_CODINGS} encodings`);
    const part = values.isEmpty ? undefined : readPart(status, received, this.#range);
    const decoders = codings.toReversed().map((coding) => new Decoder(coding));
    const [messageCoding] = values.isEmpty
      ? []
      : MESSAGE_CODINGS.flatMap((name) => listCodings(received[name]));
    const masking = this.#chooseMasking(status, received, decoders, messageCoding);
    const steps: [Duplex, ...Duplex[]] = [masking];
    steps.unshift(...decoders);
    let response = { status, headers: passed };
    if (ofContent.length > 0 || messageCoding !== undefined) {
      if (part !== undefined && !isWhole(part))
        throw new Error("the server has sent a part of compressed content, which cannot be masked");
      const outdated = [...BYTE_HEADERS, ...CONTENT_CODING_HEADERS, ...MESSAGE_CODINGS];
      // Ranges count compressed bytes, so the guest gets the whole content.
      response =
        part === undefined
          ? { status, headers: withoutFields(passed, ...outdated) }
          : { status: 200, headers: withoutFields(passed, ...outdated, "content-range") };
    } else if (part !== undefined && (this.#range !== undefined || !isWhole(part))) {
      const narrowed = narrowPart(part, this.#range, values.reach);
      const headers = { ...withoutFields(passed, ...BYTE_HEADERS), ...narrowed.headers };
      response = { status: narrowed.status, headers };
      steps.push(narrowed.slice);
    }
    if (codings.length > 0 || messageCoding !== undefined) this.changes.add("decompressed");
    return { ...response, ...chain(...steps) };
  }

  #chooseMasking(
    status: number,
    headers: HeaderFields,
    decoders: readonly Decoder[],
    messageCoding: string | undefined,
  ): Duplex {
    const type = String(headers["content-type"]);
    const hasMessages = messageCoding !== undefined || (status === 200 && MESSAGE_TYPE.test(type));
    if (hasMessages && !this.values.isEmpty) return maskGrpc(this.values, messageCoding);
    // No client needs the last word of these before it has the next byte.
    const canWait =
      /^text\/event-stream/i.test(type) ||
      "content-length" in headers ||
      "content-range" in headers;
    return new Masking(this.values, { clock: canWait ? undefined : this.#clock, decoders });
  }
}
