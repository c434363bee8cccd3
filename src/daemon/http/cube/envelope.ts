/**
 * Responses below `/cube/`: status 200 with the outcome in `ret`. Only files have real statuses, so
 * that nobody takes an error's text for the file.
 */
import { json, problem, toAppError } from "../kit/response.ts";
import type { AppContext } from "../kit/ports.ts";
import { routePolicy, type RoutePolicy } from "../kit/route-table.ts";
import { withCubeFieldNames } from "./request-view.ts";
import { isForm, noAgent } from "./body.ts";
import { toRetCode, SUCCESS, type RetCodeOverrides } from "./codes.ts";

export interface EnvelopeOptions {
  /** The route sends a file, so its errors have real HTTP statuses. */
  readonly isFile?: true;
  readonly retCodes?: RetCodeOverrides;
}

const PATH = /^\/(?:cube|internal\/meta)\//;

export const isCubePath = (path: string): boolean => PATH.test(path);

/** Reports whether the response is for a client that expects an envelope. */
export const isForCube = (c: AppContext): boolean => isCubePath(c.req.path);

const envelopeRequestId = (c: AppContext): string => c.get("givenId") ?? c.get("requestId");

/** @param message is shown although the request has succeeded */
export const envelope = (c: AppContext, body: object = {}, message = "success"): object => ({
  requestID: envelopeRequestId(c),
  ret: { ret_code: SUCCESS, ret_msg: message },
  ...body,
});

export const envelopeResponse = (...args: Parameters<typeof envelope>): Response =>
  json(envelope(...args));

const hintIn = (hint: unknown): string => (typeof hint === "string" ? `; ${hint}` : "");

export function cubeErrorResponse(c: AppContext, error: unknown): Response {
  const found = toAppError(error);
  // A request is small without its files.
  const known = found.code === "payload_too_large" && isForm(c) ? noAgent() : found;
  const route: RoutePolicy & EnvelopeOptions = routePolicy(c);
  const text = known.code === "invalid_request" ? withCubeFieldNames(known.message) : known.message;
  const ret = {
    ret_code: toRetCode(known, route.retCodes),
    ret_msg: `${text}${hintIn(known.meta["hint"])}`,
    /** Distinguishes conflicts that have the same `ret_code`. */
    error_code: known.code,
  };
  const body = { requestID: envelopeRequestId(c), ret };
  if (route.isFile !== true) return json(body);
  const { status, headers } = problem(known, c.get("requestId"));
  headers.set("content-type", "application/json");
  return new Response(JSON.stringify(body), { status, headers });
}
