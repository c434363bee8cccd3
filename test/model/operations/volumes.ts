/** Operations on volumes and their snapshots. All projects use the same few names. */
import type { VolumeInfo } from "../../../src/domain/index.ts";
import { isRequestError, type Api } from "../client.ts";
import {
  EMPTY,
  findVolumeUser,
  listNeeding,
  listUsing,
  NODES,
  OPERATOR,
  OWNERS,
  qualify,
  remove,
  SHARED_VOLUME,
  type Model,
  type Volume,
} from "../model.ts";
import { isSdkRoute, onVolume, sdkRoutes, type Action, type Operation } from "../operation.ts";
import { estimateVolume, MIB, needs, SMALL_FILES_MIB } from "../space.ts";

const MAX_VOLUMES = 4;
const NAMES = ["data", "cache"] as const;
const SNAPSHOT_NAMES = ["monday", "tuesday"] as const;
const BYTES = 32 * 2 ** 20;
const DEFAULT_BYTES = 10 * 2 ** 30;
const CREATE = "POST /v1/volumes";

const hasRoom = ({ volumes }: Model): boolean => Object.keys(volumes).length < MAX_VOLUMES;
const isFree = ({ key }: Volume, model: Model): boolean => !findVolumeUser(model, key);
const hasSnapshots = ({ snapshots }: Volume): boolean => Object.keys(snapshots).length > 0;
const refuseInUse = (volume: Volume, model: Model) => !isFree(volume, model) && "volume_in_use";
const refuseNeeded = ({ key }: Volume, model: Model) =>
  listNeeding(model, key).length > 0 && "volume_in_use";
const refuseWithout = ({ snapshots }: Volume, name: string) =>
  snapshots[name] === undefined && "snapshot_not_found";

function addVolume(
  model: Model,
  volume: Pick<Volume, "project" | "name" | "node" | "bytes" | "content" | "largeFiles">,
): void {
  const key = qualify(volume.project, volume.name);
  model.volumes[key] = { ...volume, key, id: key, copies: 1, snapshots: {} };
}

const readVolume = (api: Api, key: string): Promise<VolumeInfo | undefined> =>
  api.get<VolumeInfo>("/v1/volumes/{name}", key).catch((error: unknown) => {
    if (isRequestError(error, "volume_not_found")) return undefined;
    throw error;
  });

/** A full node leaves a new volume to another node, and a refused start may have fetched one. */
export async function followVolume(api: Api, model: Model, key = ""): Promise<void> {
  const volume = model.volumes[key];
  if (volume !== undefined) volume.node = (await readVolume(api, key))?.node_id ?? volume.node;
}

const createVolume: Operation = {
  name: "create volume",
  weight: 15,
  routes: [CREATE, ...sdkRoutes("POST", "/volumes")],
  isRepeatable: true,
  plan({ model, dice, route, node }): Action | undefined {
    const isShared = !(SHARED_VOLUME in model.volumes) && dice.below(2) === 0;
    if (!hasRoom(model) && !isShared) return undefined;
    const [project, name] = isShared
      ? [OPERATOR, SHARED_VOLUME]
      : [dice.pick(OWNERS), dice.pick(NAMES)];
    const key = qualify(project, name);
    const size_bytes = isSdkRoute(route) ? undefined : BYTES;
    const bytes = size_bytes ?? DEFAULT_BYTES;
    return {
      caller: project,
      subject: key,
      need: {
        nodes: [node],
        mib: (size_bytes ?? 0) / MIB + SMALL_FILES_MIB,
        isOptional: true,
        project,
        isNew: true,
      },
      async follow(api, now) {
        await followVolume(api, now, key);
        // Under a quota, a volume without a size gets a part of what is free.
        const volume = key in model.volumes ? undefined : now.volumes[key];
        if (volume?.bytes === DEFAULT_BYTES && project !== OPERATOR)
          volume.bytes = Math.min(bytes, (await readVolume(api, key))?.size_bytes ?? bytes);
      },
      send: (api) => api.send(route, { body: { name, size_bytes } }),
      refusals: ({ volumes }) => [key in volumes && "volume_already_exists"],
      apply: (now) => addVolume(now, { project, name, node, bytes, content: [EMPTY] }),
    };
  },
};

const cloneVolume = onVolume({
  name: "create a volume from a snapshot of",
  weight: 6,
  routes: [CREATE],
  caller: "owner",
  isRepeatable: true,
  accepts: (volume, { model }) => hasSnapshots(volume) && hasRoom(model),
  plan(volume, { dice }) {
    const { project, name: parent, snapshots } = volume;
    const snapshot = dice.pick(Object.keys(snapshots))!;
    const name = NAMES.find((other) => other !== parent)!;
    return {
      body: { name, from: `${parent}:${snapshot}` },
      changes: [qualify(project, name)],
      need: needs.volume(volume, {
        mib: estimateVolume(volume) + snapshots[snapshot]!.bytes / MIB,
        isOptional: true,
        project,
        isNew: true,
      }),
      refusals: (volume, { volumes }) => [
        refuseWithout(volume, snapshot),
        qualify(project, name) in volumes && "volume_already_exists",
      ],
      apply: (volume, model) =>
        addVolume(model, { project, name, node: volume.node, ...volume.snapshots[snapshot]! }),
    };
  },
});

