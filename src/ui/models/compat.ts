/** Texts about compat. */
import { AppError } from "../../domain/index.ts";
import type {
  Services,
  CompatPreview,
  ResnapshotView,
  TemplateCompatMatrix,
  TemplateCompatRow,
  TemplateNodeCompat,
} from "../../domain/index.ts";
import { count } from "../frame/format.ts";

type Summary = TemplateCompatMatrix["summary"];
type Delta = TemplateNodeCompat["deltas"][number];

/** Meaning of each state with advice, in the order of the legend. */
export const MEANINGS = {
  OK: "The replica matches the versions on its node. Sandboxes can start from it.",
  STALE: "A relevant version has changed since, so the replica's memory cannot run. Make it again.",
  UNKNOWN:
    "The versions of the replica or its node are unknown, or the node is down. Sandboxes can start " +
    "from it as before. Adopt the node's versions if you know that they match.",
  MISSING: "A healthy node should have the template, but has no ready replica.",
} as const;

/** For example `2 templates and 1 snapshot`. Snapshots are named only if one is stale. */
export function staleText({ stale_templates: templates, stale_snapshots = 0 }: Summary): string {
  const both = [
    ...(templates > 0 || stale_snapshots === 0 ? [count(templates, "template")] : []),
    ...(stale_snapshots > 0 ? [count(stale_snapshots, "snapshot")] : []),
  ];
  return both.join(" and ");
}

export const compatSentence = (summary: Summary): string => {
  const { stale_templates, stale_snapshots = 0, stale_replicas, affected_nodes } = summary;
  const stale = stale_templates + stale_snapshots;
  if (stale === 0)
    return "No replica is stale. Every template can start on the nodes where it is ready.";
  return (
    `${staleText(summary)} ${stale === 1 ? "has" : "have"} stale replicas: ` +
    `${stale_replicas} on ${count(affected_nodes, "node")}. Their memory cannot run there.`
  );
};

const COMPONENTS: Readonly<Record<string, string>> = { guest_image: "guest image" };
const component = (name: string): string => COMPONENTS[name] ?? name.replaceAll("_", " ");

/** `guest image 1.0 → 1.1`; a side that nobody knows is a question mark. */
export const deltaText = ({ component: name, bound, current }: Delta): string =>
  `${component(name)} ${bound || "?"} → ${current || "?"}`;

/** Explains a cell in one line; blank if there is nothing to explain. */
export function cellReason(cell: TemplateNodeCompat): string {
  if (cell.compat_status === "OK") return "";
  if (cell.compat_status === "MISSING") return "no ready replica";
  if (!cell.healthy) return "the node is down";
  const isStale = cell.compat_status === "STALE";
  const deltas = cell.deltas.filter((delta) => delta.is_stale === isStale);
  return deltas.map(deltaText).join(", ");
}

/** Ids of the nodes on this page of the matrix. */
export const matrixColumns = (rows: readonly TemplateCompatRow[]): string[] =>
  [...new Set(rows.flatMap(({ nodes }) => nodes.map(({ node_id }) => node_id)))].sort();

/** Lists the healthy nodes on which the template's replica has that state. */
export const nodesThatAre = (
  row: TemplateCompatRow,
  state: TemplateNodeCompat["compat_status"],
): string[] =>
  row.nodes.flatMap((cell) => (cell.healthy && cell.compat_status === state ? cell.node_id : []));

export const compatPath = (templateId: string): string =>
  `/ui/compat/${encodeURIComponent(templateId)}`;

/** @throws AppError template_not_found */
export function findCompatRow(services: Services, idOrName: string): TemplateCompatRow {
  const [row] = services.compat.matrix({ template_id: idOrName }).templates;
  if (row !== undefined) return row;
  const { template_id, status, last_error } = services.templates.get(idOrName);
  const [named] = services.compat.matrix({ template_id }).templates;
  if (named !== undefined) return named;
  const why = status === "FAILED" ? `was not created: ${last_error}` : "is still being created";
  throw new AppError("template_not_found", `template ${template_id} ${why}`);
}

/** Summarises the automatic replacement of stale replicas. */
export function resnapshotSentence(view: ResnapshotView): string {
  const left = count(view.pending, "stale replica");
  switch (view.state) {
    case "off":
      return "Off. Stale replicas stay stale until somebody makes them again. Set resnapshot_interval on nodes where this should happen automatically.";
    case "idle":
      return "On. Stale replicas are made again automatically, one at a time.";
    case "waiting":
      return view.next === undefined
        ? `${left} to be made again; other jobs are working on their templates.`
        : `${left} to be made again, one at a time.`;
    case "running":
      return `One is being made again; ${left} in all.`;
    case "stopped":
      return `Stopped by the first failure; ${left} left.`;
  }
}

export const previewSentence = ({ summary }: CompatPreview): string => {
  const { templates, replicas, nodes, unusable_templates: unusable } = summary;
  if (templates === 0) return "Nothing would become stale.";
  return (
    `${count(templates, "template")} would have stale replicas: ${replicas} on ` +
    `${count(nodes, "node")}. ${unusable} could start nowhere until they are made again.`
  );
};

/** Lists other effects of an upgrade. */
export function previewNotes({ summary, notes }: CompatPreview): string[] {
  const { already_stale, healed, unknown } = summary;
  return [
    ...(already_stale === 0 ? [] : [`Already stale: ${count(already_stale, "replica")}.`]),
    ...(healed === 0 ? [] : [`Would match again: ${count(healed, "stale replica")}.`]),
    ...(unknown === 0 ? [] : [`Unknown: ${count(unknown, "replica")}.`]),
    ...notes.map((note) => `${note.charAt(0).toUpperCase()}${note.slice(1)}.`),
  ];
}
