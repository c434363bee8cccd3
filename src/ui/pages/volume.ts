/** The page of one volume, with its snapshots. */
import type { VolumeSnapshot } from "../../domain/index.ts";
import { type Action, actionLink } from "../actions/action.ts";
import type { Visitor } from "../frame/visitor.ts";
import { VOLUME_ACTIONS, VOLUME_SNAPSHOT_ACTIONS } from "../actions/volumes.ts";
import type { Volume } from "../models/volumes.ts";
import { emptyState, facts, pageHead, statusMark, timeAgo } from "../frame/bits.ts";
import { checkpointText } from "../fragments/copies.ts";
import { actionsHead, table } from "../fragments/tables.ts";
import { formatSize } from "../frame/format.ts";
import { html, join, type Html } from "../frame/html.ts";
import { volumeSize, volumeStatus, volumeUsers } from "./volumes.ts";
import { PAGE_ROWS } from "../models/paging.ts";
import type { Names } from "../models/names.ts";

const { takeSnapshot, resize, copies, move, recover, remove } = VOLUME_ACTIONS;
const { copySnapshot, rollBack, removeSnapshot } = VOLUME_SNAPSHOT_ACTIONS;

function snapshotRow(volume: Volume, snapshot: VolumeSnapshot, visitor: Visitor): Html {
  const actions = [copySnapshot, rollBack, removeSnapshot].map((action: Action) =>
    actionLink(action, { volume, snapshot }, visitor, { look: `small ${action.tone ?? ""}` }),
  );
  return html`<tr id="snapshot-${snapshot.name}">
    <th scope="row"><span class="name">${snapshot.name}</span></th>
    <td class="num">${formatSize(snapshot.used_bytes)}</td>
    <td class="num">${timeAgo(snapshot.created_at, visitor.now)}</td>
    <td class="act">${join(actions)}</td>
  </tr>`;
}

export function volumePage(volume: Volume, names: Names, visitor: Visitor): Html {
  const { name, node_id, project, snapshots = [] } = volume;
  const { now } = visitor;
  const actions: Action<Volume>[] = [takeSnapshot, resize, copies, move, recover, remove];
  return html`${pageHead({
      title: name,
      lead: statusMark(volumeStatus(volume)),
      crumb: { href: "/ui/volumes", text: "Volumes" },
      actions: join(actions.map((action) => actionLink(action, volume, visitor))),
    })}
    <section class="card">
      ${facts([
        ["Node", html`<a href="/ui/nodes/${node_id}">${node_id}</a>`],
        ["Project", project],
        ["Used", volumeSize(volume)],
        ["Sandboxes", volumeUsers(volume, names, PAGE_ROWS)],
        [
          "Copies",
          volume.copies === undefined
            ? "none: it is lost with its node"
            : html`on ${volume.copies} nodes; ${checkpointText(volume, now)}`,
        ],
        ["Created", timeAgo(volume.created_at, now)],
      ])}
    </section>
    <section>
      <h2>Snapshots</h2>
      ${
        snapshots.length === 0
          ? emptyState("No snapshots yet", "A snapshot keeps the volume's files as of one moment.")
          : table(
              "Snapshots",
              ["Snapshot", "Space", "Taken", actionsHead],
              snapshots.map((snapshot) => snapshotRow(volume, snapshot, visitor)),
            )
      }
    </section>`;
}
