/**
 * Implements `Idempotency-Key` for changes. The same key with the same request returns the first
 * response. With another request, or while the first one is still running, the key is rejected. A
 * failed request has changed nothing, so its key may be used again. Each caller has its own keys.
 *
 * A deletion that runs twice could delete a successor of the same name. A client therefore counts
 * its attempts in `Idempotency-Attempt`, and a later attempt runs only if no member has begun one.
 */
import { createHash } from "node:crypto";
import type { Next } from "hono";
import { AppError, callerKey, sortKeys } from "../../../domain/index.ts";
import { readBodyText } from "../kit/body.ts";
import { CUBE_API_BASE, E2B_BASE, listenerKind } from "../kit/ports.ts";
import type { AppContext, IdempotencyPort, StoredResponse } from "../kit/ports.ts";
import { isChange, routePolicy } from "../kit/route-table.ts";
import { findSharedAddress } from "../kit/shared-address.ts";

const KEY = /^[\x21-\x7e]{1,255}$/;
const DIALECTS = new RegExp(`^(?:/v1|${E2B_BASE}|${CUBE_API_BASE})(?:/|$)`);
const KEPT_HEADERS = ["content-type", "location"];

/**
 * Hashes the parts that must be equal: caller, method, path with query, and the body without its
 * password. An upload can't be hashed without reading it, so only its length counts.
 */
async function requestHash(c: AppContext): Promise<string> {
  const url = new URL(c.req.url);
  const parts = [c.get("actor"), c.req.method, url.pathname + url.search];
  const body =
    routePolicy(c).upload === undefined
      ? canonical(await readBodyText(c))
      : c.req.header("content-length");
  return createHash("sha256")
    .update(JSON.stringify([...parts, body]))
    .digest("hex");
}

/**
 * Ignores the order of members and spaces. Leaves out the password, so that the hash can't be used
 * to check guesses.
 */
function canonical(text: string): unknown {
  try {
    const value = sortKeys(JSON.parse(text) as unknown);
    if (typeof value !== "object" || value === null) return value;
    return { ...value, registry_password: undefined };
  } catch {
    return text;
  }
}

const isStoredResponse = (value: unknown): value is StoredResponse =>
  typeof value === "object" && value !== null && "status" in value && "body" in value;

function replay(c: AppContext, value: unknown): void {
  if (!isStoredResponse(value))
    throw new AppError("catalog_corrupt", "a stored response cannot be read");
  const headers = { ...value.headers, "idempotency-replayed": "true" };
  c.res = new Response(value.status === 204 ? null : value.body, { status: value.status, headers });
  c.set("isReplayed", true);
}

/**
 * Reads the response, and replaces it by an unread one. A clone would turn the body into a stream,
 * which the server cannot write at once.
 */
async function captureResponse(c: AppContext): Promise<StoredResponse> {
  const { status, headers } = c.res;
  const body = Buffer.from(await c.res.arrayBuffer());
  // Hono would otherwise merge both responses, which turns the body into a stream.
  c.res = undefined;
  c.res = new Response(body.length === 0 ? null : body, { status, headers });
  const kept = [...headers].filter(([name]) => KEPT_HEADERS.includes(name));
  return { status, headers: Object.fromEntries(kept), body: body.toString() };
}

/** Returns the request's key, unless its route ignores keys. @throws AppError invalid_request */
export function findIdempotencyKey(c: AppContext): string | undefined {
  const header = isChange(c.req.method) ? c.req.header("idempotency-key") : undefined;
  if (header === undefined || !DIALECTS.test(c.req.path)) return undefined;
  const { replayable, upload, inside } = routePolicy(c);
  // Of the uploads, only a second write of a guest's file could undo a later change.
  const isFileWrite = c.req.method === "PUT" && inside === "guest";
  if (replayable === false || (upload !== undefined && !isFileWrite)) return undefined;
  if (!KEY.test(header)) {
    throw new AppError("invalid_request", "Idempotency-Key must be 1 to 255 visible characters");
  }
  return `${callerKey(c.get("caller"))} ${header}`;
}

/** Undefined if the client does not count its attempts. @throws AppError invalid_request */
function readAttempt(c: AppContext): number | undefined {
  const header = c.req.method === "DELETE" ? c.req.header("idempotency-attempt") : undefined;
  if (header === undefined) return undefined;
  if (/^[1-9]\d{0,8}$/.test(header) && c.req.header("idempotency-key") !== undefined)
    return Number(header);
  const rule = "Idempotency-Attempt must be a number from 1, and needs an Idempotency-Key";
  throw new AppError("invalid_request", rule);
}

/**
 * Gives a repeated deletion the response of its earlier attempt. Call this before the request is
 * forwarded, because its name may lead to a successor on another node.
 * @returns undefined for any other request; otherwise whether the request has its response
 * @throws AppError as `IdempotencyPort.findOutcome`
 */
export function replayDeletion(port: IdempotencyPort, c: AppContext): Promise<boolean> | undefined {
  // The member that has forwarded the request has looked already.
  const isRepeated = (readAttempt(c) ?? 1) > 1 && listenerKind(c) !== "member";
  const key = isRepeated ? findIdempotencyKey(c) : undefined;
  if (key === undefined) return undefined;
  return port.findOutcome(key).then((outcome) => {
    if (outcome.state === "replay") replay(c, outcome.answer);
    return outcome.state === "replay";
  });
}

/** @throws AppError idempotency_mismatch, idempotency_in_progress */
export async function serveOnce(
  port: IdempotencyPort,
  key: string,
  c: AppContext,
  next: Next,
): Promise<void> {
  const { target, inside, upload } = routePolicy(c);
  // All requests for a sandbox or a volume come to its node anyway.
  const isShared = target === "local" && readAttempt(c) === undefined;
  const address = isShared ? findSharedAddress(c) : undefined;
  const begun = await port.begin(key, await requestHash(c), address);
  if (begun.state === "replay") return replay(c, begun.answer);
  try {
    // A power cut ends the guests, so their files and processes need no flush.
    if (c.req.method === "DELETE") await port.noteBegun(key, { sync: inside !== "guest" });
    await next();
  } catch (error) {
    await port.abandon(key);
    throw error;
  }
  if (c.res.status >= 400) {
    await port.abandon(key);
    return;
  }
  const [response, { project }] = [await captureResponse(c), c.get("caller")];
  if (c.req.method !== "DELETE" && upload === undefined) return port.finish(key, response, project);
  // Clients send these keys unasked, so the keys cost no flush, and fail no request on a full disk.
  await port.finish(key, response, project, { sync: false }).catch(() => undefined);
}
