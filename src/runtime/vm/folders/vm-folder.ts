/**
 * The folder of a sandbox's VM: the record with which another daemon can adopt the VM, links to the
 * backing snapshot's files, and the state of a paused sandbox.
 */
import { readdir, rename, rm, writeFile } from "node:fs/promises";
import { dirname, join } from "node:path";
import { z } from "zod";
import {
  noneIfMissing,
  type Clock,
  type ComponentVersions,
  type DriverSandbox,
  guestSubnetSchema,
} from "../../../domain/index.ts";
import { replaceFile } from "../../../system/durable.ts";
import { flushDisk, type DiskLocation } from "../../disk/disk-folder.ts";
import type { Hypervisor, MachineConfig, SnapshotRecord, VmFormat } from "../hypervisor.ts";
import {
  bootMark,
  endProcess,
  isAlive,
  type ProcessId,
} from "../../../system/processes/process-id.ts";
import { readRecord, rootfsFrom } from "./data-paths.ts";
import { DRIVER_FILE, exists, lostRecordError } from "./sandbox-folders.ts";
import { removeFrozenMarks } from "./frozen-mark.ts";
import { guestSizeSchema, versionsSchema, flush } from "./snapshot-folders.ts";
import { toFlatSnapshotDisk, toFlatVmDisk, upgradeVmOrigin } from "../../old-guests/index.ts";

export const VM_RECORD = "vm.json";
/**
 * Subfolder with the state of a paused sandbox. The state is complete as soon as that name exists,
 * and a process that the sandbox still has then is of no use any more.
 */
export const PAUSED = "paused";
/** Marks a sandbox that is paused without its memory. Its other files are as after an exit. */
export const PAUSED_DISK = "paused-disk";
/** In `PAUSED`, marks a guest that was saved without a flush of its volumes. */
export const UNFLUSHED_VOLUMES = "unflushed-volumes";

/**
 * Marks a sandbox whose full memory belonged to a template or base snapshot on its former node. No
 * other file may link it on this node, and yet a move must not add it to the sandbox's size.
 */
export const SHARED_MEMORY = "shared-memory";
/** Marks a VM that a move has resumed. Nobody has asked for the save of its memory. */
export const MOVED_MEMORY = "moved-memory";
/** Marks a VM that was started from the sandbox's own state, or from that of a forked sandbox. */
export const OWN_ORIGIN = "own-origin";

/** With this mark, the state from which the VM started counts toward the sandbox's size. */
export const markOwnOrigin = (vmDir: string): Promise<void> =>
  writeFile(join(vmDir, OWN_ORIGIN), "", { mode: 0o600 });

/** The name under which a file of the backing snapshot is linked into a VM's folder. */
export const backingFile = (name: string): string => `origin-${name}`;

/** Removes what only a running VM needs of its backing snapshot. */
export async function removeBackingFiles(vmDir: string): Promise<void> {
  for (const name of await readdir(vmDir))
    if (name === DRIVER_FILE || name.startsWith(backingFile(""))) await rm(join(vmDir, name));
}

export const DISK_FOLDER = "disk";
/** The one file of a snapshot's disk in bundles and backups. */
export const FLAT_DISK = "disk.qcow2";

export const snapshotDisk = (dir: string): DiskLocation => ({
  dir: join(dir, DISK_FOLDER),
  flatFiles: toFlatSnapshotDisk(dir),
});

export const vmDisk = (dir: string): DiskLocation => ({
  dir: join(dir, DISK_FOLDER),
  flatFiles: toFlatVmDisk(dir),
});

/** Finds the disk of a sandbox in any state. */
export const findSandboxDisk = async (dir: string): Promise<DiskLocation> =>
  (await hasSavedMemory(dir)) ? snapshotDisk(join(dir, PAUSED)) : vmDisk(dir);

export const isCommandLog = (name: string): boolean =>
  /^command-(\d+\.(log|marks)|offset)$/.test(name);

const recordSchema = z.object({
  format: z.literal(1),
  process: z.object({ pid: z.number(), startTicks: z.string() }),
  boot: z.string().exactOptional(),
  sandbox: z.object({
    sandboxId: z.string(),
    templateId: z.string(),
    snapshotId: z.string().exactOptional(),
    pid: z.number(),
    ports: z.record(z.string(), z.object({ host: z.string(), port: z.number() })),
    subnet: guestSubnetSchema.exactOptional(),
    timings: z.record(z.string(), z.number()),
    volumes: z
      .array(
        z.object({
          name: z.string(),
          path: z.string(),
          mountPath: z.string(),
          readOnly: z.boolean(),
          mounts: z
            .array(z.object({ path: z.string(), readOnly: z.boolean(), fill: z.boolean() }))
            .exactOptional(),
        }),
      )
      .exactOptional(),
  }),
  origin: z.preprocess(
    upgradeVmOrigin,
    z.object({
      memoryMib: z.number(),
      cpus: z.number(),
      cpu: z.string(),
      volumeDrives: z.array(z.string()),
      hasBalloon: z.literal(true).exactOptional(),
      subnet: guestSubnetSchema.exactOptional(),
      online: guestSizeSchema.exactOptional(),
      sizeLimit: guestSizeSchema.exactOptional(),
      diskBytes: z.number(),
      rootfsPath: z.string(),
      versions: versionsSchema,
    }),
  ),
});

