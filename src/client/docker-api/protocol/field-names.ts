/** Reads the field names of a request in any case, as dockerd's JSON decoder does. */
import { z } from "zod";
import { parseJson } from "./json.ts";

type Schema = z.core.$ZodType;

const isObject = (value: unknown): value is Record<string, unknown> =>
  typeof value === "object" && value !== null && !Array.isArray(value);

/** Of several spellings of a field the last one wins, but objects that follow each other merge. */
function merge(values: readonly unknown[]): unknown {
  const objects = values.slice(values.findLastIndex((value) => !isObject(value)) + 1) as object[];
  return objects.length < 2 ? values.at(-1) : collect(objects.flatMap(Object.entries));
}

/** Merges all spellings at once, because merging them in pairs takes quadratic time. */
function collect(entries: readonly (readonly [string, unknown])[]): object {
  const fields = new Map<string, unknown[]>();
  for (const [name, value] of entries) fields.getOrInsert(name, []).push(value);
  return Object.fromEntries(Array.from(fields, ([name, values]) => [name, merge(values)]));
}

const fieldsBySchema = new WeakMap<z.ZodObject, Map<string, [string, Schema]>>();

/** Returns the name and schema of each field, by its name in lower case. */
function listFields(schema: z.ZodObject) {
  let fields = fieldsBySchema.get(schema);
  if (fields === undefined) {
    const entries = Object.entries<Schema>(schema.shape);
    fields = new Map(entries.map((field) => [field[0].toLowerCase(), field]));
    fieldsBySchema.set(schema, fields);
  }
  return fields;
}

/** Spells the fields as the schema does. Unknown fields and the keys of maps stay as they are. */
function withSchemaNames(schema: Schema, value: unknown): unknown {
  if (typeof value !== "object") return value;
  if (schema instanceof z.ZodPipe) return withSchemaNames(schema.in, value);
  if ("innerType" in schema._zod.def)
    return withSchemaNames(schema._zod.def.innerType as Schema, value);
  if (schema instanceof z.ZodUnion)
    return schema.options.reduce<unknown>(
      (result, option) => withSchemaNames(option, result),
      value,
    );
  if (schema instanceof z.ZodArray && Array.isArray(value))
    return value.map((item) => withSchemaNames(schema.element, item));
  if (!isObject(value)) return value;
  const given = Object.entries(value);
  if (schema instanceof z.ZodRecord)
    return collect(given.map(([key, item]) => [key, withSchemaNames(schema.valueType, item)]));
  if (!(schema instanceof z.ZodObject)) return value;
  const known = listFields(schema);
  return collect(
    given.map(([name, item]) => {
      const field = known.get(name.toLowerCase());
      return field === undefined ? [name, item] : [field[0], withSchemaNames(field[1], item)];
    }),
  );
}

/** @param subject names the text in errors */
export const parseFields = <Result>(
  schema: z.ZodType<Result>,
  json: string,
  subject = "the JSON",
): Result => schema.parse(withSchemaNames(schema, parseJson(json, subject)));
