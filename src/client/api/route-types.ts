/** What a call of a route takes and returns. A route is named as `GET /v1/sandboxes/{id}`. */
import type { Routes } from "./schema.ts";

export type Route = keyof Routes;

type RoutesWith<Shape> = { [R in Route]: Routes[R] extends Shape ? R : never }[Route];

/** Routes that respond with JSON, or with nothing. */
export type JsonRoute = RoutesWith<{ response: unknown }>;
export type ListRoute = RoutesWith<{ response: { items: unknown[] } }> & `GET ${string}`;

export interface CallOptions {
  readonly headers?: Readonly<Record<string, string>> | undefined;
  readonly signal?: AbortSignal | undefined;
  /** Milliseconds without a byte after which the call fails; 0: never. */
  readonly silenceMs?: number | undefined;
  /**
   * Reads `stream` only after a successful response has begun, so that a refused request can be
   * repeated. For routes that respond before they read their body.
   */
  readonly sendsAfterResponse?: boolean | undefined;
  /** With false, the call fails at once even if its client waits for a daemon that restarts. */
  readonly awaitsRestart?: boolean | undefined;
}

export type RequestOf<R extends Route> = Routes[R]["request"] & CallOptions;
export type ResponseOf<R extends JsonRoute> = Routes[R]["response"];
export type ItemOf<R extends ListRoute> = Routes[R]["response"]["items"][number];
export type BodyOf<R extends Route> = Routes[R]["request"] extends { body?: infer B } ? B : never;
export type QueryOf<R extends Route> = Routes[R]["request"] extends { query?: infer Q } ? Q : never;
/** A line of a response that is a stream of JSON lines. */
export type LineOf<R extends Route> = Routes[R] extends { line: infer Line } ? Line : never;

/** The request may be left out if the route requires nothing. */
export type RequestArguments<R extends Route> =
  object extends RequestOf<R> ? [request?: RequestOf<R>] : [request: RequestOf<R>];
