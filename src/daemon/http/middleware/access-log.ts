/**
 * Logs one line per request: changes at level info, reads at debug, and 5xx responses at the
 * error's own level with its causes. The query string is left out, because it may contain an
 * artifact's token.
 */
import type { Clock, Log } from "../../../domain/index.ts";
import { failureText, toAppError } from "../kit/response.ts";
import { listenerKind, type AppMiddleware } from "../kit/ports.ts";
import { routePattern } from "./metrics.ts";

const isRead = (method: string): boolean => ["GET", "HEAD", "OPTIONS"].includes(method);

/** Logs the details that a 5xx response hides. */
export function logFailure(log: Log, error: unknown, fields: Record<string, unknown>): void {
  const known = toAppError(error);
  if (known.row.status < 500) return;
  const detail = { ...fields, code: known.code, error: failureText(error) };
  if (known.row.level === "error") log.error("request failed", detail);
  else log.warn("request failed", detail);
}

export const accessLog =
  (log: Log, clock: Clock): AppMiddleware =>
  async (c, next) => {
    const started = clock.monotonic();
    await next();
    const fields = {
      request_id: c.get("requestId"),
      method: c.req.method,
      route: routePattern(c),
      path: c.req.path,
      status: c.res.status,
      ms: Math.round((clock.monotonic() - started) * 100) / 100,
      actor: c.get("actor") ?? "anonymous",
      door: listenerKind(c),
    };
    if (isRead(c.req.method)) log.debug("request", fields);
    else log.info("request", fields);
  };
