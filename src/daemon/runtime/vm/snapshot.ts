/** Snapshots of VMs on disk: the hypervisor's files, and the record that completes them. */
import { stat } from "node:fs/promises";
import { join } from "node:path";
import { z } from "zod";
import { AppError, errorText, type DriverSnapshot } from "../../../domain/index.ts";
import { readJson, rootfsFrom, verifyFiles } from "./data-paths.ts";
import { LEGACY_CPU, type SnapshotRecord, type VmFormat } from "./hypervisor.ts";
import { completeFolder, publishFolder } from "./snapshot-folders.ts";

const RECORD = "snapshot.json";

const recordSchema = z.object({
  format: z.literal(1),
  memory_mib: z.number(),
  cpus: z.number(),
  cpu: z.string().default(LEGACY_CPU),
  /** Size of the disk as the guest sees it. */
  disk_bytes: z.number(),
  volume_drives: z.array(z.string()).default([]),
  rootfs_path: z.string(),
  rootfs_bytes: z.number(),
  /** File sizes, to detect a damaged snapshot. */
  sizes: z.record(z.string(), z.number()),
});

/**
 * Flushes the files in `dir` to the disk, and writes the record that completes them.
 * @returns the disk space used, in bytes, not counting holes
 */
export async function completeSnapshot(
  { snapshotFiles }: VmFormat,
  dir: string,
  { machine, diskBytes, rootfsPath }: SnapshotRecord,
): Promise<number> {
  let bytes = 0;
  await completeFolder(dir, snapshotFiles, RECORD, async () => {
    const sizes: Record<string, number> = {};
    for (const name of snapshotFiles) {
      const found = await stat(join(dir, name));
      sizes[name] = found.size;
      bytes += found.blocks * 512;
    }
    return {
      format: 1,
      memory_mib: machine.memoryMib,
      cpus: machine.cpus,
      cpu: machine.cpu,
      disk_bytes: diskBytes,
      volume_drives: [...machine.volumeDrives],
      rootfs_path: rootfsPath,
      rootfs_bytes: (await stat(rootfsPath)).size,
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
    },
    diskBytes: record.disk_bytes,
    rootfsPath: record.rootfs_path,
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
  const record = recordSchema.parse(await readJson(join(dir, RECORD), mayBlock));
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
    const { sizes, rootfs_path: path, rootfs_bytes: bytes } = await parse(dir, mayBlock);
    return await verifyFiles(
      [
        ...snapshotFiles.map((name) => ({ name, path: join(dir, name), bytes: sizes[name] })),
        { name: "its root filesystem", path, bytes },
      ],
      mayBlock,
    );
  } catch (error) {
    return `its ${RECORD} cannot be read: ${errorText(error)}`;
  }
}
