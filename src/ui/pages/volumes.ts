/** The list of the cluster's volumes. */
import type { VolumeInfo, VolumeList } from "../../domain/index.ts";
import { actionLink } from "../actions/action.ts";
import type { Visitor } from "../frame/visitor.ts";
import { VOLUME_ACTIONS } from "../actions/volumes.ts";
import {
  type Volume,
  listHolders,
  readUse,
  volumePath,
  volumeReference,
} from "../models/volumes.ts";
import {
  commandBox,
  emptyState,
  missingNodes,
  pageHead,
  statusMark,
  timeAgo,
  useMeter,
} from "../frame/bits.ts";
import { checkpointText } from "../fragments/copies.ts";
import { selectionBar } from "../fragments/selection-actions.ts";
import { actionsHead, table } from "../fragments/tables.ts";
import { count, formatSize } from "../frame/format.ts";
import { html, join, type Html } from "../frame/html.ts";
import { status, type Status } from "../frame/status.ts";
import { commandLines } from "../models/command-lines.ts";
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

const { create, move, recover, remove } = VOLUME_ACTIONS;

export function volumeStatus(volume: VolumeInfo): Status {
  if (volume.unreachable === true) return status("UNREACHABLE");
  const word = readUse(volume);
  return { ...status(word === "In use" ? "OK" : "PENDING"), word };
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

function row(volume: Volume, names: Names, visitor: Visitor): Html {
  const { now } = visitor;
  const { name, node_id, copies, snapshots = [] } = volume;
  const notes = [
    ownerNote(volume),
    snapshots.length > 0 ? count(snapshots.length, "snapshot") : undefined,
    copies === undefined
      ? undefined
      : { text: `copies on ${count(copies, "node")}`, content: checkpointText(volume, now) },
  ];
  return html`<tr id="volume-${volumeReference(volume)}">
    <td>${statusMark(volumeStatus(volume))}</td>
    ${nameCell({ href: volumePath(volume), name, selectionId: volumeReference(volume) })}
    ${linkCell(`/ui/nodes/${node_id}`, node_id)}
    <td>${volumeSize(volume)}</td>
    ${notesCell(userNotes(volume, names))}${notesCell(notes)}
    <td>${timeAgo(volume.created_at, now)}</td>
    <td class="act">
      ${[recover, move].map((action) => actionLink(action, volume, visitor, { look: "small" }))}${actionLink(remove, volume, visitor, { text: iconLabel("delete", "Delete"), look: "danger small" })}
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

export const volumesPage = (
  list: ListPage<Volume>,
  unanswered: VolumeList["unanswered"],
  names: Names,
  visitor: Visitor,
): Html =>
  html`${pageHead({
    title: "Volumes",
    lead: "Disks that outlive their sandboxes. A volume follows its sandboxes between nodes.",
    actions: actionLink(create, undefined, visitor),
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
      selectionBar("volumes", visitor),
      table(
        "Volumes",
        HEADS,
        list.items.map((volume) => row(volume, names, visitor)),
        { sorting: list.sorting, hasLines: true },
      ),
    ]),
  })}`;
