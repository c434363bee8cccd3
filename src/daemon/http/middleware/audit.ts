/**
 * Writes an audit row for every requested change, for every access to the inside of a sandbox, and
 * for every rejected caller.
 */
import { reaches } from "../../../domain/index.ts";
import { toAppError } from "../kit/response.ts";
import { callerAddress, type AppContext, type AuditRow, type RouteDeps } from "../kit/ports.ts";
import { isChange, routePattern, routePolicy } from "../kit/route-table.ts";
import { createAuditWriter } from "./audit-writer.ts";
import { findSubject, namedInPath, qualifySubject, type SubjectDeps } from "./audit-subject.ts";

/** The changed resource, from the handler, the path or the Location header. */
const auditSubject = (deps: SubjectDeps, c: AppContext): string =>
  c.get("subject") ??
  findSubject(deps, c)?.id ??
  namedInPath(c)?.text ??
  c.res.headers.get("location")?.split("?")[0]?.split("/").at(-1) ??
  "";

function isWritten(c: AppContext, isRefused: boolean): boolean {
  const { role, inside } = routePolicy(c);
  if (isRefused || inside !== undefined) return true;
  const reads = role !== "open" && !reaches(role, "use");
  return isChange(c.req.method) && !reads && c.get("isReplayed") !== true;
}

const toAuditRow = (
  c: AppContext,
  { subject, name }: { subject: string; name: string | undefined },
  result: string,
  status: number,
): AuditRow => {
  const via = c.get("via");
  const token_id = c.get("caller")?.token_id;
  const isInside = routePolicy(c).inside !== undefined;
  const object = c.get("object") ?? (isInside ? c.req.query("path") : undefined);
  return {
    request_id: c.get("requestId"),
    actor: c.get("actor") ?? "anonymous",
    action: `${c.req.method} ${routePattern(c)}`,
    subject: qualifySubject(c, subject).slice(0, 256),
    result,
    details: {
      from: c.get("from") ?? callerAddress(c),
      status,
      ...(!name || name === subject ? {} : { name: name.slice(0, 256) }),
      ...(via === undefined ? {} : { via }),
      ...(token_id === undefined ? {} : { token_id }),
      ...(object === undefined ? {} : { object: object.slice(0, 256) }),
    },
  };
};

type AuditDeps = Pick<RouteDeps, "audit" | "log" | "clock">;

/** Writes a row for one of several objects that a request changes. Never rejects. */
export const auditPart = (
  deps: AuditDeps,
  c: AppContext,
  subject: string,
  status = 201,
  name?: string,
): Promise<void> =>
  createAuditWriter(
    deps.audit,
    deps.log,
    deps.clock,
  )(toAuditRow(c, { subject, name }, "ok", status), false);

/** The function runs after the handler. It returns a promise only if it writes a row. */
export function createAudit(deps: AuditDeps & SubjectDeps) {
  const write = createAuditWriter(deps.audit, deps.log, deps.clock);
  return (c: AppContext): Promise<void> | undefined => {
    const failure = c.get("failure");
    if (failure === undefined && c.get("passedOn")) return undefined;
    const result = failure === undefined ? undefined : toAppError(failure);
    const isRefused = result !== undefined && [401, 403, 429].includes(result.row.status);
    if (!isWritten(c, isRefused)) return undefined;
    const name = c.get("subjectName") ?? namedInPath(c)?.text;
    const row = toAuditRow(
      c,
      { subject: auditSubject(deps, c), name },
      result?.code ?? "ok",
      c.res.status,
    );
    return write(row, isRefused);
  };
}
