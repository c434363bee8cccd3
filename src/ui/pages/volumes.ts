/** The list of the cluster's volumes. */
import {
  findLosses,
  qualifiedName,
  type VolumeLoss,
  type VolumeInfo,
  type VolumeList,
} from "../../domain/index.ts";
import {
  commandBox,
  confirmLink,
  emptyState,
  missingNodes,
  pageHead,
  statusMark,
  timeAgo,
  useMeter,
} from "../frame/bits.ts";
import { checkpointText } from "../fragments/copies.ts";
import { selectionBar } from "../fragments/selection-bar.ts";
import { actionsHead, table } from "../fragments/tables.ts";
import { count, formatSize } from "../frame/format.ts";
import { html, join, nothing, type Html } from "../frame/html.ts";
import { status, type Status } from "../frame/status.ts";
import { commandLines } from "../models/command-lines.ts";
import { shortList } from "../models/redo.ts";
import { sandboxPath } from "../models/sandboxes.ts";
import { andMore, searchableList } from "../fragments/lists.ts";
import type { ListPage } from "../models/paging.ts";
import type { Names } from "../models/names.ts";
import {
  type Notes,
  iconLabel,
  linkCell,
  nameCell,
  notesCell,
  ownerNote,
} from "../fragments/cells.ts";
import { type SortColumns, byNumber, byStatus, byText, byTime } from "../models/sorting.ts";

export const volumeKey = ({ project, name }: VolumeInfo): string => qualifiedName(project, name);
export const volumePath = (volume: VolumeInfo, more: string): string =>
  `/ui/volumes/${encodeURIComponent(volumeKey(volume))}${more}`;

/** Leaves out a temporary guest, which gives up the disk on request. */
const listHolders = ({ used_by, needed_by }: VolumeInfo) =>
  used_by.filter(
    (user) => needed_by?.some(({ sandbox_id }) => sandbox_id === user.sandbox_id) ?? true,
  );

/** @param loss absent for a move, which only the sandbox with the disk prevents */
export function unlessUsed(
  volume: VolumeInfo,
  names: Names,
  loss?: VolumeLoss,
): { blocked?: string } {
  const lost = loss ? findLosses({ of: "volume", loss, needs: volume.needed_by ?? [] }) : [];
  const holders = listHolders(volume).map(({ sandbox_id }) => sandbox_id);
  const users = [...new Set([...holders, ...lost.map(({ id }) => id)])];
  if (users.length === 0) return {};
  return {
    blocked: `In use by ${count(users.length, "sandbox", "sandboxes")}: ${shortList(users.map(names.sandbox))}.`,
  };
}

export function volumeStatus({
  unreachable,
  used_by,
  needed_by = [],
  use_unknown_on,
}: VolumeInfo): Status {
  if (unreachable === true) return status("UNREACHABLE");
  if (used_by.length + needed_by.length > 0) return { word: "In use", shape: "ready", tone: "ok" };
  return { word: use_unknown_on ? "Use unknown" : "Free", shape: "waiting", tone: "idle" };
}

/** Says how each sandbox uses the volume, by the sandbox's id. */
function describeUses(volume: VolumeInfo): ReadonlyMap<string, string> {
  const uses = new Map<string, string>();
  for (const { sandbox_id, status: word, node_id, unreachable } of volume.needed_by ?? [])
    uses.set(sandbox_id, `${unreachable ? "unreachable" : word.toLowerCase()} on ${node_id}`);
  for (const { sandbox_id, read_only } of listHolders(volume))
    uses.set(sandbox_id, read_only ? "reads" : "writes");
  return uses;
}

/** Returns undefined for a volume that no sandbox needs. */
export function volumeUsers(volume: VolumeInfo, names: Names, shown: number): Html | undefined {
  const uses = describeUses(volume);
  if (uses.size === 0) return undefined;
  const lines = [...uses]
    .slice(0, shown)
    .map(
      ([id, use]) =>
        html`<a href="${sandboxPath(id)}">${names.sandbox(id)}</a> <span class="sub">${use}</span
          ><br />`,
    );
  return join([...lines, andMore(uses.size, shown)]);
}

