/**
 * Reads the fields of requests as CubeMaster did: in any spelling (`requestID`, `RequestID`,
 * `request_id`), with null, "" and 0 for what is not given. Unknown fields are ignored, except in
 * the objects that restrict a sandbox.
 */
import { invalidField } from "../../../domain/index.ts";

export type Fields = Readonly<Record<string, unknown>>;

/** @param ignored collects the paths of fields without an effect */
export type Convert = (value: unknown, pointer: string, ignored: string[]) => unknown;

/**
 * Maps CubeMaster's name of a field to the name here, optionally with a conversion. A field with
 * `false` is known, and has no effect here.
 */
export type Names = Readonly<Record<string, string | readonly [string, Convert] | false>>;

const plain = (name: string): string => name.replaceAll("_", "").toLowerCase();

export const isFields = (value: unknown): value is Fields =>
  typeof value === "object" && value !== null && !Array.isArray(value);

const isBlank = (value: unknown): boolean => value === null || value === "" || value === 0;

const isEmptyValue = (value: unknown): boolean =>
  isBlank(value) ||
  value === false ||
  (typeof value === "object" && Object.values(value as object).every(isEmptyValue));

/**
 * @param others what happens to a field that is not in the table and has a non-empty value.
 *   `strict` also refuses false and an empty list, which may be a restriction.
 */
export function fields(
  names: Names,
  others: "ignored" | "kept" | "refused" | "strict" = "ignored",
): Convert {
  const known = new Map(Object.entries(names).map(([name, rule]) => [plain(name), rule]));
  return (value, pointer, ignored) => {
    // The request's schema rejects the field by name.
    if (!isFields(value)) return value;
    const read: Record<string, unknown> = {};
    for (const [name, given] of Object.entries(value)) {
      const rule = known.get(plain(name));
      if (isBlank(given) || rule === false) continue;
      const path = `${pointer}/${name}`;
      if (rule === undefined) {
        if (others === "kept") read[name] = given;
        else if (others === "strict") throw invalidField(path, "is not supported here");
        else if (others === "refused") notOffered()(given, path, ignored);
        else if (!isEmptyValue(given)) ignored.push(path);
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
      ? value.map((item, index) =>
          item === null ? null : convert(item, `${pointer}/${index}`, ignored),
        )
      : value;

/** Rejects a field by name unless its value is empty. */
export const notOffered =
  (why = "is not supported here"): Convert =>
  (value, pointer) => {
    if (isEmptyValue(value)) return undefined;
    throw invalidField(pointer, why);
  };
