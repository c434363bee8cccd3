/** Finds the users of volumes, which follow from the sandboxes that exist. */
import assert from "node:assert/strict";
import {
  AppError,
  assertVolumeDetached,
  assertVolumeFree,
  qualifiedName,
  standsForHostFolder,
  type DriverVolume,
  type SandboxInfo,
  type VolumeMount,
  type VolumeUser,
} from "../../../domain/index.ts";
import type { Volumes } from "./volume-store.ts";

/** A sandbox that has ended by itself keeps its disk, but not its volumes. */
const HAVING: readonly string[] = ["STARTING", "RUNNING", "PAUSED"];

/** @param key the volume's qualified name */
export const volumeUsers = (sandboxes: Iterable<SandboxInfo>, key: string): VolumeUser[] =>
  [...sandboxes].flatMap(({ sandbox_id, status, project, volumes = [] }) => {
    const mount = HAVING.includes(status)
      ? volumes.find((volume) => qualifiedName(project, volume.name) === key)
      : undefined;
    return mount === undefined ? [] : [{ sandbox_id, read_only: mount.read_only === true }];
  });

/** @throws AppError volume_in_use, with the advice */
export function assertUnused(sandboxes: Iterable<SandboxInfo>, key: string, advice: string): void {
  assertVolumeDetached(key, volumeUsers(sandboxes, key), advice);
}

/**
 * Nothing may happen between this and the moment when the new sandbox is among the others.
 * @throws AppError volume_not_found, volume_in_use, volume_busy, move_in_progress, invalid_request
 */
export function takeVolumes(
  wanted: readonly VolumeMount[],
  volumes: Pick<Volumes, "get" | "imagePath" | "assertNotHeld">,
  sandboxes: Iterable<SandboxInfo>,
  project?: string,
): DriverVolume[] {
  const others = [...sandboxes];
  return wanted.map((mount) => {
    const { name, path, read_only = false } = mount;
    const key = qualifiedName(project, name);
    const volume = volumes.get(key);
    if (volume === undefined) throw new AppError("volume_not_found", `volume ${name} not found`);
    if (standsForHostFolder(volume)) {
      const what = `the volume ${name} stands for a host folder, which only docker-api mounts`;
      throw new AppError("invalid_request", `${what}: name the folder instead of the volume`);
    }
    volumes.assertNotHeld(key);
    assertVolumeFree(mount, volumeUsers(others, key));
    return { name, path: volumes.imagePath(key), mountPath: path, readOnly: read_only };
  });
}

/**
 * Tells the nodes of a sandbox's volumes about the sandbox, which this node must list already.
 * @throws AppError volume_not_found, volume_busy, peer_unreachable
 */
export type AnnounceUse = (info: SandboxInfo) => Promise<void>;

/**
 * Call this when the sandbox is among the others, before its guest gets the volumes.
 * @throws AppError fenced, no_quorum, volume_damaged, and as `AnnounceUse`
 */
export async function beforeMounting(
  info: SandboxInfo,
  volumes: Pick<Volumes, "get" | "copies" | "assertIntact">,
  announceUse: AnnounceUse | undefined,
): Promise<void> {
  const { project, durable, volumes: mounts = [] } = info;
  if (info.mounts !== undefined) {
    assert(announceUse !== undefined, "the use of shared volumes must be announced");
    await announceUse(info);
  }
  for (const { name, read_only } of mounts) {
    const key = qualifiedName(project, name);
    const volume = volumes.get(key);
    if (volume === undefined) continue;
    await volumes.assertIntact(key);
    // A durable sandbox takes its volumes to another node, also those that it only reads.
    if (read_only === true && durable !== true) continue;
    await volumes.copies.of(volume)?.beforeChange(volume);
  }
}
