/**
 * Refuses the messages of an MCP client that are beyond the limits. The SDK would end the whole
 * connection, without a response.
 */
import { INPUT_LIMITS, TOO_DEEP_DETAIL, isTooDeep, tooLargeText } from "../../domain/index.ts";

export interface Refusal {
  /** Absent for a notification, and if the request's id is at neither end of the message. */
  readonly id: string | number | undefined;
  readonly message: string;
}

const LINE_FEED = 0x0a;
/** Bytes that are kept of each end of a refused message. */
const END_BYTES = 1_024;
const ID = /"id"\s*:\s*(?:(-?\d+)|"([^"\\]*)")/;

/** Only `params` is nested, so the message's own members stand before and after its braces. */
function findId(start: string, end: string): Refusal["id"] {
  const [before = "", after = ""] = [start.split("{")[1], end.split("}").at(-2)];
  const [, number, text] = ID.exec(before) ?? ID.exec(after) ?? [];
  return number === undefined ? text : Number(number);
}

/** One line, of which only the ends are kept once it is too long. */
class Line {
  #parts: Buffer[] = [];
  #size = 0;
  #start: string | undefined;

  add(part: Buffer): void {
    this.#parts.push(part);
    this.#size += part.length;
    if (this.#size <= INPUT_LIMITS.messageBytes) return;
    const bytes = Buffer.concat(this.#parts);
    this.#start ??= bytes.toString("utf8", 0, END_BYTES);
    this.#parts = [bytes.subarray(-END_BYTES)];
  }

  finish(): Buffer | Refusal {
    const bytes = Buffer.concat(this.#parts);
    const text = bytes.toString();
    if (this.#start === undefined && !isTooDeep(text)) return bytes;
    return {
      id: findId(this.#start ?? text.slice(0, END_BYTES), text.slice(-END_BYTES)),
      message:
        this.#start === undefined
          ? `the message ${TOO_DEEP_DETAIL}`
          : tooLargeText("the message", INPUT_LIMITS.messageBytes),
    };
  }
}

/** Yields each line that is within the limits, with its line feed. */
export async function* limitMessages(
  input: AsyncIterable<Buffer>,
  refuse: (refusal: Refusal) => void,
): AsyncGenerator<Buffer> {
  let line = new Line();
  for await (const bytes of input) {
    let start = 0;
    for (let end; (end = bytes.indexOf(LINE_FEED, start) + 1) > 0; start = end) {
      line.add(bytes.subarray(start, end));
      const result = line.finish();
      line = new Line();
      if (Buffer.isBuffer(result)) yield result;
      else refuse(result);
    }
    line.add(bytes.subarray(start));
  }
}
