/**
 * Pages about snapshots of running sandboxes: the list with its filters, and a single snapshot.
 */
import { describeStatus, TEMPLATE_STATUSES, durationText } from "../../domain/index.ts";
import type { LineageEntry, Page, SnapshotInfo, SortableSnapshot } from "../../domain/index.ts";
import { actionLink } from "../actions/action.ts";
import { RUN_ACTIONS, findRunObstacle } from "../actions/run.ts";
import { SNAPSHOT_ACTIONS } from "../actions/snapshots.ts";
import { sandboxPath } from "../models/sandboxes.ts";
import { commandLines } from "../models/command-lines.ts";
import { formatSize } from "../frame/format.ts";
import { commandBox, copyable, emptyState, facts } from "../frame/bits.ts";
import { protectedMark, statusMark, timeAgo, unusualType } from "../frame/bits.ts";
import { lineageTree } from "../fragments/lineage-tree.ts";
import { replicaTable } from "../fragments/replica-table.ts";
import { selectionBar } from "../fragments/selection-actions.ts";
import { table } from "../fragments/tables.ts";
import { editFacts } from "../fragments/template-head.ts";
import { templateUsers } from "../fragments/why.ts";
import type { Visitor } from "../frame/visitor.ts";
import { html, join, nothing, type Html } from "../frame/html.ts";
import {
  ROWS,
  listHolders,
  snapshotName,
  snapshotSentence,
  type SnapshotQuery,
} from "../models/snapshots.ts";
import { status } from "../frame/status.ts";
import { filterForm, paged, searchField } from "../fragments/lists.ts";
import { pagingByToken } from "../models/paging.ts";
import { options } from "./list.ts";
import type { Names } from "../models/names.ts";
import { failureNote, fitted, nameCell, notesCell, ownerNote } from "../fragments/cells.ts";
import {
  type SortColumns,
  type Sorting,
  byNumber,
  byStatus,
  byText,
  byTime,
  withSorting,
} from "../models/sorting.ts";
import { BUNDLE_ACTIONS } from "../actions/bundles.ts";
import { findTemplate } from "../models/lookups.ts";

/** `1`, or `1 of 2` with a number of copies. */
function copiesText(snapshot: SnapshotInfo): string {
  const [ready, { copies }] = [listHolders(snapshot).length, snapshot];
  return copies === undefined ? String(ready) : `${ready} of ${copies}`;
}

/** A deleted sandbox soon has no page. */
function originLink({ origin_sandbox_id: id }: SnapshotInfo, names: Names, visitor: Visitor): Html {
  const name = fitted(names.sandbox(id));
  const exists = visitor.services.sandboxes.listSummaries({ ids: [id] }).length > 0;
  return exists ? html`<a href="${sandboxPath(id)}">${name}</a>` : name;
}

function snapshotRow(snapshot: SnapshotInfo, names: Names, visitor: Visitor): Html {
  const { snapshot_id: id } = snapshot;
  return html`<tr id="snapshot-row-${id}">
    <td>${statusMark(status(describeStatus(snapshot)))}</td>
    ${nameCell({ href: `/ui/snapshots/${id}`, name: snapshotName(snapshot), id, selectionId: id })}
    <td>${originLink(snapshot, names, visitor)}</td>
    <td>${fitted(snapshot.origin_node_id)}</td>
    ${notesCell([failureNote(snapshot.status === "FAILED" ? snapshot.last_error : ""), ownerNote(snapshot)])}
    <td>${copiesText(snapshot)}</td>
    <td>${snapshot.runtime_ref_count}</td>
    <td>${formatSize(snapshot.rootfs_size_bytes_at_snapshot)}</td>
    <td>${timeAgo(snapshot.updated_at, visitor.now)}</td>
  </tr>`;
}

