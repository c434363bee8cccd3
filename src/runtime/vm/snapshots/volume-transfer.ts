/** Describes the volumes of a snapshot for another host, and links the received files. */
import { join } from "node:path";
import {
  MAX_SANDBOX_VOLUMES,
  type SandboxFile,
  type SnapshotExport,
  type SnapshotFile,
} from "../../../domain/index.ts";
import { readDisk } from "../../disk/disk-folder.ts";
import {
  describeLayers,
  parseFlatLayer,
  parseLayers,
  writeFlatLayer,
} from "../../disk/disk-transfer.ts";
import type { LayeredDisks } from "../../disk/layered-disks.ts";
import { listSavedDisks, savedVolumeName, type WithVolumes } from "../folders/saved-volumes.ts";

type Description = SnapshotExport["description"];

const toKey = (slot: number): string => `volume_bytes_${slot}`;
const toFlatName = (slot: number): string => `${savedVolumeName(slot)}.qcow2`;
const toPrefix = (slot: number): string => `${savedVolumeName(slot)}/`;

/** The keys under which a snapshot's description has the sizes of its volumes. */
export const VOLUME_KEYS = Array.from({ length: MAX_SANDBOX_VOLUMES }, (_, slot) => toKey(slot));

export const describeVolumes = ({ volumeBytes = [] }: WithVolumes): Description =>
  Object.fromEntries(volumeBytes.map((bytes, slot) => [toKey(slot), bytes]));

export const isVolumeLayer = (name: string): boolean => /^volume\d+\//.test(name);

export const listVolumeLayers = (dir: string, record: WithVolumes): SandboxFile[] =>
  listSavedDisks(dir, record).flatMap((disk, slot) =>
    describeLayers(readDisk(disk), toPrefix(slot)),
  );

/** Writes each volume as one file into the folder `to`. */
export async function exportVolumes(
  disks: LayeredDisks,
  { dir, record, to }: { dir: string; record: WithVolumes; to: string },
  signal: AbortSignal | undefined,
): Promise<SnapshotFile[]> {
  const files = [];
  for (const [slot, disk] of listSavedDisks(dir, record).entries()) {
    const name = toFlatName(slot);
    const path = join(to, name);
    await disks.check(disk);
    files.push({ name, path, ...(await writeFlatLayer(disks, disk, path, signal)) });
  }
  return files;
}

interface Received {
  readonly description: Description;
  readonly files: readonly Pick<SnapshotFile, "name" | "path">[];
  readonly isLayered?: boolean;
}

/** @returns a part of the snapshot's record @throws DamagedFile, Error */
export async function importVolumes(
  disks: LayeredDisks,
  { description, files, isLayered = false }: Received,
  dir: string,
): Promise<WithVolumes> {
  const volumeBytes = VOLUME_KEYS.flatMap((key) => description[key] ?? []);
  for (const [slot, disk] of listSavedDisks(dir, { volumeBytes }).entries()) {
    const sizeBytes = volumeBytes[slot] ?? 0;
    const hasLayers = isLayered && !files.some(({ name }) => name === toFlatName(slot));
    const own = files.filter(({ name }) =>
      hasLayers ? name.startsWith(toPrefix(slot)) : name === toFlatName(slot),
    );
    if (own[0] === undefined) throw new Error(`${savedVolumeName(slot)} is missing from the files`);
    const entries = hasLayers
      ? await parseLayers(disks.deps, own)
      : [await parseFlatLayer(disks.deps, own[0], sizeBytes)];
    await disks.replace(disk, { sizeBytes, files: entries });
    // A bundle's file may be a qcow2 file that is no layer yet.
    await disks.seal(disk);
  }
  return volumeBytes.length === 0 ? {} : { volumeBytes };
}
