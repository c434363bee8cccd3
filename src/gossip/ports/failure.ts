/** Carries errors between members: what a peer's handler throws is thrown here, with its code. */
import { z } from "zod";
import { AppError, ERRORS, toErrorCode, isAppError, type ErrorCode } from "../../domain/index.ts";
import { decodeJson } from "./json-body.ts";
import type { PeerId } from "./ports.ts";

const FAILURE_BYTES = 64 * 1024;

const failureSchema = z.object({
  code: z.string(),
  message: z.string(),
  meta: z.record(z.string(), z.unknown()).optional(),
});

const encoder = new TextEncoder();

export const unreachable = (peer: PeerId, why: string, cause?: unknown): AppError =>
  new AppError("peer_unreachable", `peer ${peer} ${why}`, cause === undefined ? {} : { cause });

/** Leaves out causes, which may contain details that peers should not see. */
export function encodeFailure(error: unknown): Uint8Array {
  const known = isAppError(error)
    ? error
    : new AppError(toErrorCode(error), "the peer failed to respond");
  const { code, message, meta } = known;
  try {
    const text = encoder.encode(JSON.stringify({ code, message, meta }));
    if (text.length <= FAILURE_BYTES) return text;
  } catch {
    // The details cannot be written as JSON: the error goes without them.
  }
  return encoder.encode(JSON.stringify({ code, message: message.slice(0, 1_000) }));
}

export function decodeFailure(peer: PeerId, body: Uint8Array): AppError {
  try {
    const { code, message, meta } = decodeJson(failureSchema, body, "the error");
    if (Object.hasOwn(ERRORS, code)) {
      return new AppError(code as ErrorCode, message, { meta: meta ?? {} });
    }
    return unreachable(peer, "failed to respond", new Error(message));
  } catch (error) {
    return unreachable(peer, "sent an unreadable response", error);
  }
}