const filterFields = ({ filter }: SnapshotQuery): Html =>
  join([
    searchField("text", "Name or id", filter.text),
    searchField("sandbox_id", "Sandbox id or name", filter.sandbox_id),
    html`<label for="s-status" class="vh">Status</label
      ><select id="s-status" name="status">
        <option value="">Any status</option>
        ${options(TEMPLATE_STATUSES, filter.status ?? "")}
      </select>`,
    html`<label for="s-limit" class="vh">Rows on a page</label
      ><select id="s-limit" name="limit">
        ${join(
          ROWS.map(
            (rows) =>
              html`<option value="${rows}" ${filter.limit === rows ? html` selected` : nothing}>
                ${rows} rows
              </option>`,
          ),
        )}
      </select>`,
  ]);

const HEADS = [
  "Status",
  "Snapshot",
  "Of sandbox",
  "On node",
  "Notes",
  "Copies",
  "In use by",
  "On disk",
  "Changed",
];

export const listSnapshotColumns = (names: Names): SortColumns<SortableSnapshot> => ({
  Status: byStatus((snapshot) => status(snapshot.status)),
  Snapshot: byText((snapshot) => snapshot.display_name || snapshot.template_id),
  "Of sandbox": byText((snapshot) => names.sandbox(snapshot.origin_sandbox_id ?? "")),
  "On node": byText((snapshot) => snapshot.origin_node_id),
  "On disk": byNumber((snapshot) => snapshot.rootfs_size_bytes_at_snapshot),
  Changed: byTime((snapshot) => snapshot.updated_at),
});

interface SnapshotListModel {
  readonly page: Page<SnapshotInfo>;
  readonly query: SnapshotQuery;
  readonly sorting: Sorting;
  /** Address of the page with its query. */
  readonly path: string;
  readonly names: Names;
  readonly visitor: Visitor;
}

export function snapshotsPage({
  page,
  query,
  sorting,
  path,
  names,
  visitor,
}: SnapshotListModel): Html {
  const { isFiltered } = query;
  const action = "/ui/snapshots";
  const content =
    page.items.length > 0
      ? paged(
          pagingByToken(page, path),
          join([
            selectionBar("snapshots", visitor),
            table(
              "Snapshots",
              HEADS,
              page.items.map((snapshot) => snapshotRow(snapshot, names, visitor)),
              { sorting, hasLines: true },
            ),
          ]),
        )
      : isFiltered
        ? emptyState(
            "Nothing matches",
            "No snapshot has this id, name, sandbox and status.",
            html`<p><a href="${withSorting(action, sorting)}">Clear the filter</a></p>`,
          )
        : emptyState(
            "No snapshots yet",
            "A snapshot saves the memory and disk of a running sandbox.",
            commandBox(commandLines.createSnapshot("SANDBOX", ""), "Take one"),
          );
  return html`<div class="head">
      <div>
        <h1>Snapshots</h1>
        <p class="lead">Memory and disk of running sandboxes. Take one on a sandbox's page.</p>
      </div>
    </div>
    ${filterForm({ action, fields: filterFields(query), isFiltered, sorting })}
    <div id="snapshots">${content}</div>`;
}

function actions(snapshot: SnapshotInfo, visitor: Visitor): Html {
  const { rollBack, deliver, copies, remove } = SNAPSHOT_ACTIONS;
  const run = { text: "Run sandbox", query: { template: snapshot.snapshot_id } };
  const mayRun =
    snapshot.status === "READY" && findRunObstacle(snapshot.snapshot_id, visitor) === undefined;
  const template = findTemplate(visitor.services, snapshot.snapshot_id);
  return join([
    mayRun ? actionLink(RUN_ACTIONS.create, undefined, visitor, run) : nothing,
    ...[rollBack, deliver, copies].map((action) =>
      actionLink<SnapshotInfo>(action, snapshot, visitor),
    ),
    template ? actionLink(BUNDLE_ACTIONS.download, template, visitor) : nothing,
    actionLink(remove, snapshot, visitor),
  ]);
}

export const snapshotTitle = (snapshot: SnapshotInfo): string =>
  `${status(describeStatus(snapshot)).word}: ${snapshotName(snapshot)}`;

