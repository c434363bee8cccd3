/** The page of one volume, with its snapshots. */
import type { VolumeInfo, VolumeSnapshot } from "../../domain/index.ts";
import { confirmLink, emptyState, facts, pageHead, statusMark, timeAgo } from "../frame/bits.ts";
import { checkpointText } from "../fragments/copies.ts";
import { actionsHead, table } from "../fragments/tables.ts";
import { formatSize } from "../frame/format.ts";
import { html, nothing, type Html } from "../frame/html.ts";
import {
  recoverLink,
  volumeKey,
  volumePath,
  volumeSize,
  volumeStatus,
  volumeUsers,
} from "./volumes.ts";
import { PAGE_ROWS } from "../models/paging.ts";
import type { Names } from "../models/names.ts";

export const volumeSnapshotPath = (volume: VolumeInfo, name: string, action: string): string =>
  `/ui/volume-snapshots/${encodeURIComponent(`${volumeKey(volume)}:${name}`)}/${action}`;

function snapshotRow(volume: VolumeInfo, snapshot: VolumeSnapshot, now: number): Html {
  const path = (action: string): string => volumeSnapshotPath(volume, snapshot.name, action);
  const actions = html`<a class="btn small" href="${path("copy")}">New volume</a>
    ${confirmLink(path("rollback"), "Roll back", "small")}
    ${confirmLink(path("delete"), "Delete", "danger small")}`;
  return html`<tr>
    <th scope="row"><span class="name">${snapshot.name}</span></th>
    <td class="num">${formatSize(snapshot.used_bytes)}</td>
    <td class="num">${timeAgo(snapshot.created_at, now)}</td>
    <td class="act">${volume.unreachable === true ? nothing : actions}</td>
  </tr>`;
}

/** @param hasOthers whether the cluster has a node to which the volume could move */
export function volumePage(
  volume: VolumeInfo,
  names: Names,
  now: number,
  hasOthers: boolean,
): Html {
  const { name, node_id, project, snapshots = [], unreachable } = volume;
  const remove = confirmLink(volumePath(volume, "/delete"), "Delete", "danger");
  const actions = html`<a class="btn primary" href="${volumePath(volume, "/snapshot")}"
      >Take snapshot</a
    >
    <a class="btn" href="${volumePath(volume, "/resize")}">Resize</a>
    <a class="btn" href="${volumePath(volume, "/copies")}">Copies</a>
    ${hasOthers ? confirmLink(volumePath(volume, "/move"), "Move") : nothing} ${remove}`;
  return html`${pageHead({
      title: name,
      lead: statusMark(volumeStatus(volume)),
      crumb: { href: "/ui/volumes", text: "Volumes" },
      actions: unreachable === true ? html`${recoverLink(volume)} ${remove}` : actions,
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
              snapshots.map((snapshot) => snapshotRow(volume, snapshot, now)),
            )
      }
    </section>`;
}
