/**
 * The records and files in which earlier releases have stored guests. They are converted at each
 * read, and not by a migration, because running VMs use them, and moves bring more of them.
 */
import { basename, join } from "node:path";
import { MIN_GUEST_MEMORY_MIB } from "../../domain/index.ts";

/** Records and bundles of 0.1.0 may name no CPU model. */
export const UNRECORDED_CPU = "max";

/** 0.4.0 and 0.5.0 have listed these among a snapshot's files, so that 0.3.0 would refuse it. */
const MARKS = ["volumes-need-release-0.4.0", "guest-subnet-needs-release-0.4.0"];

const isObject = (value: unknown): value is Record<string, unknown> =>
  typeof value === "object" && value !== null;

/** Converts the content of snapshot.json. What is no record stays as it is, for the schema to refuse. */
export function upgradeSnapshotRecord(stored: unknown): unknown {
  if (!isObject(stored) || !isObject(stored["sizes"])) return stored;
  const sizes = Object.entries(stored["sizes"]).filter(([name]) => !MARKS.includes(name));
  return { cpu: UNRECORDED_CPU, volume_drives: [], ...stored, sizes: Object.fromEntries(sizes) };
}

/** Likewise for `origin` in vm.json. The machines of 0.1.0 may have no drives for volumes. */
export const upgradeVmOrigin = (stored: unknown): unknown =>
  isObject(stored) ? { cpu: UNRECORDED_CPU, volumeDrives: [], ...stored } : stored;

/** Likewise for guest.json, the record of the installed guest files. */
export const upgradeAssetsRecord = (stored: unknown): unknown =>
  isObject(stored)
    ? { min_memory_mib: MIN_GUEST_MEMORY_MIB, takes_subnet: false, ...stored }
    : stored;

/** Snapshots up to 0.2.0 have a flat disk: format 1 with full memory, 2 with a memory layer. */
export const FLAT_SNAPSHOT_FORMATS = [1, 2] as const;

const FLAT_DISK = "disk.qcow2";
/** In a VM's folder, the link to the flat disk of the snapshot that it was started from. */
export const FLAT_BACKING_DISK = `origin-${FLAT_DISK}`;

/** Names all files of a snapshot with a flat disk. Undefined for other snapshots. */
export function listFlatSnapshotFiles(
  { format, sizes }: { readonly format: number; readonly sizes: Readonly<Record<string, number>> },
  stateFiles: readonly string[],
): string[] | undefined {
  if (format === 1) return [...stateFiles, FLAT_DISK];
  if (format === 2) return Object.keys(sizes);
  return undefined;
}

/** Whether the files of an exported sandbox have its disk as flat files, and not as layers. */
export const hasFlatDisk = (files: readonly { readonly name: string }[]): boolean =>
  files.some(({ name }) => basename(name) === FLAT_DISK);

/** The disk of a snapshot up to 0.2.0. Only a copy makes it a layer, so it stays until it is used. */
export const toFlatSnapshotDisk = (dir: string) =>
  [{ path: join(dir, FLAT_DISK), kind: "qcow2" }] as const;

/** The disk of a VM that such a release has started, topmost file first. */
export const toFlatVmDisk = (dir: string) =>
  [
    // Left by a VM that ended during a snapshot.
    { path: join(dir, "layer.qcow2"), kind: "qcow2", isOptional: true },
    { path: join(dir, FLAT_DISK), kind: "qcow2" },
    { path: join(dir, FLAT_BACKING_DISK), kind: "qcow2" },
  ] as const;
