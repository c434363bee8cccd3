/**
 * Defines a route of `/v1` in one place: its policy, its handler, its input schemas and its part of
 * openapi.json, so that they always agree.
 */
import type { Hono } from "hono";
import { z } from "@hono/zod-openapi";
import type { ZodType, output } from "zod";
import { readBody, readQuery } from "./body.ts";
import type { AppContext, AppEnv, RouteDeps } from "./ports.ts";
import { addRoute, withCatchUp, type RouteDefinition } from "./route-table.ts";

export interface ResponseSpec {
  readonly description: string;
  /** Schema of the JSON body. Absent if there is no body, or if `contentType` is given. */
  readonly schema?: ZodType;
  readonly contentType?: string;
  /** Other media types of the same response. */
  readonly orTypes?: readonly string[];
  /** Response headers with their descriptions. */
  readonly headers?: Readonly<Record<string, string>>;
}

interface Documentation {
  readonly summary: string;
  readonly tag: string;
  readonly query: ZodType;
  readonly body?: ZodType;
  /** A request without a body then counts as one with an empty object. */
  readonly mayOmitBody?: boolean;
  readonly responses: Readonly<Record<number, ResponseSpec>>;
  /** Request headers, besides those that every route accepts. */
  readonly headers?: Readonly<Record<string, string>>;
}

export type RouteSpec = RouteDefinition & Documentation;

export interface Route {
  readonly spec: RouteSpec;
  register(app: Hono<AppEnv>, deps: RouteDeps): void;
}

/** Rejects all query parameters. */
export const noQuery = z.strictObject({});

type Handle<Q extends ZodType, B extends ZodType> = (
  deps: RouteDeps,
  c: AppContext,
  input: { query: output<Q>; body: output<B> },
) => Response | Promise<Response>;

/** @throws (per request) AppError invalid_request, unsupported_media_type, payload_too_large */
export function route<Q extends ZodType = typeof noQuery, B extends ZodType = z.ZodUndefined>(
  spec: RouteDefinition & Omit<Documentation, "query" | "body"> & { query?: Q; body?: B },
  handle: Handle<Q, B>,
): Route {
  const { body, mayOmitBody = false } = spec;
  const query: ZodType = spec.query ?? noQuery;
  return {
    spec: { ...spec, query },
    register(app, deps) {
      const serve = async (c: AppContext) =>
        handle(deps.scope(deps, c), c, {
          query: (query === noQuery && !c.req.url.includes("?")
            ? {}
            : readQuery(c, query)) as output<Q>,
          body: (body === undefined
            ? undefined
            : await readBody(c, body, mayOmitBody)) as output<B>,
        });
      addRoute(app, spec, withCatchUp(deps, spec, serve));
    },
  };
}

/**
 * Returns a path parameter, which always exists if the route matches. A sandbox whose owner was
 * checked is given by its id.
 */
export const param = (c: AppContext, name = "id"): string =>
  (name === "id" ? c.get("sandboxId") : undefined) ?? c.req.param(name) ?? "";

/** Accepts `true` or `1`, and `false` or `0`. In openapi.json it is a boolean. */
export const flag = z
  .enum(["true", "1", "false", "0"])
  .transform((text) => text === "true" || text === "1")
  .openapi({ type: "boolean" });

/** Accepts a whole number in a query string. In openapi.json it is an integer. */
export const count = (min: number, max: number) =>
  z
    .string()
    .regex(/^\d{1,16}$/, `must be a whole number from ${min} to ${max}`)
    .transform(Number)
    .refine((value) => value >= min && value <= max, `must be from ${min} to ${max}`)
    .openapi({ type: "integer", minimum: min, maximum: max });

/** A parameter of a query with texts that are separated by commas. */
export const commaList = z
  .string()
  .max(8_192)
  .transform((text) => text.split(",").filter((part) => part !== ""));
