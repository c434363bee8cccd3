/** Snapshots of an exec driver on disk: the executable's files and the daemon's record of them. */
import { lstat, readdir, stat } from "node:fs/promises";
import { join } from "node:path";
import { z } from "zod";
import { AppError } from "../../../domain/index.ts";
import { verifyFiles, readJson, rootfsFrom } from "../vm/folders/data-paths.ts";
import { FILE_NAME } from "./contract.ts";
import { completeFolder, publishFolder, versionsSchema } from "../vm/folders/snapshot-folders.ts";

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

/** Undefined when the record is missing or invalid. */
export async function readSnapshot(
  dir: string,
  mayBlock = false,
): Promise<SnapshotRecord | undefined> {
  try {
    const record = recordSchema.parse(await readJson(join(dir, RECORD), mayBlock));
    return { ...record, rootfs_path: rootfsFrom(dir, record.rootfs_path) };
  } catch {
    return undefined;
  }
}

/**
 * Explains why the snapshot cannot be used. Undefined when all files are intact, including the root
 * filesystem.
 */
export async function verifySnapshot(
  dir: string,
  runtime: string,
  mayBlock = false,
): Promise<string | undefined> {
  const record = await readSnapshot(dir, mayBlock);
  if (record === undefined) return `its ${RECORD} cannot be read`;
  if (record.runtime !== runtime)
    return `it was made by ${record.runtime}, and this node uses ${runtime}`;
  const files = Object.entries(record.sizes);
  const foreign = files.find(([name]) => !FILE_NAME.test(name));
  if (foreign !== undefined) return `${foreign[0]} is not a valid file name`;
  return verifyFiles(
    [
      ...files.map(([name, bytes]) => ({ name, path: join(dir, name), bytes })),
      { name: "its root filesystem", path: record.rootfs_path, bytes: record.rootfs_bytes },
    ],
    mayBlock,
  );
}

/** Converts the snapshot for a request. */
export const toSnapshotRequest = (dir: string, { sizes, description }: SnapshotRecord) => ({
  dir,
  files: Object.keys(sizes),
  description,
});
