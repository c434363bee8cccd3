/** The audit trail: its rows, searches over all nodes, and the result of checking its chains. */
import { z } from "zod";
import { parseDurationMs } from "../base/duration.ts";
import { invalidField } from "../base/field-problems.ts";

const count = z.number().int().nonnegative();

export const auditEntrySchema = z.looseObject({
  node_id: z.string().describe("node that handled the request"),
  sequence: count,
  at: z.string(),
  actor: z.string().describe("the caller: socket, token:NAME, page:SESSION or anonymous"),
  action: z.string().describe("method and route, such as DELETE /v1/templates/{id}"),
  subject: z.string(),
  result: z.string().describe("ok, or the error's code"),
  request_id: z.string(),
  details: z
    .record(z.string(), z.unknown())
    .optional()
    .describe(
      "from: address of the caller; via: node that passed the request on; name: the subject's name, or the tag that was typed; …",
    ),
});
export type AuditEntry = z.infer<typeof auditEntrySchema>;

/** A field matches when it contains the filter's text, ignoring case. */
export const auditFilterSchema = z.object({
  since: z.string().max(64).optional(),
  until: z.string().max(64).optional(),
  actor: z.string().max(256).optional(),
  action: z.string().max(256).optional(),
  subject: z.string().max(256).optional(),
  result: z.string().max(256).optional(),
});
export type AuditFilter = z.infer<typeof auditFilterSchema>;

export interface AuditRequest extends AuditFilter {
  /** Only this node's rows. */
  readonly node?: string;
  readonly limit?: number;
  /** Continues with older rows. */
  readonly next_token?: string;
  /** Only rows that came after this `read_to`, oldest first. */
  readonly after?: string;
}

const unanswered = z.array(z.object({ node_id: z.string(), reason: z.string() }));

export const auditPageSchema = z.object({
  items: z.array(auditEntrySchema).describe("newest first; with `after`, oldest first"),
  next_token: z
    .string()
    .optional()
    .describe("present if there may be older rows, even if this page is not full"),
  read_to: z.string().describe("pass this value as `after` to get the rows that are written later"),
  unanswered: unanswered.describe("nodes whose rows are missing here"),
});
export type AuditPage = z.infer<typeof auditPageSchema>;

/** The last row of a node's trail at some time, as other nodes have heard of it. */
export const auditHeadSchema = z.object({
  sequence: count,
  hash: z.string().max(64),
  at: z.string().max(64),
});
export type AuditHead = z.infer<typeof auditHeadSchema>;

export const auditVerdictSchema = z.looseObject({
  intact: z.boolean(),
  rows: count.optional().describe("sequence number of the last row"),
  unchained: count
    .optional()
    .describe("number of old rows without a hash, which cannot be verified"),
  head: z.string().optional(),
  sequence: count.optional().describe("first row that is wrong or missing"),
  reason: z.string().optional(),
});

export const auditReportSchema = z.object({
  intact: z.boolean(),
  nodes: z.array(
    auditVerdictSchema.extend({
      node_id: z.string(),
      witnessed: count.describe(
        "number of earlier ends of the node's trail that other nodes had recorded",
      ),
    }),
  ),
  unanswered,
});
export type AuditReport = z.infer<typeof auditReportSchema>;

export const matchesAudit = (
  row: Pick<AuditEntry, "at" | "actor" | "action" | "subject" | "result"> & {
    readonly details?: { readonly name?: unknown } | undefined;
  },
  filter: AuditFilter,
): boolean => {
  const name = row.details?.name;
  const has = (text: string, wanted: string | undefined) =>
    wanted === undefined || text.toLowerCase().includes(wanted.toLowerCase());
  return (
    (filter.since === undefined || row.at >= filter.since) &&
    (filter.until === undefined || row.at < filter.until) &&
    has(row.actor, filter.actor) &&
    has(row.action, filter.action) &&
    (has(row.subject, filter.subject) || (typeof name === "string" && has(name, filter.subject))) &&
    has(row.result, filter.result)
  );
};

/**
 * Converts an age such as `2h`, or a date, to RFC 3339 in UTC, as rows have it.
 * @throws AppError invalid_request
 */
export function auditTime(text: string, now: number, field: string): string {
  // An age needs its unit, even 0: a bare number is read as a date.
  const ageMs = /^[\d\s.]*$/.test(text) ? undefined : parseDurationMs(text, undefined, Infinity);
  const date = new Date(ageMs === undefined ? Date.parse(text) : now - ageMs);
  if (!Number.isNaN(date.getTime())) return date.toISOString();
  const detail = "must be an age such as 30m, 2h or 7d, or a date such as 2026-01-31T08:00:00Z";
  throw invalidField(`/${field}`, `${JSON.stringify(text)} ${detail}`);
}
