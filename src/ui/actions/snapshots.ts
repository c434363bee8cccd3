/** The actions on snapshots of sandboxes. Those that templates have too are in templates.ts. */
import {
  ALL_NODES,
  type SandboxInfo,
  type SnapshotInfo,
  type SnapshotOperation,
  assertDeliverableStatus,
  assertNodeCapability,
  assertRestorable,
  assertRunning,
  assertUnprotected,
  assertVolumesSaved,
  sharedNameText,
  stillInUse,
} from "../../domain/index.ts";
import { shortList, count, formatSize } from "../frame/format.ts";
import type { Visitor } from "../frame/visitor.ts";
import { copiesInput, splitLines } from "../models/inputs.ts";
import { createNames } from "../models/lookups.ts";
import { nodeChoices } from "../models/run-form.ts";
import { sandboxName } from "../models/sandboxes.ts";
import { findLineage, listHolders, snapshotName } from "../models/snapshots.ts";
import { sentence } from "../models/templates.ts";
import { type Action, type SubjectKind, findRefusal } from "./action.ts";
import { SANDBOX, findProcessObstacle } from "./sandboxes.ts";

const snapshotPath = (id: string): string => `/ui/snapshots/${id}`;

const SNAPSHOT: SubjectKind<SnapshotInfo> = {
  section: "snapshots",
  find: ({ services }, key) => services.snapshots.get(key),
  key: ({ snapshot_id }) => snapshot_id,
  name: snapshotName,
  page: ({ snapshot_id }) => snapshotPath(snapshot_id),
};

/** As the daemon's rules take a snapshot. */
const toRecord = (snapshot: SnapshotInfo) =>
  ({ ...snapshot, kind: "snapshot", template_id: snapshot.snapshot_id }) as const;

const sizeText = (snapshot: SnapshotInfo) => formatSize(snapshot.rootfs_size_bytes_at_snapshot);

/** Says why fewer nodes have a snapshot than were asked for. */
const skippedText = ({ skipped = [] }: Pick<SnapshotOperation, "skipped">): string =>
  skipped.map(({ reason }) => ` ${sentence(reason)}`).join("");

const COPIES = copiesInput("Nodes that hold it, with its own. Lost copies are replaced");

function warnOfName({ project }: SandboxInfo, { services }: Visitor, name: string): string[] {
  const isTaken =
    name !== "" &&
    services.snapshots
      .list({ name, project })
      .items.some((other) => other.display_name === name && other.project === project);
  return isTaken ? [`Warning: ${sharedNameText(name)}.`] : [];
}

const take: Action<SandboxInfo, SnapshotOperation> = {
  on: SANDBOX,
  path: "/sandboxes/:id/snapshot",
  route: "POST /v1/sandboxes/{id}/snapshots",
  label: "Snapshot",
  findObstacle: (box, visitor) =>
    findProcessObstacle(box, visitor, assertRunning, "snapshot") ??
    findRefusal(() => assertVolumesSaved(box, "snapshots")),
  describe: (box, visitor, values) => ({
    title: `Take a snapshot of ${sandboxName(box)}?`,
    effects: [
      `Sandbox ${sandboxName(box)} on ${box.node_id} is paused briefly while its memory is saved.`,
      "New sandboxes can be started from the snapshot, and this one can be rolled back to it.",
      "The snapshot stays when the sandbox is deleted.",
      ...warnOfName(box, visitor, values["display_name"]?.trim() ?? ""),
    ],
    verb: "Take snapshot",
    inputs: [
      {
        name: "display_name",
        label: "Name, if you like",
        hint: "It can be used instead of the id",
      },
      COPIES,
    ],
  }),
  done: (taken) => ({
    notice: `The snapshot was taken.${taken.warning ? ` ${sentence(taken.warning)}` : ""}${skippedText(taken)}`,
    path: snapshotPath(taken.snapshot_id),
  }),
};

function findRollbackObstacle(snapshot: SnapshotInfo, { services }: Visitor): string | undefined {
  const [box] = services.sandboxes.listSummaries({ ids: [snapshot.origin_sandbox_id] });
  if (box === undefined) return "its sandbox was deleted: run a new sandbox from the snapshot";
  const node = services.nodes.list().find(({ node_id }) => node_id === box.node_id);
  if (node?.healthy === false) return `its sandbox's node ${node.node_id} does not respond`;
  return findRefusal(() => {
    assertRestorable(toRecord(snapshot));
    assertNodeCapability(node, "rollback");
    assertRunning(box);
  });
}

