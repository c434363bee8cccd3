/** Texts about retention. Pure. */
import type {
  NodeFact,
  RetentionItem,
  RetentionPolicy,
  RetentionReport,
} from "../../domain/index.ts";
import { absoluteTime, count, formatDuration, parseTime, relativeTime } from "../frame/format.ts";

const DAY_MS = 86_400_000;

/** Formats a duration in days if possible, because it is configured in hours. */
export const ttlText = (ms: number): string =>
  ms % DAY_MS === 0 ? count(ms / DAY_MS, "day") : formatDuration(ms);

/** Describes the rule in force. */
export function ruleText({ keep_last, unused_ttl_ms }: RetentionPolicy): string {
  const rules = [
    ...(keep_last > 0
      ? [
          `of each line, the newest ${keep_last === 1 ? "usable template stays" : `${keep_last} usable templates stay`}`,
        ]
      : []),
    ...(unused_ttl_ms > 0
      ? [`templates that were unused for ${ttlText(unused_ttl_ms)} are deleted`]
      : []),
  ];
  if (rules.length === 0) return "No rule is in force. No template is deleted automatically.";
  const text = rules.join("; ");
  return `${text.charAt(0).toUpperCase()}${text.slice(1)}.`;
}

export interface NodeRule {
  readonly nodeId: string;
  readonly keepLast: string;
  readonly unusedTtl: string;
  /** Effect of the node's setting on the rule in force; blank if both are equal. */
  readonly note: string;
  readonly holdsBack: boolean;
}

const part = (
  own: number,
  inForce: number,
  isSetSomewhere: boolean,
): "agrees" | "holds back" | "stricter" => {
  if (own === 0) return isSetSomewhere ? "holds back" : "agrees";
  return inForce === 0 || own === inForce ? "agrees" : "stricter";
};

/**
 * Settings of each node. A rule only holds if every node has it, and the mildest setting counts.
 */
export function nodeRules(
  nodes: readonly Pick<NodeFact, "node_id" | "retention">[],
  inForce: RetentionPolicy,
): NodeRule[] {
  const has = (of: (policy: RetentionPolicy) => number): boolean =>
    nodes.some(({ retention }) => retention !== undefined && of(retention) > 0);
  const someKeep = has(({ keep_last }) => keep_last);
  const someTtl = has(({ unused_ttl_ms }) => unused_ttl_ms);
  return [...nodes]
    .sort((a, b) => (a.node_id < b.node_id ? -1 : 1))
    .map(({ node_id, retention = { keep_last: 0, unused_ttl_ms: 0 } }) => {
      const { keep_last: keep, unused_ttl_ms: ttl } = retention;
      const parts = [
        [part(keep, inForce.keep_last, someKeep), "retention_keep_last"],
        [part(ttl, inForce.unused_ttl_ms, someTtl), "retention_unused_ttl"],
      ] as const;
      const named = (what: string) =>
        parts.filter(([state]) => state === what).map(([, name]) => name);
      const back = named("holds back");
      const stricter = named("stricter");
      return {
        nodeId: node_id,
        keepLast: keep === 0 ? "not set" : String(keep),
        unusedTtl: ttl === 0 ? "not set" : ttlText(ttl),
        holdsBack: back.length > 0,
        note: [
          ...(back.length === 0 ? [] : [`prevents ${back.join(" and ")}, which is not set here`]),
          ...(stricter.length === 0
            ? []
            : [`${stricter.join(" and ")} is stricter here, but the mildest setting counts`]),
        ].join("; "),
      };
    });
}

/** Reason for the deletion. */
export function reasonText(item: RetentionItem, now: number): string {
  if (item.reason === "superseded")
    return `replaced by newer templates of ${item.line || "its line"}`;
  const at = parseTime(item.last_used_at);
  return at === undefined ? "never used" : `last used ${relativeTime(now, at)}`;
}

/** Planned action. */
export function fateText(item: RetentionItem): string {
  if (item.kept_by !== "") return `stays: ${item.kept_by}`;
  if (item.error !== undefined) return `stays: ${item.error}`;
  if (item.deleted) return "deleted";
  const at = parseTime(item.due_at ?? "");
  return at === undefined ? "will be deleted" : `will be deleted ${absoluteTime(at)}`;
}

/** Summary of the planned deletions. */
export function duesText({ items, grace_ms: grace = 0 }: RetentionReport): string {
  const due = items.filter(({ kept_by }) => kept_by === "").length;
  const kept = items.length - due;
  if (items.length === 0) return "The rule applies to no template now.";
  const when =
    grace === 0
      ? "at the next round"
      : `${ttlText(grace)} after the announcement, if it is still due`;
  return `${count(due, "template")} will be deleted ${when}${
    kept === 0
      ? ""
      : `; ${kept} more ${kept === 1 ? "matches the rule but stays" : "match the rule but stay"}`
  }.`;
}

/** Lists the effects for the confirmation. */
export function retentionEffects(report: RetentionReport): string[] {
  const due = report.items.filter(({ kept_by }) => kept_by === "");
  const names = due.slice(0, 12).map(({ template_id, line }) => `${line || "–"} ${template_id}`);
  const more = due.length - names.length;
  return [
    ruleText(report.policy),
    due.length === 0
      ? "No template is deleted."
      : `${count(due.length, "template")} will be deleted: ${names.join(", ")}${
          more > 0 ? ` and ${more} more` : ""
        }. This cannot be undone.`,
    "Each template is checked again before its deletion. It stays if it is in use, tagged or protected by then.",
  ];
}

/** Reason why nothing can be deleted now, if there is one. */
export const heldBackText = ({
  in_touch: isInTouch,
  held_back: why = "this node is not in sync with the other nodes yet",
}: Pick<RetentionReport, "in_touch" | "held_back">): { blocked?: string } =>
  isInTouch ? {} : { blocked: `Nothing can be deleted now: ${why}.` };

export interface RetentionForm {
  readonly keepLast: string;
  readonly unusedDays: string;
}

/** Reads untrusted text. Invalid numbers are ignored. */
export function readRetention(form: RetentionForm): Partial<RetentionPolicy> {
  const whole = (text: string, max: number): number | undefined => {
    const value = text.trim() === "" ? Number.NaN : Number(text);
    return Number.isInteger(value) && value >= 0 ? Math.min(value, max) : undefined;
  };
  const keep_last = whole(form.keepLast, 1_000);
  const days = whole(form.unusedDays, 36_500);
  return {
    ...(keep_last === undefined ? {} : { keep_last }),
    ...(days === undefined ? {} : { unused_ttl_ms: days * DAY_MS }),
  };
}
