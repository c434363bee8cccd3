/** Describes layered disks to QEMU, which never uses the backing file that a header names. */
import { basename, relative } from "node:path";
import type { Disk } from "../../disk/disk-folder.ts";
import type { DiskFile } from "../../disk/file-reader.ts";
import { DISK_FOLDER } from "../../vm/folders/vm-folder.ts";

export const ROOT_DRIVE = "disk";
export const ROOTFS_NODE = "rootfs";

/** A disk as QEMU gets it. Relative paths begin at the VM's folder, which may be renamed. */
export interface Drive {
  /** The disk's folder. Absent if the guest only reads the disk. */
  readonly dir?: string | undefined;
  /** Topmost first. */
  readonly files: readonly DiskFile[];
}

export const toQemuPath = (vmDir: string, path: string): string =>
  path.startsWith(`${vmDir}/`) ? relative(vmDir, path) : path;

export const toRootDrive = (vmDir: string, { files }: Disk): Drive => ({
  dir: DISK_FOLDER,
  files: files.map(({ kind, path }) => ({ kind, path: toQemuPath(vmDir, path) })),
});

/** By this name, a later daemon finds out which overlay the guest writes to. */
export const overlayNode = (drive: string, { path }: Pick<DiskFile, "path">): string =>
  `${drive}-${basename(path)}`;

/** Block node of the overlay's file. */
export const fileNode = (node: string): string => `${node}.f`;

/** @param bottom the node below the files, if there is one */
export function toReadOnlyNode(
  [top, ...below]: readonly DiskFile[],
  bottom: string | null,
): object | string | null {
  if (top === undefined) return bottom;
  // Nobody writes to it. With locks, one QEMU could keep all others from opening it.
  // By default, each restore would remove the file from the host's cache, for all of its guests.
  const file = { driver: "file", filename: top.path, locking: "off", "drop-cache": false };
  if (top.kind === "raw") return { driver: "raw", "read-only": true, file };
  return { driver: "qcow2", "read-only": true, file, backing: toReadOnlyNode(below, bottom) };
}

/** @param syncs the guest's flushes reach the host's disk */
export const toWritableNode = (node: string, path: string, syncs: boolean) => ({
  driver: "qcow2",
  "node-name": node,
  discard: "unmap",
  cache: { direct: false, "no-flush": !syncs },
  file: { driver: "file", "node-name": fileNode(node), filename: path },
});

/** Returns the topmost node of a drive with all that lies below. */
export function toDriveNode(
  name: string,
  { dir, files }: Drive,
  bottom: string | null,
  syncs: boolean,
) {
  const [top, ...below] = files;
  if (dir === undefined || top === undefined)
    return { ...(toReadOnlyNode(files, bottom) as object), "node-name": name };
  return {
    ...toWritableNode(overlayNode(name, top), top.path, syncs),
    backing: toReadOnlyNode(below, bottom),
  };
}
