/**
 * Reads bodies of E2B's clients. An unsupported field is rejected by name, whatever its value:
 * false or an empty list may be a restriction. Only null and a known default ask for nothing.
 */
import { isDeepStrictEqual } from "node:util";
import { z, type ZodType, type output } from "zod";
import { AppError, invalidField } from "../../../domain/index.ts";
import { parseBody, readBodyText } from "../kit/body.ts";
import type { AppContext } from "../kit/ports.ts";

/** E2B's defaults of fields that are not supported, by their path in a request. */
const DEFAULTS = new Map<string, readonly unknown[]>([
  ["mcp", [{}]],
  ["iam", [{}, { tokens: {} }]],
  ["randomizedPlaceholder", [false]],
]);

const isSet = (path: string, value: unknown): boolean =>
  (value ?? null) !== null &&
  DEFAULTS.get(path)?.some((known) => isDeepStrictEqual(value, known)) !== true;

/** @throws AppError invalid_request naming the field */
export const notOffered = (name: string, why = "is not supported here"): AppError =>
  invalidField(`/${name}`, why);

/** @throws AppError invalid_request for a field that is not in `known` */
export function rejectUnknownFields(
  given: Readonly<Record<string, unknown>>,
  known: readonly string[],
  parent = "",
): void {
  for (const [name, value] of Object.entries(given)) {
    if (known.includes(name)) continue;
    if (isSet(`${parent}${name}`, value)) throw notOffered(`${parent}${name}`);
  }
}

/** Clients send null for what is not given. */
const withoutNull = (value: unknown): unknown =>
  typeof value === "object" && value !== null && !Array.isArray(value)
    ? Object.fromEntries(Object.entries(value).filter(([, field]) => field !== null))
    : value;

/** @throws AppError invalid_request, also for fields that the schema does not have */
export async function readE2bBody<S extends z.ZodObject>(
  c: AppContext,
  schema: S,
): Promise<output<S>> {
  const text = await readBodyText(c);
  const loose: ZodType = z.preprocess(withoutNull, schema.loose());
  const body = parseBody(text.trim() === "" ? "{}" : text, loose) as Record<string, unknown>;
  rejectUnknownFields(body, Object.keys(schema.shape));
  return body as output<S>;
}
