/**
 * Snapshots of templates and sandboxes on disk: files, and the record without which they are
 * incomplete.
 */
import { open, rename, rm, stat, writeFile } from "node:fs/promises";
import { join } from "node:path";
import { z } from "zod";
import { errorText, type DriverSnapshot } from "../../../domain/index.ts";
import { lackAmong, readJson, rootfsFrom } from "./data-paths.ts";
import { FORMER_CPU, VM_FILES, type Shape } from "../qemu/command.ts";

const RECORD = "snapshot.json";
/** Files that a restore needs. */
export const PARTS = [VM_FILES.memory, VM_FILES.disk, VM_FILES.state] as const;

/** An overlay's header must name a backing file. The real path is in the record. */
export const ROOTFS_BACKING = { path: "rootfs", format: "raw" } as const;

/** Temporary folder for a snapshot in progress. */
export const workFolder = (dir: string): string => `${dir}.new`;

const recordSchema = z.object({
  format: z.literal(1),
  memory_mib: z.number(),
  cpus: z.number(),
  cpu: z.string().default(FORMER_CPU),
  /** Size of the disk as the guest sees it. */
  disk_bytes: z.number(),
  volume_drives: z.array(z.string()).default([]),
  rootfs_path: z.string(),
  rootfs_bytes: z.number(),
  /** File sizes, to detect a damaged snapshot. */
  sizes: z.record(z.string(), z.number()),
});

export interface SnapshotRecord {
  readonly shape: Shape;
  readonly diskBytes: number;
  readonly rootfsPath: string;
}

/** Returns each file's length, and the disk space used by all, not counting holes. */
async function measure(dir: string): Promise<{ sizes: Record<string, number>; bytes: number }> {
  const sizes: Record<string, number> = {};
  let bytes = 0;
  for (const name of PARTS) {
    const found = await stat(join(dir, name));
    sizes[name] = found.size;
    bytes += found.blocks * 512;
  }
  return { sizes, bytes };
}

export async function flush(path: string): Promise<void> {
  const file = await open(path, "r");
  try {
    await file.sync();
  } finally {
    await file.close();
  }
}

/**
 * Flushes the files in `workDir` to the disk, and writes the record that completes them.
 * @returns the disk space used, in bytes
 */
export async function completeSnapshot(workDir: string, record: SnapshotRecord): Promise<number> {
  for (const name of PARTS) await flush(join(workDir, name));
  const bytes = await writeRecord(workDir, record);
  await flush(workDir);
  return bytes;
}

/**
 * Publishes the files in `workDir` as the snapshot in `dir`, replacing an earlier one. Flushes the
 * files to disk, writes the record, then renames the folder.
 * @returns the disk space used, in bytes
 */
export async function publishSnapshot(
  workDir: string,
  dir: string,
  record: SnapshotRecord,
): Promise<number> {
  const bytes = await completeSnapshot(workDir, record);
  await rm(dir, { recursive: true, force: true });
  await rename(workDir, dir);
  await flush(join(dir, ".."));
  return bytes;
}

/** @returns the disk space that the files use, in bytes */
export async function writeRecord(dir: string, record: SnapshotRecord): Promise<number> {
  const { sizes, bytes } = await measure(dir);
  const text = JSON.stringify({
    format: 1,
    memory_mib: record.shape.memoryMib,
    cpus: record.shape.cpus,
    cpu: record.shape.cpu,
    disk_bytes: record.diskBytes,
    volume_drives: [...record.shape.volumeDrives],
    rootfs_path: record.rootfsPath,
    rootfs_bytes: (await stat(record.rootfsPath)).size,
    sizes,
  } satisfies z.infer<typeof recordSchema>);
  await writeFile(join(dir, RECORD), `${text}\n`, { mode: 0o640, flush: true });
  return bytes;
}

/** @throws Error when there is no readable record */
export async function readSnapshot(snapshot: DriverSnapshot): Promise<SnapshotRecord> {
  const record = await parse(snapshot.dir);
  return {
    shape: {
      memoryMib: record.memory_mib,
      cpus: record.cpus,
      cpu: record.cpu,
      volumeDrives: record.volume_drives,
    },
    diskBytes: record.disk_bytes,
    rootfsPath: record.rootfs_path,
  };
}

const parse = async (dir: string, mayBlock = false) => {
  const record = recordSchema.parse(await readJson(join(dir, RECORD), mayBlock));
  return { ...record, rootfs_path: rootfsFrom(dir, record.rootfs_path) };
};

/**
 * Explains why the snapshot cannot be used. Undefined when all files are intact, including the root
 * filesystem.
 */
export async function lackOf(
  { dir }: DriverSnapshot,
  mayBlock = false,
): Promise<string | undefined> {
  try {
    const { sizes, rootfs_path: path, rootfs_bytes: bytes } = await parse(dir, mayBlock);
    return await lackAmong(
      [
        ...PARTS.map((name) => ({ name, path: join(dir, name), bytes: sizes[name] })),
        { name: "its root filesystem", path, bytes },
      ],
      mayBlock,
    );
  } catch (error) {
    return `its ${RECORD} cannot be read: ${errorText(error)}`;
  }
}
