/** Finds what an API client that was written for one OpenAPI document loses with another. */
import { SchemaChange, type Schema, type SchemaDocument } from "./schema-change.ts";

type Content = Readonly<Record<string, { readonly schema?: Schema }>>;

interface Parameter {
  readonly in: string;
  readonly name: string;
  readonly required?: boolean;
  readonly schema?: Schema;
}

interface Operation {
  readonly parameters?: readonly Parameter[];
  readonly requestBody?: { readonly required?: boolean; readonly content: Content };
  readonly responses: Readonly<Record<string, { readonly content?: Content }>>;
}

export interface ApiDocument extends SchemaDocument {
  readonly paths: Readonly<Record<string, Readonly<Record<string, Operation>>>>;
}

export function findApiLosses(then: ApiDocument, now: ApiDocument): string[] {
  const schemas = new SchemaChange(then, now);
  return Object.entries(then.paths).flatMap(([path, methods]) =>
    Object.entries(methods).flatMap(([method, had]) => {
      const name = `${method.toUpperCase()} ${path}`;
      const has = now.paths[path]?.[method];
      if (has === undefined) return [`${name} is gone`];
      return [
        ...lostParameters(schemas, had, has).map((text) => `${name} ${text}`),
        ...lostBodies(schemas, had, has, name),
        ...lostResponses(schemas, had, has, name),
      ];
    }),
  );
}

/** Values of a parameter that is a boolean in the document. They are sent as text. */
const FLAG = ["true", "1", "false", "0", ""];

/** Returns the schema of the text that a request contains. */
function asText(schema: Schema = {}): Schema {
  if (schema.type === "boolean") return { type: "string", enum: FLAG };
  return schema.type === "integer" ? { type: "string" } : schema;
}

function lostParameters(schemas: SchemaChange, had: Operation, has: Operation): string[] {
  const parameterKey = (one: Parameter) => `${one.in} ${one.name.toLowerCase()}`;
  const before = new Map(had.parameters?.map((one) => [parameterKey(one), one]));
  const after = new Map(has.parameters?.map((one) => [parameterKey(one), one]));
  const lost = [...before].flatMap(([key, { schema = {} }]) => {
    const now = after.get(key);
    return now === undefined
      ? [`${key} is gone`]
      : schemas.request(asText(schema), asText(now.schema), key);
  });
  const required = [...after].filter(([key, { required }]) => {
    return required === true && before.get(key)?.required !== true;
  });
  return [...lost, ...required.map(([key]) => `${key} is required now`)];
}

function lostBodies(
  schemas: SchemaChange,
  { requestBody: had }: Operation,
  { requestBody: has }: Operation,
  name: string,
): string[] {
  if (had === undefined) return has?.required === true ? [`${name} requires a body now`] : [];
  return Object.entries(had.content).flatMap(([type, { schema = {} }]) => {
    const now = has?.content[type];
    if (now === undefined) return [`${name} no longer accepts ${type}`];
    return schemas.request(schema, now.schema ?? {}, `${name} body`);
  });
}

function lostResponses(
  schemas: SchemaChange,
  { responses: had }: Operation,
  { responses: has }: Operation,
  name: string,
): string[] {
  return Object.entries(had).flatMap(([status, { content = {} }]) => {
    if (has[status] === undefined) return [`${name} ${status} is gone`];
    return Object.entries(content).flatMap(([type, { schema = {} }]) => {
      const now = has[status]?.content?.[type];
      if (now === undefined) return [`${name} ${status} no longer returns ${type}`];
      return schemas.response(schema, now.schema ?? {}, `${name} ${status}`);
    });
  });
}
