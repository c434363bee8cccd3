/** Describes what was lost with members, and finds lost objects in the reports. */
import { qualifiedName } from "../access/ownership.ts";
import type { LossReport, LostItem } from "../cluster/cluster.ts";

const PLURALS = new Map([
  ["volume", "volumes"],
  ["snapshot", "snapshots"],
  ["template", "templates"],
  ["sandbox", "sandboxes"],
]);
/** In the order of a report: what is rare and hard to make again comes first. */
export const LOST_KINDS = [...PLURALS.keys(), "outdated"];

export const toLostKind = ({ kind, copied_at }: LostItem): string =>
  copied_at === undefined ? kind : "outdated";

export function countLost(items: readonly LostItem[]): LossReport["counts"] {
  const counts: LossReport["counts"] = {};
  for (const kind of items.map(toLostKind)) counts[kind] = (counts[kind] ?? 0) + 1;
  return counts;
}

/** Returns the same report if no item has returned, and undefined if nothing is missing any more. */
export function withoutReturned(
  report: LossReport,
  hasReturned: (item: LostItem) => boolean,
): LossReport | undefined {
  const returned = new Set(report.items.filter(hasReturned));
  if (returned.size === 0) return report;
  const fewer = countLost([...returned]);
  const counts = Object.entries(report.counts)
    .map(([kind, count]) => [kind, count - (fewer[kind] ?? 0)] as const)
    .filter(([, count]) => count > 0);
  const items = report.items.filter((item) => !returned.has(item));
  return counts.length === 0 ? undefined : { ...report, counts: Object.fromEntries(counts), items };
}

function countText(kind: string, count: number): string {
  if (kind !== "outdated") return `${count} ${count === 1 ? kind : (PLURALS.get(kind) ?? kind)}`;
  return `the latest changes of ${count} ${count === 1 ? "object" : "objects"} with copies`;
}

/** `sandbox sb-1 (work) of project acme` */
export function lostItemText({ kind, id, name, project, copied_at }: LostItem): string {
  const what = `${kind} ${id}${name ? ` (${name})` : ""}${project ? ` of project ${project}` : ""}`;
  return copied_at === undefined ? what : `changes of ${what} since ${copied_at}`;
}

/** Names up to `limit` objects, and counts the rest. */
export function lostNames(
  { items, counts }: Pick<LossReport, "items" | "counts">,
  limit: number,
): string[] {
  const names = items.slice(0, limit).map(lostItemText);
  const more = Object.values(counts).reduce((sum, count) => sum + count, 0) - names.length;
  return more > 0 && names.length > 0 ? [...names, `and ${more} more`] : names;
}

export function lossSummary({ node_id, cause, counts }: LossReport): string {
  const what = Object.entries(counts).map(([kind, count]) => countText(kind, count));
  const how = cause === "replaced" ? "was replaced by a new member" : "was removed";
  const why = cause === "absent" ? " for its absence" : "";
  return `${node_id} ${how}${why}, and the cluster has lost ${what.join(", ")}`;
}

export function lossAdvice({ cause, counts }: LossReport): string {
  const steps = [
    (counts["volume"] ?? counts["snapshot"] ?? counts["template"]) !== undefined &&
      "`templatecenter restore FILE --merge` brings back what a backup has",
    counts["template"] !== undefined && "`templatecenter tpl redo` builds a template again",
    counts["outdated"] !== undefined &&
      (cause === "replaced"
        ? "objects with copies continue from those"
        : "`templatecenter sandbox recover` and `volume recover` continue from the copies"),
    "`templatecenter cluster acknowledge` ends this report",
  ];
  return steps.filter((step) => step !== false).join("; ");
}

/**
 * Returns the latest report by which an object is gone.
 * @param key an id or a name; qualified for a project's object, and always for its callers
 */
export function findLoss(
  reports: readonly LossReport[],
  kind: "sandbox" | "volume",
  key: string,
): LossReport | undefined {
  const hasKey = ({ id, name = id, project }: LostItem): boolean =>
    [id, name].some((text) => qualifiedName(project, text) === key) ||
    (kind === "sandbox" && id === key);
  return reports.findLast(({ items }) =>
    items.some((item) => toLostKind(item) === kind && hasKey(item)),
  );
}
