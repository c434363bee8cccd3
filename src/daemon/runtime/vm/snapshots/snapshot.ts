/** Snapshots of VMs on disk: the hypervisor's files, and the record that completes them. */
import { stat } from "node:fs/promises";
import { join } from "node:path";
import { z } from "zod";
import { AppError, errorText, type DriverSnapshot } from "../../../../domain/index.ts";
import { findRootfs } from "../../disk/rootfs-file.ts";
import { MEMORY_FILES, memoryFiles, readSavedMemory } from "../../memory/saved-memory.ts";
import { readJson, rootfsFrom, verifyFiles } from "../folders/data-paths.ts";
import { LEGACY_CPU, type SnapshotRecord, type VmFormat } from "../hypervisor.ts";
import {
  completeFolder,
  guestSizeSchema,
  publishFolder,
  SNAPSHOT_RECORD,
} from "../folders/snapshot-folders.ts";

const recordSchema = z.object({
  /** 2 with a memory layer, so that the releases without layers refuse the data folder. */
  format: z.literal([1, 2]),
  /** Digest of the base below the memory layer. */
  memory_base: z.string().exactOptional(),
  memory_mib: z.number(),
  cpus: z.number(),
  cpu: z.string().default(LEGACY_CPU),
  /** Size of the disk as the guest sees it. */
  disk_bytes: z.number(),
  volume_drives: z.array(z.string()).default([]),
  balloon: z.literal(true).exactOptional(),
  online: guestSizeSchema.exactOptional(),
  awaits_image: z.literal(true).exactOptional(),
  rootfs_path: z.string(),
  rootfs_bytes: z.number(),
  /** File sizes, to detect a damaged snapshot. */
  sizes: z.record(z.string(), z.number()),
});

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
    } satisfies z.infer<typeof recordSchema>;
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

/** @throws Error when there is no readable record */
export async function readSnapshot(snapshot: DriverSnapshot): Promise<SnapshotRecord> {
  const record = await parse(snapshot.dir);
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
  const problem = await verifySnapshot(format, snapshot);
  if (problem === undefined) return readSnapshot(snapshot);
  const what = `${snapshot.dir} holds no complete snapshot: ${problem}`;
  throw new AppError("snapshot_not_found", what);
}

const parse = async (dir: string, mayBlock = false) => {
  const record = recordSchema.parse(await readJson(join(dir, SNAPSHOT_RECORD), mayBlock));
  return { ...record, rootfs_path: rootfsFrom(dir, record.rootfs_path) };
};

/**
 * Explains why the snapshot cannot be used. Undefined when all files are intact, including the root
 * filesystem.
 */
export async function verifySnapshot(
  { snapshotFiles }: VmFormat,
  { dir }: DriverSnapshot,
  mayBlock = false,
): Promise<string | undefined> {
  try {
    const { format, sizes, rootfs_path: path, rootfs_bytes: bytes } = await parse(dir, mayBlock);
    const names = format === 1 ? snapshotFiles : Object.keys(sizes);
    return await verifyFiles(
      [
        ...names.map((name) => ({ name, path: join(dir, name), bytes: sizes[name] })),
        { name: "its root filesystem", path, bytes, isRootfs: true },
      ],
      mayBlock,
    );
  } catch (error) {
    return `its ${SNAPSHOT_RECORD} cannot be read: ${errorText(error)}`;
  }
}
