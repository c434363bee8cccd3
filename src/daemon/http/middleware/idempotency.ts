/**
 * Implements `Idempotency-Key` for changes. The same key with the same request returns the first
 * response. With another request, or while the first one is still running, the key is rejected. A
 * failed request has changed nothing, so its key may be used again. Each caller has its own keys.
 */
import { createHash } from "node:crypto";
import type { Next } from "hono";
import { AppError, callerKey, sortKeys } from "../../../domain/index.ts";
import { readBodyText } from "../kit/body.ts";
import { CUBE_API_BASE, E2B_BASE } from "../kit/ports.ts";
import type { AppContext, IdempotencyPort, StoredResponse } from "../kit/ports.ts";
import { isChange, routePolicy } from "../kit/route-table.ts";
import { findSharedAddress } from "../kit/shared-address.ts";

const KEY = /^[\x21-\x7e]{1,255}$/;
const DIALECTS = new RegExp(`^(?:/v1|${E2B_BASE}|${CUBE_API_BASE})(?:/|$)`);
const KEPT_HEADERS = ["content-type", "location"];

/**
 * Hashes the parts that must be equal: caller, method, path with query, and the body without its
 * password.
 */
async function requestHash(c: AppContext): Promise<string> {
  const url = new URL(c.req.url);
  const parts = [c.get("actor"), c.req.method, url.pathname + url.search];
  const hash = createHash("sha256").update(
    JSON.stringify([...parts, canonical(await readBodyText(c))]),
  );
  return hash.digest("hex");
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

function replay(value: unknown): Response {
  if (!isStoredResponse(value))
    throw new AppError("catalog_corrupt", "a stored response cannot be read");
  const headers = { ...value.headers, "idempotency-replayed": "true" };
  return new Response(value.status === 204 ? null : value.body, { status: value.status, headers });
}

/**
 * Reads the response, and replaces it by an unread one. A clone is no alternative: Node.js 20.19
 * cancels the original's body when it collects the clone.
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
  const { replayable, upload } = routePolicy(c);
  // An upload can't be hashed without reading it, and importing a bundle twice has no effect.
  if (replayable === false || upload !== undefined) return undefined;
  if (!KEY.test(header)) {
    throw new AppError("invalid_request", "Idempotency-Key must be 1 to 255 visible characters");
  }
  return `${callerKey(c.get("caller"))} ${header}`;
}

/** @throws AppError idempotency_mismatch, idempotency_in_progress */
export async function serveOnce(
  port: IdempotencyPort,
  key: string,
  c: AppContext,
  next: Next,
): Promise<void> {
  // All requests for a sandbox or a volume come to its node anyway.
  const address = routePolicy(c).target === "local" ? findSharedAddress(c) : undefined;
  const begun = await port.begin(key, await requestHash(c), address);
  if (begun.state === "replay") {
    c.res = replay(begun.answer);
    c.set("isReplayed", true);
    return;
  }
  try {
    await next();
  } catch (error) {
    await port.abandon(key);
    throw error;
  }
  if (c.res.status >= 400) await port.abandon(key);
  else await port.finish(key, await captureResponse(c), c.get("caller").project);
}
