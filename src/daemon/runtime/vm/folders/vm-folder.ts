/**
 * The folder of a sandbox's VM: the record with which another daemon can adopt the VM, links to the
 * backing snapshot's files, and the state of a paused sandbox.
 */
import { link, readFile, readdir, rename, rm, stat, writeFile } from "node:fs/promises";
import { dirname, join } from "node:path";
import { z } from "zod";
import type { Clock, ComponentVersions, DriverSandbox } from "../../../../domain/index.ts";
import { replaceFile } from "../../../../storage/durable.ts";
import { MEMORY_FILES } from "../../memory/saved-memory.ts";
import { rootfsFrom } from "./data-paths.ts";
import {
  LEGACY_CPU,
  type Hypervisor,
  type MachineConfig,
  type SnapshotRecord,
  type VmFormat,
} from "../hypervisor.ts";
import { bootMark, endProcess, isAlive, type ProcessId } from "../process-id.ts";
import { DRIVER_FILE, namesIn } from "./sandbox-folders.ts";
import { guestSizeSchema, SNAPSHOT_RECORD, versionsSchema } from "./snapshot-folders.ts";

export const VM_RECORD = "vm.json";
/**
 * Subfolder with the state of a paused sandbox. The state is complete as soon as that name exists,
 * and a process that the sandbox still has then is of no use any more.
 */
export const PAUSED = "paused";
/** Marks a sandbox that is paused without its memory. Its other files are as after an exit. */
export const PAUSED_DISK = "paused-disk";

/** The name under which a file of the backing snapshot is linked into a VM's folder. */
export const backingFile = (name: string): string => `origin-${name}`;
export const isCommandLog = (name: string): boolean => /^command-(\d+\.log|offset)$/.test(name);

/** After a downgrade, 0.2.0 deletes a stopped sandbox with an empty overlay unless it has this mark. */
export const markOwnOrigin = (vmDir: string): Promise<void> =>
  writeFile(join(vmDir, "own-origin"), "", { mode: 0o640 });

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
    timings: z.record(z.string(), z.number()),
    volumes: z
      .array(
        z.object({
          name: z.string(),
          path: z.string(),
          mountPath: z.string(),
          readOnly: z.boolean(),
        }),
      )
      .exactOptional(),
  }),
  origin: z
    .object({
      memoryMib: z.number(),
      cpus: z.number(),
      cpu: z.string().default(LEGACY_CPU),
      volumeDrives: z.array(z.string()).default([]),
      hasBalloon: z.literal(true).exactOptional(),
      online: guestSizeSchema.exactOptional(),
      diskBytes: z.number(),
      rootfsPath: z.string(),
      versions: versionsSchema,
    })
    .exactOptional(),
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
  /** Absent in records of versions that could not snapshot sandboxes. */
  readonly origin?: BackingSnapshot;
}

export async function writeVmRecord(dir: string, record: VmRecord): Promise<void> {
  const text = JSON.stringify({ format: 1, ...record, boot: await bootMark() });
  await replaceFile(join(dir, VM_RECORD), text, { mode: 0o640, flush: "none" });
}

/** Undefined when the record is missing or invalid. A process may be running all the same. */
export async function readVmRecord(dir: string): Promise<VmRecord | undefined> {
  try {
    const text = await readFile(join(dir, VM_RECORD), "utf8");
    const { origin, ...record } = recordSchema.parse(JSON.parse(text));
    if (origin === undefined) return record;
    return { ...record, origin: { ...origin, rootfsPath: rootfsFrom(dir, origin.rootfsPath) } };
  } catch {
    return undefined;
  }
}

const exists = (path: string): Promise<boolean> =>
  stat(path).then(
    () => true,
    (error: unknown) => {
      if ((error as NodeJS.ErrnoException).code === "ENOENT") return false;
      throw error;
    },
  );

export const hasSavedMemory = (vmDir: string): Promise<boolean> => exists(join(vmDir, PAUSED));

/** @throws Error when this cannot be determined */
export const isPaused = async (vmDir: string): Promise<boolean> =>
  (await hasSavedMemory(vmDir)) || exists(join(vmDir, PAUSED_DISK));

/** Removes what only the ended process of a paused sandbox needed. */
export async function tidyPaused({ logFile, diskFile }: VmFormat, vmDir: string): Promise<void> {
  if (!(await hasSavedMemory(vmDir))) return;
  const kept = [PAUSED, VM_RECORD, DRIVER_FILE, logFile];
  const spent = (await readdir(vmDir)).filter(
    (name) => !kept.includes(name) && !isCommandLog(name),
  );
  await Promise.all(spent.map((name) => rm(join(vmDir, name), { recursive: true, force: true })));
  // Releases without pauses keep the folder of a sandbox that has a disk.
  await link(join(vmDir, PAUSED, diskFile), join(vmDir, diskFile));
  // Releases without memory layers would resume the guest on empty memory. They look only here for
  // a record that is too new for them, and then refuse to start.
  const saved = await namesIn(join(vmDir, PAUSED));
  if (saved.includes(MEMORY_FILES.index) && saved.includes(SNAPSHOT_RECORD)) {
    await link(join(vmDir, PAUSED, SNAPSHOT_RECORD), join(vmDir, SNAPSHOT_RECORD));
  }
}

/** The sandbox's folder, the new VM's, and where the old VM is moved for removal. */
export interface SwapFolders {
  readonly own: string;
  readonly next: string;
  readonly gone: string;
}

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
