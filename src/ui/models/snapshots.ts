/** Texts, filters and ancestry of the snapshots of sandboxes. */
import { TEMPLATE_STATUSES, knownStatus } from "../../domain/index.ts";
import type { LineageEntry, Services, SnapshotFilter, SnapshotInfo } from "../../domain/index.ts";
import { count } from "../frame/format.ts";
import { unlessRefused } from "./lookups.ts";
import type { Names } from "./names.ts";
import { sentence } from "./templates.ts";

export const snapshotName = (snapshot: Pick<SnapshotInfo, "snapshot_id" | "display_name">) =>
  snapshot.display_name === "" ? snapshot.snapshot_id : snapshot.display_name;

const usersText = (number: number): string =>
  number === 0 ? "No sandbox uses it." : `${count(number, "sandbox uses", "sandboxes use")} it.`;

/** Summarises the snapshot's state. */
export function snapshotSentence(snapshot: SnapshotInfo, names: Names): string {
  const of =
    snapshot.origin_sandbox_id === ""
      ? ""
      : ` of sandbox ${names.sandbox(snapshot.origin_sandbox_id)}`;
  switch (snapshot.status) {
    case "READY":
      return `Memory and disk${of}. ${usersText(snapshot.runtime_ref_count)}`;
    case "FAILED":
      return `Failed: ${sentence(snapshot.last_error || "no reason was recorded")}`;
    case "DELETING":
      return "Being deleted on all nodes.";
    default:
      return `Being made${of}: the sandbox is paused while its memory is saved.`;
  }
}

const FIELDS = ["text", "snapshot_id", "sandbox_id", "name"] as const;
/** Possible numbers of rows per page. */
export const ROWS = [20, 50, 100] as const;

export interface SnapshotQuery {
  readonly filter: SnapshotFilter;
  readonly isFiltered: boolean;
}

/**
 * Reads the filters and the position from the address.
 * @throws AppError invalid_request for an unknown status
 */
export function readSnapshotQuery(query: (name: string) => string | undefined): SnapshotQuery {
  const entries = FIELDS.flatMap((name) => {
    const value = (query(name) ?? "").trim().slice(0, 256);
    return value === "" ? [] : [[name, value] as const];
  });
  const status = knownStatus(query("status"), TEMPLATE_STATUSES);
  const limit = ROWS.find((row) => String(row) === query("limit")) ?? ROWS[0];
  const next = query("next_token") ?? "";
  return {
    filter: {
      ...Object.fromEntries(entries),
      ...(status === undefined ? {} : { status }),
      limit,
      ...(next === "" ? {} : { next_token: next }),
    },
    isFiltered: entries.length > 0 || status !== undefined,
  };
}

export interface TreeNode {
  readonly entry: LineageEntry;
  readonly children: readonly TreeNode[];
}

/** Entries as trees, parents first. */
export function buildTrees(entries: readonly LineageEntry[]): TreeNode[] {
  const ids = new Set(entries.map((entry) => entry.id));
  const below = (id: string): TreeNode[] =>
    entries
      .filter((entry) => entry.depth > 0 && entry.parent_id === id)
      .map((entry) => ({ entry, children: below(entry.id) }));
  return entries
    .filter((entry) => entry.depth === 0 || !ids.has(entry.parent_id))
    .map((entry) => ({ entry, children: below(entry.id) }));
}

/** Returns the ancestry. Empty if nothing is recorded. */
export const findLineage = ({ snapshots }: Services, id: string): readonly LineageEntry[] =>
  unlessRefused(() => snapshots.lineage(id)) ?? [];

export const listHolders = ({ replicas }: SnapshotInfo): string[] =>
  replicas.flatMap(({ node_id, status }) => (status === "READY" ? node_id : []));
