/**
 * Adds the request's id and the security headers to every response. Headers that a handler has set,
 * such as the page's policy, stay.
 */
import { API_HEADERS, hasApiHeaders } from "../kit/response.ts";
import type { AppContext } from "../kit/ports.ts";
import type { Random } from "../../../domain/index.ts";

const DEFAULTS = Object.entries(API_HEADERS).filter(([name]) => name !== "content-type");

export function addCommonHeaders(c: AppContext): void {
  const { res: response } = c;
  const outgoing = c.env?.outgoing;
  if (outgoing?.headersSent === true) return;
  const isComplete = hasApiHeaders(response);
  // Reading `response.headers` makes a Headers object, which costs more than most handlers.
  if (outgoing !== undefined && (isComplete || response.status === 204)) {
    if (!isComplete) for (const [name, value] of DEFAULTS) outgoing.setHeader(name, value);
    outgoing.setHeader("x-request-id", c.get("requestId"));
    return;
  }
  const { headers } = response;
  for (const [name, value] of DEFAULTS) if (!headers.has(name)) headers.set(name, value);
  headers.set("x-request-id", c.get("requestId"));
}

const VALID_REQUEST_ID = /^[A-Za-z0-9][A-Za-z0-9._:-]{0,127}$/;

/** Gives every request an id: the caller's, if it is valid, or a new one. */
export const chooseRequestId = (given: string | undefined, random: Random): string =>
  given !== undefined && VALID_REQUEST_ID.test(given) ? given : random.uuid();
