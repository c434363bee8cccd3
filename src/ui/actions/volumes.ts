/** The actions on volumes and on their snapshots. */
import {
  exactSize,
  ANY_NODE,
  type NodeFact,
  type VolumeInfo,
  type VolumeSnapshot,
  assertVolumeMovable,
  assertVolumeUnneeded,
  chooseSnapshotName,
  findMoveObstacle,
  findVolumeSnapshot,
  noTargetError,
  parseReference,
  unrecoverableError,
  volumeKey,
} from "../../domain/index.ts";
import { formatSize } from "../frame/format.ts";
import type { Visitor } from "../frame/visitor.ts";
import { FORMATS, type Input, copiesInput } from "../models/inputs.ts";
import { nodeChoices } from "../models/run-form.ts";
import { type Volume, listHolders, volumePath, volumeReference } from "../models/volumes.ts";
import { type Action, type SubjectKind, findRefusal, noSubject } from "./action.ts";
import { targetInput } from "./sandboxes.ts";

export const VOLUME: SubjectKind<Volume> = {
  section: "volumes",
  find: async ({ services }, reference) => ({
    ...(await services.volumes.get(reference)),
    hasDuplicate: parseReference(reference).nodeId !== undefined,
  }),
  key: volumeReference,
  name: volumeReference,
  page: volumePath,
};

interface Snapshot {
  readonly volume: Volume;
  readonly snapshot: VolumeSnapshot;
}

const snapshotKey = ({ volume, snapshot }: Snapshot): string =>
  `${volumeReference(volume)}:${snapshot.name}`;

const SNAPSHOT: SubjectKind<Snapshot> = {
  section: "volumes",
  async find(visitor, key) {
    const [reference = "", name = ""] = key.split(":");
    const volume = await VOLUME.find(visitor, reference, {});
    return { volume, snapshot: findVolumeSnapshot(volume, name) };
  },
  key: snapshotKey,
  name: snapshotKey,
  page: ({ volume }) => volumePath(volume),
};

/** Only a volume's own node changes it. */
const findSilence = ({ unreachable, node_id }: VolumeInfo): string | undefined =>
  unreachable === true ? `the volume's node ${node_id} does not respond` : undefined;

const NAME: Input = {
  name: "name",
  label: "Name",
  hint: "Letters, digits, dots, dashes and underscores",
  required: true,
};
const COPIES = copiesInput("Nodes that hold it. With 2 or more it outlives its own");
const sizeInput = (hint: string): Input => ({
  name: "size_bytes",
  label: "Size",
  hint: `${hint}. A bare number is GiB`,
  format: FORMATS.volumeSize,
});

const create: Action<undefined> = {
  on: noSubject("volumes"),
  path: "/new-volume",
  route: "POST /v1/volumes",
  label: "New volume",
  tone: "primary",
  isLong: true,
  describe: (_none, { services }) => ({
    title: "New volume",
    effects: ["It is an empty disk on one node, and takes space only as it is filled."],
    verb: "Create volume",
    inputs: [
      NAME,
      sizeInput("Default: 10Gi, or less under a small quota"),
      {
        name: "node",
        label: "Node",
        hint: "The node that keeps it",
        kind: "select",
        options: [
          ["", "This node if it can"],
          [ANY_NODE, "The node with the most free space"],
          ...nodeChoices(services.nodes.list()),
        ],
      },
      COPIES,
    ],
  }),
  done: () => "The volume was created.",
};

const takeSnapshot: Action<Volume, VolumeSnapshot> = {
  on: VOLUME,
  path: "/volumes/:id/snapshot",
  route: "POST /v1/volumes/{name}/snapshots",
  label: "Take snapshot",
  tone: "primary",
  findObstacle: (volume) => findSilence(volume) ?? findRefusal(() => chooseSnapshotName(volume)),
  describe: (volume) => ({
    title: `Take a snapshot of ${volumeKey(volume)}`,
    effects: [
      `It takes ${formatSize(volume.used_bytes)} on ${volume.node_id}. Sandboxes run on meanwhile.`,
    ],
    inputs: [
      {
        name: "name",
        label: "Name",
        hint: "Lower-case letters, digits and dashes. Default: snapshot-N",
      },
    ],
  }),
  done: ({ name }) => `The snapshot ${name} was taken.`,
};

