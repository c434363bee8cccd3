/**
 * Parses a series of similar values. Most fields of an entry equal those of the one before it, and
 * checking only the others takes a fraction of the time that a whole schema needs.
 */
import { z } from "zod";
import { shareEqual } from "../domain/index.ts";

type Fields = Record<string, unknown>;
/** @param model an earlier result of the same parser, or undefined */
type Parser = (value: unknown, model: unknown) => unknown;

/**
 * Returns a function that gives the result of `parse`, and shares the parts that equal those of an
 * earlier result. It takes over its argument, which must come from `JSON.parse`.
 * @param parse parses a whole value with `schema`, which must accept its own results unchanged
 */
export function parserOfSimilar<T>(
  schema: z.ZodType<T>,
  parse: (value: unknown) => T,
): (value: unknown) => T {
  const parser = createParser(schema, parse);
  let latest: unknown;
  // Values with and without an optional field alternate, and each needs a model of its own form.
  const bySize = new Map<number, unknown>();
  return (value) => {
    const size = isObject(value) ? Object.keys(value).length : 0;
    latest = parser(value, bySize.get(size) ?? latest);
    bySize.set(size, latest);
    return latest as T;
  };
}

function createParser(schema: z.ZodType, parse = (value: unknown) => schema.parse(value)): Parser {
  const whole: Parser = (value, model) =>
    model !== undefined && shareEqual(value, model) === model
      ? model
      : shareEqual(parse(value), model);
  const shape = independentFields(schema);
  if (shape === undefined) return whole;
  const parsers = new Map<string, Parser>();
  const parserFor = (key: string): Parser => {
    let parser = parsers.get(key);
    if (parser !== undefined) return parser;
    const field = Object.hasOwn(shape, key) ? shape[key] : undefined;
    // The model has this key, so the schema keeps unknown ones.
    if (field === undefined) return shareEqual;
    parsers.set(key, (parser = createParser(field)));
    return parser;
  };
  return (value, model) => {
    if (!isObject(value) || !isObject(model) || !hasKeys(value, Object.keys(model))) {
      return whole(value, model);
    }
    let isEqual = true;
    for (const key in value) {
      const [own, other] = [value[key], model[key]];
      const parsed = own === other ? other : parserFor(key)(own, other);
      value[key] = parsed;
      isEqual &&= parsed === other;
    }
    return isEqual ? model : value;
  };
}

/** Returns the fields of an object's schema, unless one of its rules spans several of them. */
function independentFields(schema: z.ZodType): Readonly<Record<string, z.ZodType>> | undefined {
  if ((schema.def.checks ?? []).length > 0) return undefined;
  if (schema instanceof z.ZodOptional) return independentFields(schema.unwrap() as z.ZodType);
  if (!(schema instanceof z.ZodObject)) return undefined;
  const { catchall } = schema.def;
  return catchall === undefined || catchall instanceof z.ZodUnknown ? schema.shape : undefined;
}

const isObject = (value: unknown): value is Fields =>
  typeof value === "object" && value !== null && !Array.isArray(value);

/** Reports whether the object has exactly these keys, in this order. */
function hasKeys(value: Fields, keys: readonly string[]): boolean {
  let count = 0;
  for (const key in value) if (keys[count++] !== key) return false;
  return count === keys.length;
}
