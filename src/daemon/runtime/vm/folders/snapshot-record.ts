/** Snapshots of VMs on disk: the hypervisor's files, and the record that completes them. */
import { stat } from "node:fs/promises";
import { join } from "node:path";
import { z } from "zod";
import type { DriverSnapshot } from "../../../../domain/index.ts";
import { findRootfs } from "../../disk/rootfs-file.ts";
import { MEMORY_FILES, memoryFiles, readSavedMemory } from "../../memory/saved-memory.ts";
import { assertSizes, readRecord, rootfsFrom } from "./data-paths.ts";
import { storedCpuSchema, storedDrivesSchema } from "./earlier-releases.ts";
import {
  completeFolder,
  guestSizeSchema,
  incompleteSnapshot,
  publishFolder,
  SNAPSHOT_RECORD,
} from "./snapshot-folders.ts";
import { PAUSED } from "./vm-folder.ts";
import type { SnapshotRecord, VmFormat } from "../hypervisor.ts";

const recordSchema = z.object({
  /** 2 with a memory layer, 1 with one full file. */
  format: z.literal([1, 2]),
  /** Digest of the base below the memory layer. */
  memory_base: z.string().exactOptional(),
  memory_mib: z.number(),
  cpus: z.number(),
  cpu: storedCpuSchema,
  /** Size of the disk as the guest sees it. */
  disk_bytes: z.number(),
  volume_drives: storedDrivesSchema,
  balloon: z.literal(true).exactOptional(),
  online: guestSizeSchema.exactOptional(),
  awaits_image: z.literal(true).exactOptional(),
  rootfs_path: z.string(),
  rootfs_bytes: z.number(),
  /** File sizes, to detect a damaged snapshot. */
  sizes: z.record(z.string(), z.number()),
});

type Stored = z.infer<typeof recordSchema>;

/**
 * Lists the files that a restore needs from the snapshot in `dir`.
 * @throws Error when the index of its memory layer is damaged
 */
export async function listSnapshotFiles({ snapshotFiles }: VmFormat, dir: string) {
  const memory = await readSavedMemory(dir);
  const names = snapshotFiles.flatMap((name) =>
    name === MEMORY_FILES.full ? memoryFiles(memory) : name,
  );
  return { names, memory };
}

/**
 * Flushes the files in `dir` to the disk, and writes the record that completes them.
 * @returns the disk space used, in bytes, not counting holes or a base that others have too
 */
export async function completeSnapshot(
  format: VmFormat,
  dir: string,
  { machine, diskBytes, rootfsPath, awaitsImage }: SnapshotRecord,
): Promise<number> {
  const { names, memory } = await listSnapshotFiles(format, dir);
  const { layer } = memory;
  let bytes = 0;
  await completeFolder(dir, names, SNAPSHOT_RECORD, async () => {
    const sizes: Record<string, number> = {};
    for (const name of names) {
      const found = await stat(join(dir, name));
      sizes[name] = found.size;
      // With two links, only the sandbox shares the base: it has booted by itself.
      if (name !== MEMORY_FILES.base || found.nlink <= 2) bytes += found.blocks * 512;
    }
    return {
      ...(layer === undefined ? { format: 1 } : { format: 2, memory_base: layer.baseDigest }),
      memory_mib: machine.memoryMib,
      cpus: machine.cpus,
      cpu: machine.cpu,
      disk_bytes: diskBytes,
      volume_drives: [...machine.volumeDrives],
      ...(machine.hasBalloon && { balloon: true }),
      ...(machine.online && { online: machine.online }),
      ...(awaitsImage && { awaits_image: awaitsImage }),
      rootfs_path: rootfsPath,
      rootfs_bytes: (await findRootfs(rootfsPath)).sizeBytes,
      sizes,
    } satisfies Stored;
  });
  return bytes;
}

/**
 * Publishes the files in `workDir` as the snapshot in `dir`, replacing an earlier snapshot. Flushes
 * the files to disk, writes the record, then renames the folder.
 * @returns the disk space used, in bytes
 */
export async function publishSnapshot(
  format: VmFormat,
  workDir: string,
  dir: string,
  record: SnapshotRecord,
): Promise<number> {
  const bytes = await completeSnapshot(format, workDir, record);
  await publishFolder(workDir, dir);
  return bytes;
}

/** @throws DamagedFile */
export const readSnapshot = async ({ dir }: DriverSnapshot): Promise<SnapshotRecord> =>
  fromStored(await parse(dir));

function fromStored(record: Stored): SnapshotRecord {
  return {
    machine: {
      memoryMib: record.memory_mib,
      cpus: record.cpus,
      cpu: record.cpu,
      volumeDrives: record.volume_drives,
      ...(record.balloon && { hasBalloon: true }),
      ...(record.online && { online: record.online }),
    },
    diskBytes: record.disk_bytes,
    rootfsPath: record.rootfs_path,
    ...(record.awaits_image && { awaitsImage: record.awaits_image }),
  };
}

/** @throws AppError snapshot_not_found when a file is missing or has changed its size */
export async function readCompleteSnapshot(
  format: VmFormat,
  snapshot: DriverSnapshot,
): Promise<SnapshotRecord> {
  return readIntactSnapshot(format, snapshot.dir).catch((cause: unknown) => {
    throw incompleteSnapshot(snapshot, cause);
  });
}

const parse = async (dir: string, mayBlock = false) => {
  const record = await readRecord(join(dir, SNAPSHOT_RECORD), recordSchema, mayBlock);
  return { ...record, rootfs_path: rootfsFrom(dir, record.rootfs_path) };
};

const listExpected = ({ snapshotFiles }: VmFormat, dir: string, { format, sizes }: Stored) =>
  (format === 1 ? snapshotFiles : Object.keys(sizes)).map((name) => ({
    path: join(dir, name),
    bytes: sizes[name],
  }));

/** @throws DamagedFile when a file or the root filesystem is missing or has changed its size */
export async function readIntactSnapshot(
  format: VmFormat,
  dir: string,
  mayBlock = false,
): Promise<SnapshotRecord> {
  const record = await parse(dir, mayBlock);
  const rootfs = { path: record.rootfs_path, bytes: record.rootfs_bytes, isRootfs: true };
  await assertSizes([...listExpected(format, dir, record), rootfs], mayBlock);
  return fromStored(record);
}

/** @throws DamagedFile when a file of a sandbox's saved state is missing or has changed its size */
export async function assertPausedState(format: VmFormat, vmDir: string): Promise<void> {
  const dir = join(vmDir, PAUSED);
  await assertSizes(listExpected(format, dir, await parse(dir)));
}
