/**
 * Writes an audit row for every requested change, for every access to the inside of a sandbox, and
 * for every rejected caller.
 */
import { reaches } from "../../../domain/index.ts";
import { toAppError } from "../kit/response.ts";
import {
  callerAddress,
  type AppContext,
  type AppMiddleware,
  type AuditRow,
  type RouteDeps,
} from "../kit/ports.ts";
import { isChange, routePolicy } from "../kit/route-table.ts";
import { createAuditWriter } from "./audit-writer.ts";
import { findSubjectId, namedInPath, type SubjectDeps } from "./audit-subject.ts";
import { routePattern } from "./metrics.ts";

/** The changed resource, from the handler, the path or the Location header. */
const auditSubject = (deps: SubjectDeps, c: AppContext): string =>
  c.get("subject") ??
  findSubjectId(deps, c) ??
  namedInPath(c)?.text ??
  c.res.headers.get("location")?.split("?")[0]?.split("/").at(-1) ??
  "";

function isWritten(c: AppContext, isRefused: boolean): boolean {
  const { role, inside } = routePolicy(c);
  if (isRefused || inside !== undefined) return true;
  const reads = role !== "open" && !reaches(role, "use");
  return isChange(c.req.method) && !reads && !c.res.headers.has("idempotency-replayed");
}

const toAuditRow = (c: AppContext, subject: string, result: string, status: number): AuditRow => {
  const name = c.get("subjectName") ?? namedInPath(c)?.text;
  const via = c.get("via");
  const token_id = c.get("caller")?.token_id;
  const isInside = routePolicy(c).inside !== undefined;
  const object = c.get("object") ?? (isInside ? c.req.query("path") : undefined);
  return {
    request_id: c.get("requestId"),
    actor: c.get("actor") ?? "anonymous",
    action: `${c.req.method} ${routePattern(c)}`,
    subject: subject.slice(0, 256),
    result,
    details: {
      from: c.get("from") ?? callerAddress(c),
      status,
      ...(name === undefined || name === subject ? {} : { name: name.slice(0, 256) }),
      ...(via === undefined ? {} : { via }),
      ...(token_id === undefined ? {} : { token_id }),
      ...(object === undefined ? {} : { object: object.slice(0, 256) }),
    },
  };
};

type AuditDeps = Pick<RouteDeps, "audit" | "log" | "clock">;

/** Writes a row for one of several objects that a request creates. Never rejects. */
export const auditPart = (deps: AuditDeps, c: AppContext, subject: string): Promise<void> =>
  createAuditWriter(deps.audit, deps.log, deps.clock)(toAuditRow(c, subject, "ok", 201), false);

export function audit(deps: AuditDeps & SubjectDeps): AppMiddleware {
  const write = createAuditWriter(deps.audit, deps.log, deps.clock);
  return async (c, next) => {
    await next();
    const failure = c.get("failure");
    if (c.get("passedOn") && failure === undefined) return;
    const result = failure === undefined ? undefined : toAppError(failure);
    const isRefused = result !== undefined && [401, 403, 429].includes(result.row.status);
    if (!isWritten(c, isRefused)) return;
    const row = toAuditRow(c, auditSubject(deps, c), result?.code ?? "ok", c.res.status);
    await write(row, isRefused);
  };
}
