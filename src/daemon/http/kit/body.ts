/** Reads request bodies: limits their size, parses JSON, and validates it once. */
import type { Readable } from "node:stream";
import type { ZodType, output } from "zod";
import { AppError, decodeText, isTooDeep, TOO_DEEP_DETAIL, LIMITS } from "../../../domain/index.ts";
import { invalidFields } from "./response.ts";
import type { AppContext } from "./ports.ts";
import { isChange, routePolicy } from "./route-table.ts";

const tooLarge = (limit: number): AppError =>
  new AppError("payload_too_large", `the request body is larger than ${limit} bytes`, {
    meta: { limit_bytes: limit },
  });

const JSON_TYPE = /^application\/(?:[a-z0-9.-]+\+)?json\s*(?:;|$)/i;

/**
 * Rejects a body whose declared length exceeds the limit, without reading it.
 * @throws AppError payload_too_large
 */
export function checkDeclaredLength(
  length: string | undefined,
  limit = LIMITS.requestBodyBytes,
): void {
  if (length !== undefined && Number(length) > limit) throw tooLarge(limit);
}

/**
 * Reads a body without a declared length into memory, up to the limit.
 * @throws AppError payload_too_large
 */
export async function countedBody(
  request: Request,
  limit = LIMITS.requestBodyBytes,
): Promise<Buffer> {
  const parts: Uint8Array[] = [];
  let size = 0;
  for await (const part of (request.body ?? []) as AsyncIterable<Uint8Array>) {
    size += part.byteLength;
    if (size > limit) throw tooLarge(limit);
    parts.push(part);
  }
  return Buffer.concat(parts);
}

/** Like `countedBody`, without the cost of web streams. The rest of a large body stays unread. */
function readCounted(body: Readable, limit = LIMITS.requestBodyBytes): Promise<Buffer> {
  return new Promise((resolve, reject) => {
    const parts: Buffer[] = [];
    let size = 0;
    const onData = (part: Buffer): void => {
      size += part.length;
      if (size <= limit) return void parts.push(part);
      body.off("data", onData).pause();
      reject(tooLarge(limit));
    };
    const onClose = (): void => {
      if (!body.readableEnded) reject(body.errored ?? new Error("the client has disconnected"));
    };
    if (body.destroyed) return onClose();
    body
      .on("data", onData)
      .on("close", onClose)
      .on("end", () => resolve(Buffer.concat(parts)));
  });
}

/**
 * Limits the body before any handler reads it, by its declared length or by counting it. A
 * route may have a limit of its own, and uploads have none.
 * @returns a promise only if it counts
 * @throws AppError payload_too_large
 */
export function limitBody(c: AppContext): Promise<void> | undefined {
  const { upload, maxBodyBytes: limit } = routePolicy(c);
  if (!isChange(c.req.method) || upload !== undefined) return undefined;
  checkDeclaredLength(c.req.header("content-length"), limit);
  if (c.req.header("transfer-encoding") === undefined) return undefined;
  const incoming = c.env?.incoming;
  const counted =
    incoming === undefined ? countedBody(c.req.raw, limit) : readCounted(incoming, limit);
  return counted.then((body) => {
    // All of Hono's readers of the body use this cache.
    Object.assign(c.req.bodyCache, { arrayBuffer: Promise.resolve(new Uint8Array(body).buffer) });
  });
}

/** @throws AppError unsupported_media_type */
export function checkJsonType(type: string | undefined): void {
  if (type !== undefined && (type === "application/json" || JSON_TYPE.test(type))) return;
  throw new AppError("unsupported_media_type", "the body must be sent as application/json", {
    meta: { expected: "application/json" },
  });
}

/**
 * Decodes a body as people save it, also with a byte-order mark.
 * @throws AppError invalid_request naming an encoding that is not marked
 */
export const decodeBody = (bytes: Uint8Array): string => decodeText(bytes, "the request body");

/** Returns the request's body as text; it can be called again. @throws AppError invalid_request */
export const readBodyText = async (c: AppContext): Promise<string> =>
  decodeBody(new Uint8Array(await c.req.arrayBuffer()));

/**
 * Parses and validates a body. Parser messages are hidden, because they quote the body, which may
 * contain a password.
 * @throws AppError invalid_request with each invalid field
 */
export function parseBody<B extends ZodType>(text: string, schema: B): output<B> {
  const parsed = schema.safeParse(parseJson(text));
  if (!parsed.success) throw invalidFields(parsed.error, schema);
  return parsed.data;
}

/** @throws AppError invalid_request */
export function parseJson(text: string): unknown {
  const reject = (detail: string) =>
    new AppError("invalid_request", `the body ${detail}`, {
      meta: { errors: [{ pointer: "", detail }] },
    });
  if (isTooDeep(text)) throw reject(TOO_DEEP_DETAIL);
  try {
    return JSON.parse(text) as unknown;
  } catch (error) {
    const at = /at position (\d+)/.exec(String(error))?.[1];
    throw reject(`is not well-formed JSON${at === undefined ? "" : ` at character ${at}`}`);
  }
}

/** @throws AppError unsupported_media_type, invalid_request */
export async function readBody<B extends ZodType>(
  c: AppContext,
  schema: B,
  mayBeAbsent = false,
): Promise<output<B>> {
  if (mayBeAbsent && (await c.req.arrayBuffer()).byteLength === 0) return parseBody("{}", schema);
  checkJsonType(c.req.header("content-type"));
  return parseBody(await readBodyText(c), schema);
}

/** @throws AppError invalid_request; its pointers name query parameters, such as `/limit` */
export function readQuery<Q extends ZodType>(c: AppContext, schema: Q): output<Q> {
  const parsed = schema.safeParse(c.req.query());
  if (!parsed.success) throw invalidFields(parsed.error, schema, true);
  return parsed.data;
}
