/**
 * Logs one line per request: changes at level info, reads at debug, and 5xx responses at the
 * error's own level with its causes. The query string is left out, because it may contain an
 * artifact's token.
 */
import { errorText, type Log } from "../../../domain/index.ts";
import { toAppError } from "../kit/response.ts";
import { listenerKind, type AppContext } from "../kit/ports.ts";
import { isChange, routePattern } from "../kit/route-table.ts";

/** Logs the details that a 5xx response hides. */
export function logFailure(log: Log, error: unknown, fields: Record<string, unknown>): void {
  const known = toAppError(error);
  if (known.row.status < 500) return;
  const detail = { ...fields, code: known.code, error: errorText(error) };
  if (known.row.level === "error") log.error("request failed", detail);
  else log.warn("request failed", detail);
}

export function logRequest(log: Log, c: AppContext, status: number, ms: number): void {
  const { method, path } = c.req;
  log[isChange(method) ? "info" : "debug"]("request", {
    request_id: c.get("requestId"),
    method,
    route: routePattern(c),
    path,
    status,
    ms: Math.round(ms * 100) / 100,
    actor: c.get("actor") ?? "anonymous",
    door: listenerKind(c),
  });
}
