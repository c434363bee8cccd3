/** Finds out what a move takes along, and under which record. */
import {
  AppError,
  MAX_SANDBOX_VOLUMES,
  assertVolumeMovable,
  listNeededKeys,
  ownerRecordId,
  qualifiedName,
  volumeKey,
  type DriverSnapshot,
  type MoveTicket,
  type SandboxInfo,
} from "../../../../domain/index.ts";
import type { StoredVolume } from "../../volumes/volume-store.ts";
import { volumeUsers } from "../../volumes/volume-use.ts";
import type { MovesDeps } from "./deps.ts";
import type { MoveSubject } from "./move-rpc.ts";

type Deps = Pick<MovesDeps, "sandboxes" | "volumes">;

export const sandboxRecordId = ({ sandbox_id, created_at }: SandboxInfo): string =>
  ownerRecordId("sandbox", sandbox_id, created_at);

export const volumeRecordId = (
  volume: Pick<StoredVolume, "name" | "project" | "created_at">,
): string => ownerRecordId("volume", volumeKey(volume), volume.created_at);

export interface Identity extends Pick<MoveTicket, "record_id" | "epoch"> {
  /** Names the subject in messages. */
  readonly label: string;
}

export const identifySandbox = (info: SandboxInfo): Identity => ({
  record_id: sandboxRecordId(info),
  epoch: info.move_count ?? 0,
  label: `sandbox ${info.sandbox_id}`,
});

/** A sandbox's volumes move under the sandbox's record. */
export function identify({ sandbox, volumes: [volume] }: MoveSubject): Identity {
  if (sandbox !== undefined) return identifySandbox(sandbox.info);
  if (volume === undefined) throw new AppError("wire_invalid", "a move has no subject");
  const label = `volume ${volumeKey(volume)}`;
  return { record_id: volumeRecordId(volume), epoch: volume.move_count ?? 0, label };
}

/**
 * A sandbox takes along its disks. A stopped sandbox has none, and takes along the volumes of its
 * next start that are here and that no other sandbox uses. That start fetches the other volumes.
 * @throws AppError volume_in_use, and as `SandboxHandOver.read`
 */
export function readSandboxSubject({ sandboxes, volumes }: Deps, idOrName: string): MoveSubject {
  const sandbox = sandboxes.handOver.read(idOrName);
  const { sandbox_id: id, project, status, volumes: disks = [] } = sandbox.info;
  const keys =
    status === "STOPPED"
      ? listNeededKeys(sandbox.info)
      : disks.map(({ name }) => qualifiedName(project, name));
  const others = keys
    .flatMap((key) => sandboxes.listByVolume(key))
    .filter((sandbox) => sandbox.sandbox_id !== id);
  const served = new Set(
    others.filter((other) => other.status !== "STOPPED").flatMap(listNeededKeys),
  );
  const taken = keys.flatMap((key) => {
    const [user] = volumeUsers(others, key);
    if (status === "STOPPED" && (user !== undefined || served.has(key))) return [];
    if (user === undefined) return volumes.get(key) ?? [];
    const what = `cannot move sandbox ${id}: sandbox ${user.sandbox_id} has its volume ${key}, too`;
    throw new AppError("volume_in_use", what, { meta: { sandbox_id: user.sandbox_id } });
  });
  // Volumes that a client serves come last, and may exceed the limit. They follow the sandbox.
  return { sandbox, volumes: taken.slice(0, MAX_SANDBOX_VOLUMES) };
}

/** @throws AppError volume_not_found, volume_in_use */
export function readVolumeSubject({ sandboxes, volumes }: Deps, key: string): MoveSubject {
  const volume = volumes.get(key);
  if (volume === undefined) throw new AppError("volume_not_found", `volume ${key} not found`);
  assertVolumeMovable(key, volumeUsers(sandboxes.listByVolume(key), key));
  return { volumes: [volume] };
}

/** Describes the subject as the target has it after the move. */
export function afterMove({ sandbox, volumes }: MoveSubject, move: MoveTicket): MoveSubject {
  const changes = { node_id: move.to, move_count: move.epoch + 1, moved_from: move.from };
  return {
    sandbox: sandbox && { ...sandbox, info: { ...sandbox.info, ...changes } },
    volumes: volumes.map((volume) => ({ ...volume, move_count: (volume.move_count ?? 0) + 1 })),
  };
}

/** Lists this node's snapshots that the subject's sandbox may have begun with. */
export function listOwnReplicas(
  { replicas }: Pick<MovesDeps, "replicas">,
  { sandbox }: MoveSubject,
): DriverSnapshot[] {
  const { template_id = "", snapshot_id = "" } = sandbox?.info ?? {};
  return [snapshot_id, template_id].flatMap((id) => replicas.snapshot(id) ?? []);
}
