/** Generates openapi.json from the table of routes. */
import { OpenAPIHono, z } from "@hono/zod-openapi";
import { BODY_PROTOCOL } from "../../../system/body-socket.ts";
import type { ResponseSpec, Route, RouteSpec } from "../kit/route.ts";
import { ROUTES } from "./all.ts";
import { Problem } from "./schemas.ts";

const text = z.string();
const bytes = z.string().openapi({ format: "binary" });
const isText = (type: string): boolean => type.startsWith("text/");

function describeResponse(spec: ResponseSpec) {
  const type = spec.contentType ?? (spec.schema === undefined ? undefined : "application/json");
  const types = type === undefined ? [] : [type, ...(spec.orTypes ?? [])];
  const bodies = types.map((type) => [
    type,
    { schema: type === "text/csv" ? text : (spec.schema ?? (isText(type) ? text : bytes)) },
  ]);
  const content = Object.fromEntries(bodies) as Record<string, { schema: z.ZodType }>;
  const headers = Object.fromEntries(
    Object.entries(spec.headers ?? {}).map(([name, description]) => [
      name,
      { description, schema: { type: "string" as const } },
    ]),
  );
  return {
    description: spec.description,
    ...(spec.headers === undefined ? {} : { headers }),
    ...(types.length === 0 ? {} : { content }),
  };
}

function requestHeaders(spec: RouteSpec): z.ZodObject {
  const changes = spec.method !== "get" && spec.role !== "read";
  const common: Record<string, string> = {
    "X-Request-Id":
      "id of the request; it is returned in the response, and written to logs and audit rows",
    ...(changes
      ? {
          "Idempotency-Key":
            "a repeated request with the same key gets the same response, for 24 hours",
        }
      : {}),
    ...(spec.method === "delete" && {
      "Idempotency-Attempt":
        "counts the attempts with this Idempotency-Key from 1. A later attempt runs only if no " +
        "node has begun an earlier attempt",
    }),
  };
  const all = Object.entries({ ...common, ...spec.headers });
  // describe() would repeat each description in the parameter's schema.
  const header = (description: string) => text.optional().openapi({ param: { description } });
  return z.object(Object.fromEntries(all.map(([name, about]) => [name, header(about)])));
}

function operationId({ method, path }: RouteSpec): string {
  const words = path.replace("/v1/", "/").split(/[^A-Za-z]+/);
  const name = words.map((word) => word.charAt(0).toUpperCase() + word.slice(1));
  return method + name.join("");
}

function describeBody({ body, upload, mayOmitBody }: RouteSpec) {
  if (body === undefined && upload === undefined) return {};
  const type = upload?.type ?? "application/json";
  const required = mayOmitBody !== true;
  return { body: { required, content: { [type]: { schema: body ?? bytes } } } };
}

function describeAccess({ role }: RouteSpec) {
  return role === "open" ? { security: [] } : { description: `Needs the role ${role}.` };
}

function register(app: OpenAPIHono, { spec }: Route): void {
  const names = [...spec.path.matchAll(/\{(\w+)\}/g)].map((match) => match[1] ?? "");
  const params = z.object(Object.fromEntries(names.map((name) => [name, text])));
  const responses = Object.entries(spec.responses).map(([status, response]) => [
    status,
    describeResponse(response),
  ]);
  const failure = { "application/problem+json": { schema: Problem } };
  app.openAPIRegistry.registerPath({
    method: spec.method,
    path: spec.path,
    operationId: operationId(spec),
    summary: spec.summary,
    tags: [spec.tag],
    request: {
      ...(names.length === 0 ? {} : { params }),
      query: spec.query as z.ZodObject,
      headers: requestHeaders(spec),
      ...describeBody(spec),
    },
    responses: {
      ...(Object.fromEntries(responses) as Record<string, ReturnType<typeof describeResponse>>),
      default: { description: "the error, with its code", content: failure },
    },
    ...describeAccess(spec),
    ...(spec.upload?.interactive && { "x-websocket-protocol": BODY_PROTOCOL }),
  });
}

type Schema = Record<string, unknown>;

/**
 * Moves the defaults of requests into descriptions. Generators take a field with a default as one
 * that always has a value, and would require it from the caller.
 */
function describeDefaults(document: Schema): void {
  const components = (document["components"] as Record<string, Schema>)["schemas"];
  const seen = new Set<unknown>();
  const visit = (value: unknown): void => {
    if (typeof value !== "object" || value === null || seen.has(value)) return;
    seen.add(value);
    const schema = value as Schema;
    const { $ref: reference, default: standard, description } = schema;
    if (typeof reference === "string") visit(components?.[reference.split("/").at(-1) ?? ""]);
    if (standard !== undefined && typeof schema["type"] === "string") {
      const about = typeof description === "string" ? `${description}; ` : "";
      schema["description"] = `${about}${JSON.stringify(standard)} by default`;
      delete schema["default"];
    }
    Object.values(schema).forEach(visit);
  };
  for (const path of Object.values(document["paths"] as Record<string, Record<string, Schema>>)) {
    for (const operation of Object.values(path)) visit(operation["requestBody"]);
  }
}

/** Creates the OpenAPI 3.1 document. It depends only on the version, so it can be committed. */
export function openApiDocument(version: string): Record<string, unknown> {
  const app = new OpenAPIHono();
  app.openAPIRegistry.registerComponent("securitySchemes", "bearer", {
    type: "http",
    scheme: "bearer",
    description:
      "Access token. Requests over TCP need a token once the cluster or `api_token_file` has any. " +
      "Until then, the daemon admits only the users of its host who may open its Unix socket.",
  });
  app.openAPIRegistry.registerComponent("securitySchemes", "apiKey", {
    type: "apiKey",
    in: "header",
    name: "X-API-Key",
    description: "The access token, as an alternative to the Authorization header.",
  });
  for (const route of ROUTES) register(app, route);
  const info = {
    title: "templatecenter",
    version,
    description: "Runs OCI images as micro-VM sandboxes. Every node serves the whole cluster.",
    license: { name: "Apache-2.0", identifier: "Apache-2.0" },
  };
  const servers = [{ url: "http://127.0.0.1:7330", description: "default listener" }];
  const security: Record<string, string[]>[] = [{ bearer: [] }, { apiKey: [] }, {}];
  const document = {
    ...app.getOpenAPI31Document({ openapi: "3.1.0", info, servers, security }),
  };
  describeDefaults(document);
  return document;
}