const resize: Action<Volume> = {
  on: VOLUME,
  path: "/volumes/:id/resize",
  route: "POST /v1/volumes/{name}/resize",
  label: "Resize",
  findObstacle: findSilence,
  describe: (volume) => ({
    title: `Resize volume ${volumeKey(volume)}`,
    effects: ["A sandbox that has the volume gets the new space at once. A volume cannot shrink."],
    inputs: [{ ...sizeInput(`At least ${formatSize(volume.size_bytes)}`), required: true }],
    initial: { size_bytes: exactSize(volume.size_bytes) },
  }),
  done: () => "The volume was resized.",
};

const copies: Action<Volume> = {
  on: VOLUME,
  path: "/volumes/:id/copies",
  route: "PUT /v1/volumes/{name}/copies",
  label: "Copies",
  findObstacle: findSilence,
  describe: (volume) => ({
    title: `Copies of volume ${volumeKey(volume)}`,
    effects: [
      "The page waits until another node has the volume as it is now.",
      "The number 1 deletes its copies on other nodes.",
    ],
    verb: "Save",
    inputs: [{ ...COPIES, required: true }],
    initial: { copies: String(volume.copies ?? 2) },
  }),
  done: () => "The number of copies was saved.",
};

function judgeTargets(volume: Volume, { services }: Visitor) {
  const judge = (node: NodeFact) =>
    findMoveObstacle(node, { hasVolumes: true, labels: {}, scope: [] });
  const others = services.nodes.list().filter(({ node_id }) => node_id !== volume.node_id);
  const fitting = others.filter((node) => judge(node) === undefined);
  if (fitting.length > 0) return { fitting };
  const obstacles = others.flatMap((node) => judge(node) ?? []);
  return { fitting, obstacle: noTargetError(`volume ${volumeKey(volume)}`, obstacles).message };
}

const move: Action<Volume> = {
  on: VOLUME,
  path: "/volumes/:id/move",
  route: "POST /v1/volumes/{name}/move",
  label: "Move",
  findObstacle: (volume, visitor) =>
    findSilence(volume) ??
    findRefusal(() => assertVolumeMovable(volumeKey(volume), listHolders(volume))) ??
    judgeTargets(volume, visitor).obstacle,
  describe: (volume, visitor) => ({
    title: `Move volume ${volumeKey(volume)} to another node?`,
    effects: [
      `${formatSize(volume.used_bytes)} leave ${volume.node_id}. After a failure the volume stays there.`,
    ],
    inputs: [targetInput(judgeTargets(volume, visitor).fitting)],
  }),
  done: () => ({ notice: "The volume was moved.", path: "/ui/volumes" }),
};

const recover: Action<Volume> = {
  on: VOLUME,
  path: "/volumes/:id/recover",
  route: "POST /v1/volumes/{name}/recover",
  isForOperators: true,
  label: "Recover",
  findObstacle: ({ unreachable = false, checkpoint, node_id, ...volume }) =>
    unreachable && checkpoint !== undefined
      ? undefined
      : unrecoverableError(volumeKey(volume), node_id, !unreachable).message,
  describe: (volume) => ({
    title: `Recover volume ${volumeKey(volume)} from its last copy?`,
    effects: [
      `Make sure that ${volume.node_id} is off: a sandbox may still be running there.`,
      "Changes since the copy are missing. If the node returns, it keeps what it has under another name.",
    ],
    tone: "danger",
  }),
  toRequest: () => ({ body: { accept_data_loss: true } }),
  done: () => ({ notice: "The volume was recovered.", path: "/ui/volumes" }),
};

