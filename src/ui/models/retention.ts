/** The inputs and texts of retention. */
import { parseDurationMs } from "../../domain/index.ts";
import type {
  NodeFact,
  RetentionItem,
  RetentionPolicy,
  RetentionReport,
} from "../../domain/index.ts";
import { absoluteTime, count, formatDuration, parseTime, relativeTime } from "../frame/format.ts";
import type { Visitor } from "../frame/visitor.ts";
import { FORMATS, type Input, type InputValues, readFields } from "./inputs.ts";

const DAY_MS = 86_400_000;

/** Formats a duration in days if possible, because it is configured in hours. */
const ttlText = (ms: number): string =>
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

/** The names are those of the API's query. */
export const RETENTION_INPUTS: readonly Input[] = [
  {
    name: "keep_last",
    label: "Keep last",
    hint: "Templates of each name or image. Empty: as configured",
    format: FORMATS.count,
  },
  {
    name: "unused_ttl",
    label: "Unused for",
    hint: "Such as 720h or 30d. Empty: as configured",
    format: { read: parseDurationMs, expected: "must be a duration with its unit, such as 30d" },
  },
];

/** @throws AppError invalid_request */
export function readPolicy(values: InputValues): Partial<RetentionPolicy> {
  const { keep_last, unused_ttl } = readFields(RETENTION_INPUTS, values);
  return {
    ...(typeof keep_last === "number" && { keep_last }),
    ...(typeof unused_ttl === "number" && { unused_ttl_ms: unused_ttl }),
  };
}

/** The API's dry run would need the role write, and would add a row to the audit trail. */
export const previewRetention = ({ services, caller }: Visitor, policy: Partial<RetentionPolicy>) =>
  services.retention.apply({ dryRun: true, policy }, { requestId: "", actor: caller.actor });