export const volumeSize = ({ unreachable, used_bytes, size_bytes }: VolumeInfo): Html =>
  unreachable === true
    ? html`${formatSize(size_bytes)}`
    : html`${useMeter("Space used", used_bytes, size_bytes)}${formatSize(used_bytes)} of
      ${formatSize(size_bytes)}`;

export const recoverLink = (volume: VolumeInfo, kind = ""): Html =>
  volume.checkpoint === undefined
    ? nothing
    : confirmLink(volumePath(volume, "/recover"), "Recover", kind);

/** Sandboxes that the list names for each volume. */
const MAX_USERS = 3;

function userNotes(volume: VolumeInfo, names: Names): Notes {
  const uses = describeUses(volume);
  const notes = [...uses].slice(0, MAX_USERS).map(([id, use]) => ({
    text: `${names.sandbox(id)} ${use}`,
    content: html`<a href="${sandboxPath(id)}">${names.sandbox(id)}</a> ${use}`,
  }));
  return uses.size > MAX_USERS ? [...notes, `+${uses.size - MAX_USERS}`] : notes;
}

function row(volume: VolumeInfo, names: Names, now: number, hasOthers: boolean): Html {
  const { name, node_id, copies, snapshots = [] } = volume;
  const notes = [
    ownerNote(volume),
    snapshots.length > 0 ? count(snapshots.length, "snapshot") : undefined,
    copies === undefined
      ? undefined
      : { text: `copies on ${count(copies, "node")}`, content: checkpointText(volume, now) },
  ];
  return html`<tr>
    <td>${statusMark(volumeStatus(volume))}</td>
    ${nameCell({ href: volumePath(volume, ""), name, selectionId: volumeKey(volume) })}
    ${linkCell(`/ui/nodes/${node_id}`, node_id)}
    <td>${volumeSize(volume)}</td>
    ${notesCell(userNotes(volume, names))}${notesCell(notes)}
    <td>${timeAgo(volume.created_at, now)}</td>
    <td class="act">
      ${volume.unreachable === true ? recoverLink(volume, "small") : hasOthers ? confirmLink(volumePath(volume, "/move"), "Move", "small") : nothing}${confirmLink(volumePath(volume, "/delete"), iconLabel("delete", "Delete"), "danger small")}
    </td>
  </tr>`;
}

const HEADS = ["Status", "Volume", "Node", "Used", "Sandboxes", "Notes", "Created", actionsHead];

export const VOLUME_COLUMNS: SortColumns<VolumeInfo> = {
  Status: byStatus(volumeStatus),
  Volume: byText((volume) => volume.name),
  Node: byText((volume) => volume.node_id),
  Used: byNumber((volume) => (volume.unreachable === true ? undefined : volume.used_bytes)),
  Sandboxes: byNumber((volume) => describeUses(volume).size),
  Created: byTime((volume) => volume.created_at),
};

/** @param hasOthers whether the cluster has a node to which a volume could move */
export const volumesPage = (
  list: ListPage<VolumeInfo>,
  unanswered: VolumeList["unanswered"],
  names: Names,
  now: number,
  hasOthers: boolean,
): Html =>
  html`${pageHead({
    title: "Volumes",
    lead: "Disks that outlive their sandboxes. A volume follows its sandboxes between nodes.",
    actions: html`<a class="btn primary" href="/ui/new-volume">New volume</a>`,
  })}
  ${missingNodes(unanswered)}
  ${searchableList(list, {
    id: "volumes",
    label: "Name, project or node",
    empty: emptyState(
      "No volumes yet",
      "Create one, and name it when you start a sandbox.",
      commandBox(commandLines.of("volume", "create", "NAME"), "Or"),
    ),
    rows: join([
      selectionBar("volumes"),
      table(
        "Volumes",
        HEADS,
        list.items.map((volume) => row(volume, names, now, hasOthers)),
        { sorting: list.sorting, hasLines: true },
      ),
    ]),
  })}`;
