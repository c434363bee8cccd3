/** Snapshots of an exec driver on disk: the executable's files and the daemon's record of them. */
import { lstat, readdir, stat } from "node:fs/promises";
import { join } from "node:path";
import { z } from "zod";
import { AppError, DamagedFile } from "../../domain/index.ts";
import { assertSizes, readRecord, rootfsFrom } from "../vm/folders/data-paths.ts";
import { completeFolder, publishFolder, versionsSchema } from "../vm/folders/snapshot-folders.ts";
import { FILE_NAME } from "./contract.ts";

/** Starts with a dot, which the executable's own file names may not. */
const RECORD = ".templatecenter.json";

const numbers = z.record(z.string(), z.number());
const recordSchema = z.object({
  format: z.literal(1),
  /** The executable that made the files; no other executable can read them. */
  runtime: z.string(),
  rootfs_path: z.string(),
  rootfs_bytes: z.number(),
  /** File sizes by name, to detect a damaged snapshot. */
  sizes: numbers,
  /** Numbers that the executable stores with the snapshot and gets back with each request. */
  description: numbers,
  versions: versionsSchema,
});
export type SnapshotRecord = z.output<typeof recordSchema>;

/**
 * Measures the files that the executable reports: their sizes, and the disk space they use.
 * @throws AppError driver_failed when a file is missing or not a regular file, or the folder holds
 *   files that were not reported
 */
export async function measureFiles(
  dir: string,
  names: readonly string[],
): Promise<{ sizes: Record<string, number>; bytes: number }> {
  const sizes: Record<string, number> = {};
  let bytes = 0;
  for (const name of names) {
    const found = await lstat(join(dir, name)).catch(() => undefined);
    if (found?.isFile() !== true) {
      throw new AppError("driver_failed", `the snapshot has no file ${name}`);
    }
    sizes[name] = found.size;
    bytes += found.blocks * 512;
  }
  const other = (await readdir(dir)).find((name) => name !== RECORD && !names.includes(name));
  if (other !== undefined) {
    throw new AppError(
      "driver_failed",
      `the snapshot's folder holds ${other}, which was not reported`,
    );
  }
  return { sizes, bytes };
}

/**
 * Publishes the files in `from` as the snapshot in `dir`, replacing an earlier one. Flushes the
 * files to disk, writes the record, then renames the folder.
 * @returns the disk space used, in bytes
 */
export async function publishSnapshot(
  from: string,
  dir: string,
  input: Pick<SnapshotRecord, "runtime" | "rootfs_path" | "description" | "versions"> & {
    files: readonly string[];
  },
): Promise<number> {
  const { files, ...rest } = input;
  const { sizes, bytes } = await measureFiles(from, files);
  await completeFolder(from, files, RECORD, async (): Promise<SnapshotRecord> => {
    const rootfs_bytes = (await stat(rest.rootfs_path)).size;
    return { format: 1, ...rest, rootfs_bytes, sizes };
  });
  await publishFolder(from, dir);
  return bytes;
}

/** @throws DamagedFile */
export async function readSnapshot(dir: string, mayBlock = false): Promise<SnapshotRecord> {
  const record = await readRecord(join(dir, RECORD), recordSchema, mayBlock);
  return { ...record, rootfs_path: rootfsFrom(dir, record.rootfs_path) };
}

/** @throws DamagedFile unless `runtime` has made the snapshot, and its files have their sizes */
export async function readOwnSnapshot(
  dir: string,
  runtime: string,
  mayBlock = false,
): Promise<SnapshotRecord> {
  const record = await readSnapshot(dir, mayBlock);
  const refusal = (why: string) => new DamagedFile(join(dir, RECORD), why);
  if (record.runtime !== runtime) {
    throw refusal(`was made by ${record.runtime}, and this node uses ${runtime}`);
  }
  const files = Object.entries(record.sizes).map(([name, bytes]) => {
    if (!FILE_NAME.test(name)) throw refusal(`is damaged: ${name} is not a valid file name`);
    return { path: join(dir, name), bytes };
  });
  await assertSizes([...files, { path: record.rootfs_path, bytes: record.rootfs_bytes }], mayBlock);
  return record;
}

/** Converts the snapshot for a request. */
export const toSnapshotRequest = (dir: string, { sizes, description }: SnapshotRecord) => ({
  dir,
  files: Object.keys(sizes),
  description,
});
