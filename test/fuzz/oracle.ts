/** Decides whether a parser has handled an input correctly. Hangs are found by supervisor.ts. */
import { isDeepStrictEqual } from "node:util";
import { drawFrom } from "./random.ts";
import type { Parser } from "./target.ts";

/** A thousand times the longest usual input. */
const BUFFER_BYTES = 64 * 1024 ** 2;

/** Cuts at offsets that follow from the bytes, so that a saved input is cut the same way again. */
function cut(bytes: Buffer): Buffer[] {
  const draw = drawFrom(bytes);
  const longest = Math.max(2 ** draw(10), bytes.length >> 5);
  const pieces: Buffer[] = [];
  for (let at = 0; at < bytes.length;) {
    const end = at + 1 + draw(longest);
    pieces.push(Buffer.from(bytes.subarray(at, end)));
    at = end;
  }
  return pieces;
}

async function runParser(parser: Parser, bytes: Buffer, pieces: Buffer[]): Promise<unknown> {
  try {
    return await parser.read({ bytes, pieces, text: bytes.toString() });
  } catch (error) {
    if (parser.refuses?.(error) === true) return undefined;
    throw error;
  }
}

/** Reports whether the parser accepts the input. @throws the finding */
export async function accepts(parser: Parser, bytes: Buffer): Promise<boolean> {
  const before = process.memoryUsage().arrayBuffers;
  const result = await runParser(parser, bytes, [Buffer.from(bytes)]);
  if (process.memoryUsage().arrayBuffers - before > BUFFER_BYTES) {
    throw new Error("it allocates more than 64 MiB");
  }
  if ("polluted" in {}) throw new Error("it changes the prototype of all objects");
  if (parser.isStream && !isDeepStrictEqual(result, await runParser(parser, bytes, cut(bytes)))) {
    throw new Error("its result depends on how the stream is cut");
  }
  return result !== undefined;
}
