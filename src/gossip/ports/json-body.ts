/** JSON bodies of messages. The receiver checks them against a schema. */
import type { z } from "zod";
import { AppError, JSON_LEVELS, isTooDeep } from "../../domain/index.ts";

/**
 * Allows for the levels that a record adds around a request. Far deeper values could not be written
 * again.
 */
const MAX_LEVELS = 2 * JSON_LEVELS;

export const encodeJson = (value: unknown): Uint8Array =>
  new TextEncoder().encode(JSON.stringify(value));

/**
 * @param what names the message in the error, such as "the response of node-b"
 * @throws AppError wire_invalid for a body that is over the limit, not JSON, or does not match the
 *   schema
 */
export function decodeJson<T>(
  schema: z.ZodType<T>,
  body: Uint8Array,
  what: string,
  limitBytes = Number.POSITIVE_INFINITY,
): T {
  try {
    if (body.length > limitBytes) throw new RangeError("too large");
    const text = new TextDecoder().decode(body);
    if (isTooDeep(text, MAX_LEVELS)) throw new RangeError("too deep");
    return schema.parse(JSON.parse(text));
  } catch (cause) {
    throw new AppError("wire_invalid", `${what} does not fit its schema`, { cause });
  }
}
