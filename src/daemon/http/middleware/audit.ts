/**
 * Writes an audit row for every requested change, for every access to the inside of a sandbox, and
 * for every rejected caller.
 */
import { reaches, type Clock, type Log } from "../../../domain/index.ts";
import { toAppError } from "../kit/response.ts";
import {
  callerAddress,
  type AppContext,
  type AppMiddleware,
  type AuditPort,
  type AuditRow,
} from "../kit/ports.ts";
import { isChange, routePolicy } from "../kit/route-table.ts";
import { createAuditWriter } from "./audit-writer.ts";
import { routePattern } from "./metrics.ts";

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
  const write = createAuditWriter(port, log, clock);
  return async (c, next) => {
    await next();
    const failure = c.get("failure");
    if (c.get("passedOn") && failure === undefined) return;
    const result = failure === undefined ? undefined : toAppError(failure);
    const isRefused = result !== undefined && [401, 403, 429].includes(result.row.status);
    if (!isWritten(c, isRefused)) return;
    await write(toAuditRow(c, result?.code ?? "ok"), isRefused);
  };
}
