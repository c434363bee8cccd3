/** Writes JSON with long lists in pieces, so that other requests get their turn in between. */
import { setImmediate as nextTurn } from "node:timers/promises";
import { slices } from "../../../domain/index.ts";

/** A longer array is split. It must be within `DEPTH` levels, as in `nodes[3].replicas`. */
const SHORT_ITEMS = 250;
const DEPTH = 3;
const ITEMS_AT_ONCE = 25;
const CHARACTERS_PER_TURN = 128 * 1024;

/** Reports whether the value has an array that is worth splitting. */
export function isLong(value: unknown, depth = DEPTH): value is object {
  if (typeof value !== "object" || value === null || "toJSON" in value) return false;
  if (Array.isArray(value) && value.length > SHORT_ITEMS) return true;
  if (depth === 0) return false;
  for (const part of Object.values(value))
    if (typeof part === "object" && isLong(part, depth - 1)) return true;
  return false;
}

/** Returns the bytes of `JSON.stringify(value)`. The value must not change until all are read. */
export async function* jsonInChunks(value: object): AsyncIterable<Uint8Array> {
  let text = "";
  for (const piece of jsonPieces(value, DEPTH)) {
    text += piece;
    if (text.length < CHARACTERS_PER_TURN) continue;
    yield Buffer.from(text);
    text = "";
    await nextTurn();
  }
  yield Buffer.from(text);
}

function* jsonPieces(value: object, depth: number): Iterable<string> {
  const isArray = Array.isArray(value);
  let comma = "";
  yield isArray ? "[" : "{";
  if (isArray && value.length > SHORT_ITEMS) {
    for (const some of slices(value, ITEMS_AT_ONCE)) {
      yield comma + JSON.stringify(some).slice(1, -1);
      comma = ",";
    }
  } else {
    for (const [key, part] of Object.entries(value)) {
      const head = comma + (isArray ? "" : `${JSON.stringify(key)}:`);
      if (isLong(part, depth - 1)) {
        yield head;
        yield* jsonPieces(part, depth - 1);
      } else {
        const text = JSON.stringify(part) as string | undefined;
        if (text === undefined && !isArray) continue;
        yield head + (text ?? "null");
      }
      comma = ",";
    }
  }
  yield isArray ? "]" : "}";
}