const remove: Action<Volume> = {
  on: VOLUME,
  path: "/volumes/:id/delete",
  route: "DELETE /v1/volumes/{name}",
  label: "Delete",
  tone: "danger",
  selection: {
    effect:
      "Everything in them is lost, with their snapshots, also on a node that does not respond. Those in use stay.",
  },
  findObstacle: (volume) => findRefusal(() => assertVolumeUnneeded(volume, "delete")),
  describe: ({ unreachable, node_id, used_bytes, snapshots = [], ...volume }) => ({
    title: `Delete volume ${volumeKey(volume)}?`,
    effects: [
      unreachable === true
        ? `Everything in it is lost, even if its node ${node_id} returns.`
        : `Everything in it is lost: ${formatSize(used_bytes)} on ${node_id}.`,
      ...(snapshots.length === 0
        ? []
        : [`Its snapshots are deleted too: ${snapshots.map(({ name }) => name).join(", ")}.`]),
    ],
    verb: "Delete volume",
  }),
  done: () => ({ notice: "The volume was deleted.", path: "/ui/volumes" }),
};

const copySnapshot: Action<Snapshot, VolumeInfo> = {
  on: SNAPSHOT,
  path: "/volume-snapshots/:id/copy",
  route: "POST /v1/volumes",
  label: "New volume",
  findObstacle: ({ volume }) => findSilence(volume),
  describe: ({ volume, snapshot }) => ({
    title: `New volume from ${snapshotKey({ volume, snapshot })}`,
    effects: [`It begins with the snapshot's files, on ${volume.node_id}.`],
    verb: "Create volume",
    inputs: [NAME, sizeInput(`Default and minimum: ${formatSize(snapshot.size_bytes)}`)],
  }),
  toRequest: (fields, { volume, snapshot }) => ({
    body: {
      ...fields,
      from: `${volumeKey(volume)}:${snapshot.name}`,
      ...(volume.hasDuplicate === true && { node: volume.node_id }),
    },
  }),
  done: (made) => ({ notice: "The volume was created.", path: volumePath(made) }),
};

const rollBack: Action<Snapshot> = {
  on: SNAPSHOT,
  path: "/volume-snapshots/:id/rollback",
  route: "POST /v1/volumes/{name}/rollback",
  label: "Roll back",
  findObstacle: ({ volume }) =>
    findSilence(volume) ?? findRefusal(() => assertVolumeUnneeded(volume, "rollback")),
  describe: ({ volume, snapshot }) => ({
    title: `Roll volume ${volumeKey(volume)} back to ${snapshot.name}?`,
    effects: ["Changes since that snapshot are lost. The size and all snapshots stay."],
    tone: "danger",
  }),
  toRequest: (_fields, { volume, snapshot }) => ({
    params: { name: volumeReference(volume) },
    body: { snapshot: snapshot.name },
  }),
  done: () => "The volume was rolled back.",
};

const removeSnapshot: Action<Snapshot> = {
  on: SNAPSHOT,
  path: "/volume-snapshots/:id/delete",
  route: "DELETE /v1/volumes/{name}/snapshots/{snapshot}",
  label: "Delete",
  tone: "danger",
  findObstacle: ({ volume }) => findSilence(volume),
  describe: ({ volume, snapshot }) => ({
    title: `Delete snapshot ${snapshot.name} of volume ${volumeKey(volume)}?`,
    effects: [`${formatSize(snapshot.used_bytes)} become free. The volume stays as it is.`],
    verb: "Delete snapshot",
  }),
  toRequest: (_fields, { volume, snapshot }) => ({
    params: { name: volumeReference(volume), snapshot: snapshot.name },
  }),
  done: () => "The snapshot was deleted.",
};

export const VOLUME_ACTIONS = { create, takeSnapshot, resize, copies, move, recover, remove };
export const VOLUME_SNAPSHOT_ACTIONS = { copySnapshot, rollBack, removeSnapshot };
