/**
 * Reads the fields of requests as their former reader did: in any spelling (`requestID`,
 * `RequestID`, `request_id`), with null, "" and 0 for what is not given, and without those that it
 * did not know.
 */
import { invalidField } from "../kit/response.ts";

export type Fields = Readonly<Record<string, unknown>>;

/** @param ignored collects the paths of fields without an effect */
export type Convert = (value: unknown, pointer: string, ignored: string[]) => unknown;

/**
 * By the former name: the name here, alone or with a conversion. A field with `false` is known, and
 * has no effect here.
 */
export type Names = Readonly<Record<string, string | readonly [string, Convert] | false>>;

const plain = (name: string): string => name.replaceAll("_", "").toLowerCase();

export const isFields = (value: unknown): value is Fields =>
  typeof value === "object" && value !== null && !Array.isArray(value);

const isBlank = (value: unknown): boolean => value === null || value === "" || value === 0;

const asksNothing = (value: unknown): boolean =>
  isBlank(value) ||
  value === false ||
  (typeof value === "object" && Object.values(value as object).every(asksNothing));

/** @param others what happens to a field that is not in the table and asks for something */
export function fields(names: Names, others: "ignored" | "kept" | "refused" = "ignored"): Convert {
  const known = new Map(Object.entries(names).map(([name, rule]) => [plain(name), rule]));
  return (value, pointer, ignored) => {
    // The request's schema refuses it by its name.
    if (!isFields(value)) return value;
    const read: Record<string, unknown> = {};
    for (const [name, given] of Object.entries(value)) {
      const rule = known.get(plain(name));
      if (isBlank(given) || rule === false) continue;
      const path = `${pointer}/${name}`;
      if (rule === undefined) {
        if (others === "kept") read[name] = given;
        else if (others === "refused") notOffered()(given, path, ignored);
        else if (!asksNothing(given)) ignored.push(path);
        continue;
      }
      const [own, convert] = typeof rule === "string" ? [rule] : rule;
      const converted = convert === undefined ? given : convert(given, path, ignored);
      if (converted !== undefined) read[own] = converted;
    }
    return read;
  };
}

export const each =
  (convert: Convert): Convert =>
  (value, pointer, ignored) =>
    Array.isArray(value)
      ? value.map((one, index) =>
          one === null ? null : convert(one, `${pointer}/${index}`, ignored),
        )
      : value;

/** Refuses a field by its name if it asks for something. */
export const notOffered =
  (why = "is not supported here"): Convert =>
  (value, pointer) => {
    if (asksNothing(value)) return undefined;
    throw invalidField(pointer, why);
  };
