/**
 * Writes the client's types from the OpenAPI document. They import nothing, so that the package can
 * ship them as they are.
 */

/** Smaller objects can be equal by chance. */
const MIN_SHARED_FIELDS = 4;

const indent = (text) => text.replaceAll(/^(?=.)/gm, "  ");
const block = (lines) => `{\n${indent(lines.join("\n"))}\n}`;
const comment = (text) => (text ? `/** ${text.replaceAll("*/", "*\\/")} */\n` : "");
const toKey = (name) => (/^[a-z_]\w*$/i.test(name) ? name : JSON.stringify(name));
const union = (types) => [...new Set(types)].join(" | ");
const toShape = ({ properties, required }) => JSON.stringify([properties, required]);

function objectType(
  { properties = {}, required = [], additionalProperties: rest = undefined },
  scope,
) {
  const fields = Object.entries(properties).map(([name, schema]) => {
    const isPresent = required.includes(name) || (!scope.isRequest && "default" in schema);
    const type = toType(schema, scope);
    const optional =
      scope.isRequest && type !== "unknown" ? `?: ${type} | undefined` : `?: ${type}`;
    return `${comment(schema.description)}${toKey(name)}${isPresent ? `: ${type}` : optional};`;
  });
  if (fields.length === 0) return `Record<string, ${rest ? toType(rest, scope) : "never"}>`;
  return block(rest ? [...fields, "[field: string]: unknown;"] : fields);
}

function arrayType({ items = {}, prefixItems }, scope) {
  if (prefixItems === undefined)
    return `${scope.isRequest ? "ReadonlyArray" : "Array"}<${toType(items, scope)}>`;
  const types = prefixItems.map((item) => toType(item, scope));
  return `${scope.isRequest ? "readonly " : ""}[${types.join(", ")}]`;
}

function toType(schema, scope) {
  const { $ref, allOf, type, anyOf = schema.oneOf } = schema;
  if ($ref) return $ref.split("/").at(-1);
  if (schema.enum) return union(schema.enum.map((value) => JSON.stringify(value)));
  if (anyOf) return union(anyOf.map((part) => toType(part, scope)));
  if (allOf) return allOf.map((part) => `(${toType(part, scope)})`).join(" & ");
  if (Array.isArray(type)) return union(type.map((one) => toType({ ...schema, type: one }, scope)));
  if (type === "array") return arrayType(schema, scope);
  if (type !== "object") return type === "integer" ? "number" : (type ?? "unknown");
  const name = scope.names.get(toShape(schema));
  return name === undefined || name === scope.name ? objectType(schema, scope) : name;
}

/** A URL has only text, so the document's types of parameters are not quite those of a caller. */
function parameterSchema({ name, schema, description = "" }) {
  if (name === "pid" || name === "port") return { type: "integer", description };
  if (schema.type === "integer") return { type: ["integer", "string"], description };
  if (!/\brepeat\b/.test(description)) return schema;
  return { anyOf: [schema, { type: "array", items: schema }], description };
}

/** Returns the field for the parameters in the path or in the query, if there are any. */
function parameterFields(field, place, parameters, scope) {
  const own = parameters.filter((parameter) => parameter.in === place);
  if (own.length === 0) return [];
  const required = own.filter((parameter) => parameter.required).map(({ name }) => name);
  const properties = Object.fromEntries(own.map((one) => [one.name, parameterSchema(one)]));
  return [
    `${field}${required.length > 0 ? "" : "?"}: ${objectType({ properties, required }, scope)};`,
  ];
}

function bodyFields(body, scope) {
  if (body === undefined) return [];
  const json = body.content["application/json"];
  if (json === undefined)
    return [
      `${comment(`content-type: ${Object.keys(body.content)}`)}stream: Uint8Array | AsyncIterable<Uint8Array>;`,
    ];
  return [`body${body.required ? "" : "?"}: ${toType(json.schema, scope)};`];
}

function routeType({ parameters = [], requestBody, responses }, scopes) {
  const request = [
    ...parameterFields("params", "path", parameters, scopes.request),
    ...parameterFields("query", "query", parameters, scopes.request),
    ...bodyFields(requestBody, scopes.request),
  ];
  const contents = Object.entries(responses)
    .filter(([status]) => status.startsWith("2"))
    .map(([, { content }]) => content);
  const listTypes = (mediaType) =>
    contents
      .flatMap((content) => content?.[mediaType]?.schema ?? [])
      .filter((schema) => schema.format !== "binary")
      .map((schema) => toType(schema, scopes.response));
  const results = listTypes("application/json");
  if (contents.includes(undefined)) results.push("undefined");
  const lines = listTypes("application/x-ndjson");
  return block([
    `request: ${request.length > 0 ? block(request) : "unknown"};`,
    ...(results.length > 0 ? [`response: ${union(results)};`] : []),
    ...(lines.length > 0 ? [`line: ${union(lines)};`] : []),
  ]);
}

export function interactiveRoutes({ paths }) {
  const names = Object.keys(paths).filter((path) => paths[path].post?.["x-websocket-protocol"]);
  return [
    "/** The routes that are also served over a WebSocket. `npm run docs` writes this file. */",
    "export const INTERACTIVE_ROUTES: readonly string[] = [",
    ...names.map((path) => `  "POST ${path}",`),
    "];\n",
  ].join("\n");
}

export function apiTypes({ paths, components }, errorCodes) {
  const routes = Object.entries(paths).flatMap(([path, methods]) =>
    Object.entries(methods).map(([method, route]) => [`${method.toUpperCase()} ${path}`, route]),
  );
  const responses = JSON.stringify([components, routes.map(([, route]) => route.responses)]);
  const scopes = {
    request: { isRequest: true, names: new Map() },
    response: { isRequest: false, names: new Map() },
  };
  const scopeOf = (name) =>
    scopes[responses.includes(`/schemas/${name}"`) ? "response" : "request"];
  const schemas = Object.entries(components.schemas).sort(([a], [b]) => (a < b ? -1 : 1));
  // The document repeats a schema where another schema contains it.
  for (const [name, schema] of schemas) {
    if (Object.keys(schema.properties ?? {}).length >= MIN_SHARED_FIELDS)
      scopeOf(name).names.set(toShape(schema), name);
  }
  const table = routes.map(
    ([name, route]) => `${comment(route.summary)}"${name}": ${routeType(route, scopes)};`,
  );
  return `${[
    "/** The types of the API. `npm run docs` writes this file from the routes' schemas. */",
    `export interface Routes ${block(table)}`,
    `export type ErrorCode =\n${errorCodes.map((code) => `  | "${code}"`).join("\n")};`,
    ...schemas.map(
      ([name, schema]) => `export type ${name} = ${toType(schema, { ...scopeOf(name), name })};`,
    ),
  ].join("\n\n")}\n`;
}
