/**
 * Error responses in E2B's form. Its clients decide by the number in the body, and retry a request
 * by `Should-Retry`.
 */
import type { ErrorCode } from "../../../domain/index.ts";
import { json, toAppError } from "../kit/response.ts";

/** Transient errors after which nothing was created, so that a retry is safe. */
const RETRYABLE: ReadonlySet<ErrorCode> = new Set<ErrorCode>([
  "no_capacity",
  "daemon_draining",
  "too_many_requests",
  "idempotency_in_progress",
]);

export interface E2bError {
  readonly code: number;
  readonly message: string;
  /** This daemon's own code. */
  readonly error_code: string;
}

const hintIn = (hint: unknown): string => (typeof hint === "string" ? `; ${hint}` : "");

export function toE2bError(error: unknown): E2bError {
  const { code, message, meta, row } = toAppError(error);
  return { code: row.status, message: `${message}${hintIn(meta["hint"])}`, error_code: code };
}

export function e2bErrorResponse(error: unknown): Response {
  const known = toAppError(error);
  const { status } = known.row;
  const seconds = known.meta["retry_after_s"];
  const again = RETRYABLE.has(known.code) || seconds !== undefined;
  return json(toE2bError(known), status, {
    ...(again || status >= 500 || status === 429 ? { "should-retry": String(again) } : {}),
    ...(again ? { "retry-after": typeof seconds === "number" ? String(seconds) : "1" } : {}),
  });
}