/** Describes the snapshot that a sandbox was started from. The sandbox's own snapshots need it. */
export interface BackingSnapshot extends MachineConfig {
  readonly diskBytes: number;
  readonly rootfsPath: string;
  readonly versions: ComponentVersions;
}

export function toSnapshotRecord(backing: BackingSnapshot): SnapshotRecord {
  const { diskBytes, rootfsPath, versions: _versions, ...machine } = backing;
  return { machine, diskBytes, rootfsPath };
}

export interface VmRecord {
  readonly process: ProcessId;
  /** The `bootMark` of the process's start. */
  readonly boot?: string;
  readonly sandbox: DriverSandbox;
  readonly origin: BackingSnapshot;
}

/** @param flushed `file-and-folder` for a record that replaces a flushed record */
export async function writeVmRecord(
  dir: string,
  record: VmRecord,
  flushed: "none" | "file-and-folder" = "none",
): Promise<void> {
  const text = JSON.stringify({ format: 1, boot: await bootMark(), ...record });
  await replaceFile(join(dir, VM_RECORD), text, { mode: 0o600, flush: flushed });
}

/** Flushes what the next daemon needs to find the sandbox after a power cut. */
export async function flushVmRecord(dir: string): Promise<void> {
  // Together, so that the file system commits its journal once.
  await Promise.all([
    ...[VM_RECORD, ".", ".."].map((name) => flush(join(dir, name))),
    // A power cut may have taken it: see `markSandboxFolder`.
    flush(join(dir, DRIVER_FILE)).catch(noneIfMissing),
  ]);
}

/** Like `flushVmRecord`, and for the sandbox's disk. */
export async function flushVmFolder(dir: string): Promise<void> {
  await Promise.all([flushDisk(vmDisk(dir), false), flushVmRecord(dir)]);
}

/** Undefined when the record is missing or invalid. A process may be running all the same. */
export async function readVmRecord(dir: string): Promise<VmRecord | undefined> {
  try {
    const { origin, ...record } = await readRecord(join(dir, VM_RECORD), recordSchema);
    return { ...record, origin: { ...origin, rootfsPath: rootfsFrom(dir, origin.rootfsPath) } };
  } catch {
    return undefined;
  }
}

/** @throws AppError sandbox_not_found without a folder; sandbox_unavailable */
export async function requireVmRecord(sandboxId: string, dir: string): Promise<VmRecord> {
  const record = await readVmRecord(dir);
  if (record?.sandbox.sandboxId === sandboxId) return record;
  throw await lostRecordError(sandboxId, dir, VM_RECORD);
}

export const hasSavedMemory = (vmDir: string): Promise<boolean> => exists(join(vmDir, PAUSED));

/** @throws Error when this cannot be determined */
export const isPaused = async (vmDir: string): Promise<boolean> =>
  (await hasSavedMemory(vmDir)) || exists(join(vmDir, PAUSED_DISK));

export const isPausedDiskOnly = async (vmDir: string): Promise<boolean> =>
  (await exists(join(vmDir, PAUSED_DISK))) && !(await hasSavedMemory(vmDir));

/** Removes what only the ended process of a paused sandbox needed. */
export async function tidyPaused({ logFile }: VmFormat, vmDir: string): Promise<void> {
  if (!(await hasSavedMemory(vmDir))) return removeFrozenMarks(vmDir);
  const kept = [PAUSED, VM_RECORD, DRIVER_FILE, SHARED_MEMORY, logFile];
  const spent = (await readdir(vmDir)).filter(
    (name) => !kept.includes(name) && !isCommandLog(name),
  );
  await Promise.all(spent.map((name) => rm(join(vmDir, name), { recursive: true, force: true })));
}

/** The sandbox's folder, the new VM's, and where the old VM is moved for removal. */
export interface SwapFolders {
  readonly own: string;
  readonly next: string;
  readonly gone: string;
}

export const NEXT_PREFIX = ".next-";

export const toSwapFolders = (sandboxesDir: string, sandboxId: string): SwapFolders => ({
  own: join(sandboxesDir, sandboxId),
  next: join(sandboxesDir, NEXT_PREFIX + sandboxId),
  gone: join(sandboxesDir, `.gone-${sandboxId}`),
});

export async function swapFolders({ own, next, gone }: SwapFolders): Promise<void> {
  await rename(own, gone);
  try {
    await rename(next, own);
  } catch (error) {
    await rename(gone, own);
    throw error;
  }
}

type Finder = Pick<Hypervisor, "find">;

/**
 * Finds the living process of a sandbox's folder by its record, or by its working directory if the
 * record is unreadable.
 */
export async function findVmProcesses(hypervisor: Finder, dir: string): Promise<ProcessId[]> {
  const record = await readVmRecord(dir);
  if (record !== undefined) return (await isAlive(record.process)) ? [record.process] : [];
  const vms = await hypervisor.find([dirname(dir)]);
  return vms.filter((vm) => vm.dir === dir).map(({ id }) => id);
}

export async function endVm(hypervisor: Finder, dir: string, clock: Clock): Promise<void> {
  for (const id of await findVmProcesses(hypervisor, dir)) await endProcess(id, clock);
}
