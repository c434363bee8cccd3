/** What a change of drives needs to know about the way in which a running VM was started. */
import type { Clock } from "../../../domain/index.ts";
import type { DiskFile } from "../../disk/file-reader.ts";
import type { LayeredDisks } from "../../disk/layered-disks.ts";
import { FlatDiskVm, isFlatDiskVm } from "../../old-guests/index.ts";
import { vmDisk } from "../../vm/folders/vm-folder.ts";
import type { FoundVm, WrittenDisk } from "../../vm/hypervisor.ts";
import type { Qmp } from "../qmp.ts";
import { toQemuPath } from "./block-nodes.ts";

export interface DriveDeps {
  readonly qmp: Qmp;
  readonly vm: Pick<FoundVm, "id" | "dir">;
  readonly disks: LayeredDisks;
  readonly clock: Clock;
}

export interface BlockNode {
  readonly "node-name": string;
  readonly drv: string;
  readonly cache: { readonly "no-flush": boolean };
}

/** The optional methods serve only `FlatDiskVm`. */
export interface DriveAccess {
  /** Returns the path by which QEMU can open the file. */
  giveAccess(path: string): string | Promise<string>;
  /** Whether `giveAccess` may be called for all of these files. */
  mayOpen(files: readonly DiskFile[]): boolean;
  /** Undoes `giveAccess` for the files that QEMU will not open again. */
  endAccess?(listWrittenNodes: () => Promise<string[]>): Promise<void>;
  /** Precedes each change of the index of one of the VM's disks. */
  prepareChange?(): Promise<void>;
  /** Precedes a new overlay on the file that the guest writes to. */
  prepareOverlay?(disk: WrittenDisk, written: DiskFile): Promise<void>;
  /** Returns the name of a file's node, if that is not its `overlayNode`. */
  findNodeName?(drive: string, file: DiskFile): string | undefined;
  /** Returns the name of the root file system's node, in a VM without a `ROOTFS_NODE`. */
  findRootfsNode?(nodes: readonly BlockNode[]): string | undefined;
  /** Recognizes a node that is to be closed once it is unused, although no drive has its name. */
  isLeftoverNode?(name: string): boolean;
}

/** Call it for each operation, because the VM's folder may have been renamed. */
export function findDriveAccess(deps: DriveDeps): DriveAccess {
  const { dir } = deps.vm;
  if (isFlatDiskVm(dir, vmDisk(dir))) return new FlatDiskVm(deps);
  return { giveAccess: (path) => toQemuPath(dir, path), mayOpen: () => true };
}
