/**
 * A guest could read a value in ranges that are too short to mask. So the proxy asks for a wider
 * range, masks that, and passes on the part that the guest has asked for.
 */
import { Transform } from "node:stream";
import { withoutFields } from "../../domain/index.ts";
import type { HeaderFields } from "./header-fields.ts";

/** Azure's storage has a header of its own, and prefers it. */
const RANGE_HEADERS = ["x-ms-range", "range"];

/** Both ends count. `suffix` is for the last bytes. */
export type ByteRange = { first: number; last: number } | { suffix: number };

interface Part {
  readonly first: number;
  readonly last: number;
  /** Infinity if the server does not know it. */
  readonly total: number;
}

function parseRange(text: string): ByteRange | undefined {
  const [, first = "", last = ""] = /^bytes= *(\d*)-(\d*)$/i.exec(text) ?? [];
  // Some clients write the largest integer for an open end.
  const end = last === "" || Number(last) > 2 ** 52 ? Infinity : Number(last);
  if (first === "") return end === Infinity ? undefined : { suffix: end };
  const start = Number(first);
  return start <= Math.min(end, 2 ** 52) ? { first: start, last: end } : undefined;
}

function formatRange(range: ByteRange, margin: number): string {
  if ("suffix" in range) return `bytes=-${range.suffix + margin}`;
  const { first, last } = range;
  return `bytes=${Math.max(0, first - margin)}-${last === Infinity ? "" : last + margin}`;
}

/** A request for several ranges gets the whole content, as HTTP allows. Other units pass. */
export function widenRange(
  headers: HeaderFields,
  margin: number,
): { headers: HeaderFields; wanted?: ByteRange } {
  const names = RANGE_HEADERS.filter((name) => /^bytes/i.test(String(headers[name])));
  const [first] = names;
  if (first === undefined) return { headers };
  const wanted = parseRange(String(headers[first]));
  if (wanted === undefined) return { headers: withoutFields(headers, ...names) };
  const widened = names.map((name) => [name, formatRange(wanted, margin)] as const);
  return { headers: { ...headers, ...Object.fromEntries(widened) }, wanted };
}

const refusal = () =>
  new Error("the server has sent a part of its content that could divide a secret's value");

/**
 * @returns the part of the content that a response has; undefined if it is not divided by bytes
 * @throws Error for several parts, or a part whose place is unknown
 */
export function readPart(
  status: number,
  headers: HeaderFields,
  wanted: ByteRange | undefined,
): Part | undefined {
  // Some servers send a part with the status 200.
  if (status !== 206 && (status !== 200 || wanted === undefined)) return undefined;
  const text = String(headers["content-range"] ?? "");
  const [, first = "", last = "", total] = /^bytes[ =](\d+)-(\d+)\/(\d+|\*)$/i.exec(text) ?? [];
  if (total !== undefined)
    return { first: +first, last: +last, total: total === "*" ? Infinity : +total };
  const isMultipart = /^multipart\/byteranges/i.test(String(headers["content-type"]));
  if (/^bytes/i.test(text) || isMultipart || (status === 206 && wanted !== undefined))
    throw refusal();
  return undefined;
}

export const isWhole = ({ first, last, total }: Part): boolean => first === 0 && last === total - 1;

function createSlice(start: number, length: number): Transform {
  let seen = 0;
  return new Transform({
    transform(chunk: Buffer, _encoding, done) {
      const [from, to] = [start - seen, start + length - seen];
      seen += chunk.length;
      done(null, chunk.subarray(Math.max(0, from), Math.max(0, to)));
    },
    flush: (done) =>
      done(seen < start + length ? new Error("the response is shorter than its range") : null),
  });
}

/**
 * Cuts the margins off a masked part. A part that the server has shortened stays shorter.
 * @throws Error if the part lacks a margin
 */
export function narrowPart(
  part: Part,
  wanted: ByteRange | undefined,
  margin: number,
): { status: number; headers: HeaderFields; slice: Transform } {
  const { total } = part;
  if (wanted === undefined) throw refusal();
  const [first, end] =
    "suffix" in wanted ? [Math.max(0, total - wanted.suffix), total] : [wanted.first, wanted.last];
  const size = total === Infinity ? "*" : total;
  if (first >= total && total !== Infinity) {
    const headers = { "content-range": `bytes */${size}`, "content-length": "0" };
    return { status: 416, headers, slice: createSlice(0, 0) };
  }
  const last = Math.min(end, part.last === total - 1 ? part.last : part.last - margin);
  if (part.first > Math.max(0, first - margin) || last < first) throw refusal();
  const length = last - first + 1;
  return {
    status: 206,
    headers: { "content-range": `bytes ${first}-${last}/${size}`, "content-length": `${length}` },
    slice: createSlice(first - part.first, length),
  };
}