export const deleteVolume = onVolume({
  name: "delete volume",
  weight: 6,
  routes: ["DELETE /v1/volumes/{name}", ...sdkRoutes("DELETE", "/volumes/{name}")],
  isRepeatable: true,
  plan: () => ({
    refusals: (volume, model) => [refuseNeeded(volume, model)],
    apply: ({ key }, model) => remove(model.volumes, key),
  }),
});

const forceDeletion = onVolume({
  name: "delete volume by force",
  weight: 2,
  routes: ["DELETE /v1/volumes/{name}"],
  plan: () => ({
    query: { force: "true" },
    refusals: (volume, model) => [
      (volume.key === SHARED_VOLUME ? refuseNeeded : refuseInUse)(volume, model),
    ],
    apply: ({ key }, model) => remove(model.volumes, key),
  }),
});

const pruneVolume = onVolume({
  name: "delete unused volume",
  weight: 3,
  routes: ["DELETE /v1/volumes/{name}"],
  plan: () => ({
    query: { if_unused: "true" },
    refusals: (volume, model) => [refuseNeeded(volume, model)],
    apply: ({ key }, model) => remove(model.volumes, key),
  }),
});

const growVolume = onVolume({
  name: "grow volume",
  weight: 4,
  routes: ["POST /v1/volumes/{name}/resize"],
  isRepeatable: true,
  plan: ({ bytes, node, project }) => ({
    need: { nodes: [node], mib: BYTES / MIB, isOptional: true, project },
    body: { size_bytes: bytes + BYTES },
    apply: (volume) => (volume.bytes = bytes + BYTES),
  }),
});

const moveVolume = onVolume({
  name: "move volume",
  weight: 6,
  routes: ["POST /v1/volumes/{name}/move"],
  caller: "operator",
  isRepeatable: true,
  prefers: isFree,
  plan(moved, { dice }) {
    const node = dice.pick(NODES.filter((other) => other !== moved.node))!;
    return {
      need: needs.volume(moved, { nodes: [moved.node, node], isOptional: true }),
      body: { node },
      refusals: (volume, model) => [refuseInUse(volume, model)],
      apply: (volume) => (volume.node = node),
    };
  },
});

const defineCopies = (name: string, weight: number, copies: number) =>
  onVolume({
    name,
    weight,
    routes: ["PUT /v1/volumes/{name}/copies"],
    isRepeatable: true,
    plan: (copied) => ({
      body: { copies },
      need: copies > 1 ? needs.volume({ ...copied, copies }) : undefined,
      apply: (volume) => (volume.copies = copies),
    }),
  });
export const copyVolume = defineCopies("keep volume copies", 6, 2);

const snapshotVolume = onVolume({
  name: "snapshot volume",
  weight: 10,
  routes: ["POST /v1/volumes/{name}/snapshots"],
  isRepeatable: true,
  plan(volume, { dice }) {
    const name = dice.pick(SNAPSHOT_NAMES);
    return {
      need: needs.volume(volume, { project: volume.project, isNew: true }),
      body: { name },
      refusals: ({ snapshots }) => [name in snapshots && "volume_already_exists"],
      apply: ({ snapshots, content, bytes, largeFiles }) =>
        (snapshots[name] = { content, bytes, largeFiles }),
    };
  },
});

const deleteVolumeSnapshot = onVolume({
  name: "delete volume snapshot",
  weight: 4,
  routes: ["DELETE /v1/volumes/{name}/snapshots/{snapshot}"],
  isRepeatable: true,
  prefers: hasSnapshots,
  plan({ id, snapshots }, { dice }) {
    const name = dice.pick(Object.keys(snapshots)) ?? SNAPSHOT_NAMES[0];
    return {
      detail: name,
      params: [id, name],
      refusals: (volume) => [refuseWithout(volume, name)],
      apply: (volume) => remove(volume.snapshots, name),
    };
  },
});

const rollBackVolume = onVolume({
  name: "roll back volume",
  weight: 6,
  routes: ["POST /v1/volumes/{name}/rollback"],
  isRepeatable: true,
  prefers: (volume, model) => hasSnapshots(volume) && isFree(volume, model),
  plan(before, { dice }) {
    const snapshot = dice.pick(Object.keys(before.snapshots)) ?? SNAPSHOT_NAMES[0];
    return {
      need: needs.volume(before),
      body: { snapshot },
      refusals: (volume, model) => [
        refuseWithout(volume, snapshot),
        listUsing(model, volume.key).length > 0 && "volume_in_use",
      ],
      apply(volume) {
        const { content, largeFiles = volume.largeFiles && [] } = volume.snapshots[snapshot]!;
        Object.assign(volume, { content, largeFiles });
      },
    };
  },
});

export const VOLUME_OPERATIONS = [
  ...[createVolume, cloneVolume, deleteVolume, growVolume, moveVolume, copyVolume],
  ...[snapshotVolume, deleteVolumeSnapshot, rollBackVolume, pruneVolume, forceDeletion],
  defineCopies("drop volume copies", 1, 1),
];
