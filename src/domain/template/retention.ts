/**
 * Decides which templates retention deletes: those superseded by newer ones of the same line, and
 * those unused for longer than the policy or their own expiry allows. Pure. The deletion itself
 * still checks everything that protects a template.
 */
import { qualifiedName } from "../access/ownership.ts";
import { z } from "zod";
import { LIMITS } from "../base/limits.ts";
import type { NodeFact } from "../node/node-fact.ts";
import type { TemplateRecord } from "../records/template-schema.ts";
import { findRollbackStep, type FindTagTarget, type TagRecord } from "../records/tag.ts";

export const retentionPolicySchema = z.object({
  /** Usable templates to keep of each line; 0 keeps all. */
  keep_last: z.number().int().nonnegative(),
  /** Milliseconds since the last use or change; 0 disables the rule. */
  unused_ttl_ms: z.number().nonnegative(),
});
export type RetentionPolicy = z.infer<typeof retentionPolicySchema>;

export const retentionReportSchema = z.object({
  dry_run: z.boolean(),
  /** False while this node is not in sync with the others: it deletes nothing then. */
  in_touch: z.boolean(),
  /** Why nothing is deleted automatically now; absent when nothing prevents it. */
  held_back: z.string().optional(),
  policy: retentionPolicySchema,
  /** Time between announcement and deletion, unless an operator deletes the template earlier. */
  grace_ms: z.number().optional(),
  items: z.array(
    z.object({
      template_id: z.string(),
      status: z.string(),
      /**
       * Templates of one line are versions of the same thing: a display name, or an image without
       * tag.
       */
      line: z.string(),
      created_at: z.string(),
      last_used_at: z.string(),
      reason: z.enum(["superseded", "unused"]),
      /** Why it is kept anyway; blank when it will be deleted. */
      kept_by: z.string(),
      /** When its deletion was announced, and the earliest time of the automatic deletion. */
      announced_at: z.string().optional(),
      due_at: z.string().optional(),
      deleted: z.boolean(),
      error: z.string().optional(),
    }),
  ),
});
export type RetentionReport = z.infer<typeof retentionReportSchema>;
export type RetentionItem = RetentionReport["items"][number];

export const isRetentionOff = ({ keep_last, unused_ttl_ms }: RetentionPolicy): boolean =>
  keep_last === 0 && unused_ttl_ms === 0;

/** Reads a node's configured retention from whichever field its release uses. */
export function readRetention({
  retention,
  retention_rule: rule,
}: Pick<NodeFact, "retention" | "retention_rule">): Pick<NodeFact, "retention"> {
  if (retention !== undefined) return { retention };
  if (rule === undefined || isRetentionOff(rule)) return {};
  return { retention: { keep_last: rule.keep_last, unused_ttl_ms: rule.unused_ttl_ms } };
}

/**
 * The rule for the whole cluster: only limits that every node has, and of each the most lenient
 * value. Therefore a node that an operator forgot to configure protects its templates.
 */
export function policyInForce(nodes: readonly Pick<NodeFact, "retention">[]): RetentionPolicy {
  const mildest = (select: (policy: RetentionPolicy) => number): number => {
    const all = nodes.map(({ retention }) => (retention === undefined ? 0 : select(retention)));
    return all.includes(0) ? 0 : Math.max(0, ...all);
  };
  return {
    keep_last: mildest((policy) => policy.keep_last),
    unused_ttl_ms: mildest((policy) => policy.unused_ttl_ms),
  };
}

/** The longest grace period that any node has configured. */
export const graceInForce = (nodes: readonly Pick<NodeFact, "retention_rule">[]): number =>
  Math.max(0, ...nodes.map(({ retention_rule: rule }) => rule?.grace_ms ?? 0));

/** The notice takes this share of a template's own expiry, at most the grace period. */
const NOTICE_SHARE = 0.1;

/** Time between the announcement of the template's deletion and the deletion. */
export const noticeMs = (
  template: Pick<TemplateRecord, "expire_after_s"> | undefined,
  graceMs: number,
): number => Math.min(graceMs, (template?.expire_after_s ?? Infinity) * 1_000 * NOTICE_SHARE);

/** The display name; else the image without tag and digest; else blank. */
export function templateLine({
  display_name: name = "",
  image_info: image = "",
}: Pick<TemplateRecord, "display_name" | "image_info">): string {
  if (name !== "") return name;
  const [reference = ""] = image.split("@");
  const tag = reference.lastIndexOf(":");
  return tag > reference.lastIndexOf("/") ? reference.slice(0, tag) : reference;
}

export interface RetentionSight {
  readonly templates: Iterable<TemplateRecord>;
  readonly tags: Iterable<TagRecord>;
  /** Also finds the templates that are not among `templates`. */
  readonly findTemplate: FindTagTarget;
  /** Runtime refs of a template on all nodes, and when one was last acquired or released. */
  readonly use: (templateId: string) => {
    readonly count: number;
    readonly lastUsedAt: string;
    /** The last use as each node reports it: one wrong clock must not hide behind the others. */
    readonly saidAt?: readonly string[];
  };
  readonly hasActiveJob: (templateId: string) => boolean;
  /** `suspendedUntilMs` of the template's project. */
  readonly suspendedUntilMs?: (template: TemplateRecord) => number;
  /** Milliseconds since the epoch. */
  readonly now: number;
}

const isUsable = ({ status }: TemplateRecord): boolean =>
  status === "READY" || status === "PARTIALLY_READY";

/** Earlier times come from clocks that were never set. */
const EARLIEST_MS = Date.UTC(2020, 0, 1);

