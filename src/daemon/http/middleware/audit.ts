/**
 * Writes an audit row for every requested change, for every access to the inside of a sandbox, and
 * for every rejected caller. Rejections that repeat within a minute share a row, so that nobody can
 * fill the disk.
 */
import { reaches, type Clock, type Log } from "../../../domain/index.ts";
import { failureText, toAppError } from "../kit/response.ts";
import {
  callerAddress,
  type AppContext,
  type AppMiddleware,
  type AuditPort,
  type AuditRow,
} from "../kit/ports.ts";
import { isChange, routePolicy } from "../kit/route-table.ts";
import { routePattern } from "./metrics.ts";

const REPEATS_MS = 60_000;
/** Kinds of rejections that have a row of their own each minute. All others share one. */
const COMPARED = 1_000;

/** Id or name in the path. A rejected request has no parameters, because no handler has seen it. */
function namedIn(c: AppContext): string | undefined {
  const at = routePattern(c)
    .split("/")
    .findIndex((part) => part === "{id}" || part === "{name}");
  const text = at < 0 ? undefined : c.req.path.split("/")[at];
  try {
    return text && decodeURIComponent(text);
  } catch {
    return text;
  }
}

/** The changed resource, from the handler, the path or the Location header. */
const auditSubject = (c: AppContext): string =>
  c.get("subject") ??
  namedIn(c) ??
  c.res.headers.get("location")?.split("?")[0]?.split("/").at(-1) ??
  "";

function isWritten(c: AppContext, isRefused: boolean): boolean {
  const { role, inside } = routePolicy(c);
  if (isRefused || inside !== undefined) return true;
  const reads = role !== "open" && !reaches(role, "use");
  return isChange(c.req.method) && !reads && !c.res.headers.has("idempotency-replayed");
}

const toAuditRow = (c: AppContext, result: string): AuditRow => {
  const via = c.get("via");
  const token_id = c.get("caller")?.token_id;
  const isInside = routePolicy(c).inside !== undefined;
  const object = c.get("object") ?? (isInside ? c.req.query("path") : undefined);
  return {
    request_id: c.get("requestId"),
    actor: c.get("actor") ?? "anonymous",
    action: `${c.req.method} ${routePattern(c)}`,
    subject: auditSubject(c).slice(0, 256),
    result,
    details: {
      from: c.get("from") ?? callerAddress(c),
      status: c.res.status,
      ...(via === undefined ? {} : { via }),
      ...(token_id === undefined ? {} : { token_id }),
      ...(object === undefined ? {} : { object: object.slice(0, 256) }),
    },
  };
};

export function audit(port: AuditPort, log: Log, clock: Clock): AppMiddleware {
  const write = async (row: AuditRow): Promise<void> => {
    try {
      await port.append(row);
    } catch (error) {
      // The change has been made. An error response would be worse than a missing row.
      log.error("an audit row could not be written", { ...row, error: failureText(error) });
    }
  };
  /** Rejections of the last minute, with the number of their repetitions. */
  const refused = new Map<string, number>();
  const isRepeated = (row: AuditRow): boolean => {
    const kind = JSON.stringify([row.actor, row.action, row.result, row.details.from]);
    const key = refused.size < COMPARED || refused.has(kind) ? kind : "";
    const times = refused.get(key);
    if (times !== undefined) {
      refused.set(key, times + 1);
      return true;
    }
    refused.set(key, 0);
    clock.after(REPEATS_MS, () => {
      const repeated = refused.get(key) ?? 0;
      refused.delete(key);
      if (repeated > 0) void write({ ...row, details: { ...row.details, repeated } });
    });
    return false;
  };
  return async (c, next) => {
    await next();
    const failure = c.get("failure");
    if (c.get("passedOn") && failure === undefined) return;
    const result = failure === undefined ? undefined : toAppError(failure);
    const isRefused = result !== undefined && [401, 403, 429].includes(result.row.status);
    if (!isWritten(c, isRefused)) return;
    const row = toAuditRow(c, result?.code ?? "ok");
    if (!isRefused || !isRepeated(row)) await write(row);
  };
}
