/** Reads what a program gives as a file's content or a command's input. */
import { Readable } from "node:stream";
import { isAnyArrayBuffer } from "node:util/types";
import { invalidField } from "../../domain/core.ts";
import type { Content } from "./types.ts";

const EXPECTED = "must be a string, bytes, a Blob, or a stream of strings or bytes";

function toBytes(value: unknown): Uint8Array | undefined {
  if (typeof value === "string") return Buffer.from(value);
  if (ArrayBuffer.isView(value))
    return Buffer.from(value.buffer, value.byteOffset, value.byteLength);
  return isAnyArrayBuffer(value) ? Buffer.from(value) : undefined;
}

async function* readParts(parts: AsyncIterable<unknown>, pointer: string) {
  for await (const part of parts) {
    const bytes = toBytes(part);
    if (bytes === undefined) throw invalidField(pointer, EXPECTED);
    yield bytes;
  }
}

/**
 * Reads a stream's first part at once, so that a source that cannot be opened fails before a file
 * is emptied.
 */
export async function openStream(source: AsyncGenerator<Uint8Array, void>) {
  const first = await source.next();
  let error: unknown;
  async function* read() {
    try {
      if (first.done !== true) yield first.value;
      yield* source;
    } catch (thrown) {
      error = thrown;
      throw thrown;
    }
  }
  const close = () => void source.return().catch(() => undefined);
  return { parts: read(), getError: () => error, close };
}

/** @param pointer names the value in errors @throws AppError invalid_request */
export function readContent(
  content: Content,
  pointer: string,
): Uint8Array | AsyncGenerator<Uint8Array, void> {
  const bytes = toBytes(content);
  if (bytes !== undefined) return bytes;
  const parts = Object(content instanceof Blob ? content.stream() : content) as object;
  if (!(Symbol.asyncIterator in parts || Symbol.iterator in parts))
    throw invalidField(pointer, EXPECTED);
  // The stream may fail before it is read, which would end the program. Its reader gets the error.
  if (parts instanceof Readable) parts.on("error", () => undefined);
  return readParts(parts as AsyncIterable<unknown>, pointer);
}