/** Parses a timestamp; undefined when only a wrong clock can have produced it. */
function plausible(at: string, now: number, earliest = EARLIEST_MS): number | undefined {
  const ms = Date.parse(at);
  const isPossible = ms >= earliest - LIMITS.clockSkewMs && ms <= now + LIMITS.clockSkewMs;
  return isPossible ? ms : undefined;
}

/** Time of the last use or change; undefined when a wrong clock was involved. */
function lastUse(
  { created_at, updated_at }: TemplateRecord,
  { lastUsedAt, saidAt = [lastUsedAt] }: ReturnType<RetentionSight["use"]>,
  now: number,
): number | undefined {
  const created = plausible(created_at, now);
  const times = [updated_at, ...saidAt.filter((at) => at !== "")].map((at) =>
    plausible(at, now, created),
  );
  return created === undefined || times.includes(undefined)
    ? undefined
    : Math.max(...(times as number[]));
}

/**
 * A display name and an image are different lines, even when they are spelled alike. Each project
 * has its own lines.
 */
export const lineKey = (template: TemplateRecord): string =>
  qualifiedName(
    template.project,
    `${template.display_name ? "name" : "image"} ${templateLine(template)}`,
  );

/** By `lineKey`: creation time of the last template to keep. Older ones are superseded. */
export type LineLimits = ReadonlyMap<string, string>;

/** Returns the limit of one line. Undefined if it has fewer usable templates than it keeps. */
export function limitOfLine(
  { keep_last }: RetentionPolicy,
  line: readonly TemplateRecord[],
  now: number,
): string | undefined {
  if (keep_last === 0 || line[0] === undefined || templateLine(line[0]) === "") return undefined;
  const times = line
    .filter((template) => template.kind === "template" && isUsable(template))
    .map(({ created_at }) => created_at)
    .sort();
  let left = keep_last;
  // A template of unknown age is neither older nor newer than others.
  return times.findLast((at) => plausible(at, now) !== undefined && --left === 0);
}

const UNKNOWN_USE = "its last use is unknown, because a clock was wrong";

/**
 * Lists everything that the policy selects, with the reason to keep it if there is one; oldest
 * first.
 * @param limits `limitOfLine` by `lineKey`, because `sight` may have only a part of a line
 */
export function planRetention(
  policy: RetentionPolicy,
  sight: RetentionSight,
  limits: LineLimits,
): RetentionItem[] {
  const templates = [...sight.templates].filter(
    (template) =>
      (template.kind === "template" || template.expire_after_s !== undefined) &&
      (isUsable(template) || template.status === "FAILED"),
  );
  const superseded = new Set(
    templates.filter(
      (template) =>
        template.kind === "template" &&
        template.created_at < (limits.get(lineKey(template)) ?? "") &&
        plausible(template.created_at, sight.now) !== undefined,
    ),
  );
  const tagged = taggedBy(sight);
  return templates
    .flatMap((template): RetentionItem[] => {
      const ttlMs = (template.expire_after_s ?? 0) * 1_000 || policy.unused_ttl_ms;
      if (ttlMs === 0 && !superseded.has(template)) return [];
      const use = sight.use(template.template_id);
      const since = lastUse(template, use, sight.now);
      const resumedMs = sight.suspendedUntilMs?.(template) ?? -Infinity;
      const isUnused =
        ttlMs > 0 && (since === undefined || sight.now - Math.max(since, resumedMs) > ttlMs);
      if (!isUnused && !superseded.has(template)) return [];
      // Its own name does not keep a template that was made to expire.
      const ownName =
        template.expire_after_s && qualifiedName(template.project, template.display_name ?? "");
      const tag = tagged.get(template.template_id)?.findLast(({ name }) => name !== ownName);
      const kept =
        resumedMs === Infinity
          ? "its project is suspended"
          : keptBy(template, use.count, tag?.reason, sight);
      return [
        {
          template_id: template.template_id,
          status: template.status,
          line: templateLine(template),
          created_at: template.created_at,
          last_used_at: use.lastUsedAt,
          reason: superseded.has(template) ? "superseded" : "unused",
          kept_by: kept === "" && since === undefined ? UNKNOWN_USE : kept,
          deleted: false,
        },
      ];
    })
    .sort((a, b) => (a.created_at < b.created_at ? -1 : 1));
}

/**
 * Maps template ids to the tags that need them: first those that would point there after a
 * rollback, then those that do. The name that a pull has given keeps no image.
 */
function taggedBy({
  tags,
  findTemplate,
}: RetentionSight): Map<string, { name: string; reason: string }[]> {
  const needs = new Map<string, { name: string; reason: string }[]>();
  for (const tag of tags) {
    const { name, template_id, history } = tag;
    const before = findRollbackStep(tag, findTemplate);
    if (before !== undefined && before.pulled_digest === undefined) {
      const reason = `a rollback of tag ${name} needs it`;
      needs.set(before.template_id, [{ name, reason }, ...(needs.get(before.template_id) ?? [])]);
    }
    if (history.at(-1)?.pulled_digest !== undefined) continue;
    needs.set(template_id, [...(needs.get(template_id) ?? []), { name, reason: `tag ${name}` }]);
  }
  return needs;
}

function keptBy(
  { protected: isProtected, retain, kind, template_id: id }: TemplateRecord,
  refs: number,
  tag: string | undefined,
  sight: RetentionSight,
): string {
  // Every snapshot has `retain`, which only lets it outlive its sandbox.
  if (isProtected === true || (retain === true && kind === "template")) return "protected";
  if (tag !== undefined) return tag;
  if (refs > 0) return `in use by ${refs} ${refs === 1 ? "sandbox" : "sandboxes"}`;
  return sight.hasActiveJob(id) ? "a job is working on it" : "";
}