const snapshotHead = (snapshot: SnapshotInfo, names: Names, visitor: Visitor): Html =>
  html`<div class="head">
    <div>
      <p class="crumb"><a href="/ui/snapshots">Snapshots</a></p>
      <h1>
        ${snapshotName(snapshot)} ${statusMark(status(describeStatus(snapshot)))}
        ${protectedMark(snapshot)}
      </h1>
      <p class="lead">${snapshotSentence(snapshot, names)}</p>
    </div>
    <div class="acts">${actions(snapshot, visitor)}</div>
  </div>`;

/**
 * Replicas on the sandbox's node and on nodes that the snapshot was delivered to.
 */
function snapshotReplicas(snapshot: SnapshotInfo, visitor: Visitor): Html {
  const { snapshot_id, origin_node_id, replicas, status: state } = snapshot;
  const nodes = [origin_node_id, ...replicas.map((replica) => replica.node_id)].filter(
    (id) => id !== "",
  );
  return replicaTable(
    {
      template_id: snapshot_id,
      kind: "snapshot",
      status: state,
      replicas,
      desired_nodes: [...new Set(nodes)],
    },
    visitor,
  );
}

export interface SnapshotModel {
  readonly snapshot: SnapshotInfo;
  readonly lineage: readonly LineageEntry[];
  readonly names: Names;
  readonly visitor: Visitor;
}

export const snapshotPage = ({ snapshot, lineage, names, visitor }: SnapshotModel): Html => {
  const { now } = visitor;
  const id = snapshot.snapshot_id;
  const template = findTemplate(visitor.services, id);
  const parent = lineage.find((entry) => entry.id === snapshot.parent_id);
  const source = parent?.kind === "snapshot" ? "snapshots" : "templates";
  return html`${snapshotHead(snapshot, names, visitor)}
    <section>
      <h2>Replicas</h2>
      ${snapshotReplicas(snapshot, visitor)}
    </section>
    <section>
      <h2>Who uses it</h2>
      ${templateUsers(id, visitor)}
    </section>
    ${lineageTree(id, lineage, names, now)}
    <section class="split">
      <div class="card">
        <h2>Facts</h2>
        ${facts([
          ["Snapshot", copyable(id)],
          ...(template ? editFacts(template, visitor) : []),
          ["Project", snapshot.project],
          ["Of sandbox", snapshot.origin_sandbox_id && originLink(snapshot, names, visitor)],
          [
            "On node",
            snapshot.origin_node_id &&
              html`<a href="/ui/nodes/${snapshot.origin_node_id}">${snapshot.origin_node_id}</a>`,
          ],
          [
            "Made from",
            snapshot.parent_id === ""
              ? undefined
              : parent === undefined || parent.kind === "gone"
                ? `${snapshot.parent_id}, deleted`
                : html`<a href="/ui/${source}/${snapshot.parent_id}"
                    >${names.template(snapshot.parent_id)}</a
                  >`,
          ],
          [
            "On disk",
            `${formatSize(snapshot.rootfs_size_bytes_at_snapshot)}, besides the root filesystem that it was started from`,
          ],
          ["Copies", copiesText(snapshot)],
          ["Storage", snapshot.storage_backend],
          ["Outlives its sandbox", snapshot.retain ? "yes" : "no"],
          [
            "Deleted",
            snapshot.expire_after_s === undefined
              ? ""
              : `after ${durationText(snapshot.expire_after_s)} without a sandbox`,
          ],
          ["Instance type", unusualType(snapshot.instance_type)],
          ["Last error", snapshot.last_error],
          ["Taken", timeAgo(snapshot.created_at, now)],
          ["Changed", timeAgo(snapshot.updated_at, now)],
        ])}
      </div>
      <div class="card">
        <h2>From the command line</h2>
        ${commandBox(commandLines.runSandbox(id), "Run")}
        ${commandBox(commandLines.snapshot(id), "Show")}
        ${
          snapshot.origin_sandbox_id === ""
            ? nothing
            : commandBox(commandLines.rollback(snapshot.origin_sandbox_id, id), "Roll back")
        }
        ${commandBox(commandLines.deliverSnapshot(id), "Deliver")}
        ${commandBox(commandLines.deleteSnapshot(id), "Delete")}
      </div>
    </section>`;
};