const rollBack: Action<SnapshotInfo> = {
  on: SNAPSHOT,
  path: "/snapshots/:id/rollback",
  route: "POST /v1/sandboxes/{id}/rollback",
  label: "Roll back",
  findObstacle: findRollbackObstacle,
  describe(snapshot, { services }) {
    const name = createNames(services).sandbox(snapshot.origin_sandbox_id);
    return {
      title: `Roll ${name} back?`,
      effects: [
        `Sandbox ${name} is rolled back to ${snapshotName(snapshot)}, taken at ${snapshot.created_at}.`,
        "Everything since then is lost: memory, files, connections. This cannot be undone.",
        "If the rollback fails, the sandbox continues as it is.",
      ],
      tone: "danger",
    };
  },
  toRequest: (_fields, { origin_sandbox_id: id, snapshot_id }) => ({
    params: { id },
    body: { snapshot_id },
  }),
  done: () => "The sandbox was rolled back.",
};

const findStatusObstacle = (snapshot: SnapshotInfo): string | undefined =>
  findRefusal(() => assertDeliverableStatus(toRecord(snapshot)));

const listReceivers = (snapshot: SnapshotInfo, { services }: Visitor) =>
  nodeChoices(services.nodes.list()).filter(([id]) => !listHolders(snapshot).includes(id));

const deliver: Action<SnapshotInfo, SnapshotOperation> = {
  on: SNAPSHOT,
  path: "/snapshots/:id/deliver",
  route: "POST /v1/snapshots/{id}/nodes",
  label: "Deliver",
  findObstacle: (snapshot, visitor) =>
    findStatusObstacle(snapshot) ??
    (listReceivers(snapshot, visitor).length === 0
      ? "every node that could take it already has it"
      : undefined),
  describe: (snapshot, visitor) => ({
    title: `Deliver ${snapshotName(snapshot)} to other nodes?`,
    effects: [
      `Memory and disk (${sizeText(snapshot)}) are copied from ${shortList(listHolders(snapshot))} as chunks.`,
      "Sandboxes can then be started from it there. Running sandboxes are not affected.",
      "Incompatible nodes are refused with a reason before anything is copied.",
    ],
    inputs: [
      {
        name: "nodes",
        label: "To",
        hint: "The page waits until they have it",
        kind: "choices",
        required: true,
        options: [[ALL_NODES, "All compatible nodes"], ...listReceivers(snapshot, visitor)],
        format: {
          read: (text) => (splitLines(text).includes(ALL_NODES) ? ALL_NODES : splitLines(text)),
          expected: "",
        },
      },
    ],
  }),
  done: (delivery) => `The snapshot was delivered.${skippedText(delivery)}`,
};

const copies: Action<SnapshotInfo, Pick<SnapshotOperation, "skipped">> = {
  on: SNAPSHOT,
  path: "/snapshots/:id/copies",
  route: "PUT /v1/snapshots/{id}/copies",
  label: "Copies",
  findObstacle: findStatusObstacle,
  describe: (snapshot) => ({
    title: `Copies of ${snapshotName(snapshot)}`,
    effects: ["A lower number removes no copy: nodes keep the snapshot until it is deleted."],
    verb: "Save",
    inputs: [{ ...COPIES, required: true }],
    initial: { copies: String(snapshot.copies ?? 2) },
  }),
  done: (result) => `The number of copies was saved.${skippedText(result)}`,
};

function findDeletionObstacle(snapshot: SnapshotInfo, { services }: Visitor): string | undefined {
  const { runtime_ref_count: users, runtime_ref_sandboxes: ids, status } = snapshot;
  const record = toRecord(snapshot);
  return findRefusal(() => {
    assertUnprotected(record);
    if (users > 0 && status !== "FAILED")
      throw stillInUse(
        record,
        users,
        ids.map((id) => createNames(services).sandbox(id.replace(/@.*/, ""))),
      );
  });
}

const remove: Action<SnapshotInfo> = {
  on: SNAPSHOT,
  path: "/snapshots/:id/delete",
  route: "DELETE /v1/snapshots/{id}",
  label: "Delete",
  tone: "danger",
  selection: {
    effect: "Their saved memory and disks are lost. Those that are protected or in use stay.",
  },
  findObstacle: findDeletionObstacle,
  describe(snapshot, { services }) {
    const { snapshot_id: id, replicas } = snapshot;
    const children = findLineage(services, id).filter(({ parent_id }) => parent_id === id);
    return {
      title: `Delete snapshot ${snapshotName(snapshot)}?`,
      effects: [
        `Snapshot ${snapshotName(snapshot)} (${sizeText(snapshot)}) is deleted. This cannot be undone.`,
        replicas.length === 0
          ? "No node has it."
          : `It is removed on ${shortList(replicas.map(({ node_id }) => node_id))}.`,
        ...(children.length === 0
          ? []
          : [`${count(children.length, "snapshot")} made after it stay usable.`]),
      ],
      verb: "Delete snapshot",
    };
  },
  done: () => ({ notice: "The snapshot was deleted.", path: "/ui/snapshots" }),
};

export const SNAPSHOT_ACTIONS = { take, rollBack, deliver, copies, remove };
