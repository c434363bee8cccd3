/**
 * The folder of a disk. Its index is the only file that is ever replaced, so a disk changes in one
 * step, and files that the index does not list are left from interrupted work.
 *
 *   index.json    the size of the disk, and its files from the top
 *   HEX.layer     a sealed layer, named by its digest
 *   overlays/ID   an overlay; the only files that QEMU may write
 *   writer.json   the process that has last been given the disk to write, if it is a volume
 */
import { existsSync, readFileSync, statSync } from "node:fs";
import { mkdir, readdir, rename, rm, writeFile } from "node:fs/promises";
import { dirname, join } from "node:path";
import { z } from "zod";
import {
  allEnded,
  isNoFile,
  noneIfMissing,
  toDamagedFile,
  type FileManifest,
  type StoredFile,
} from "../../domain/index.ts";
import { removeDurably, syncFolder } from "../../system/durable.ts";
import { linkOrCopy } from "../../system/files/file-copy.ts";
import type { DiskFile } from "./file-reader.ts";
import { readFlatFiles, type FlatFile } from "./flat-files.ts";
import { layerName, parseLayerName } from "./layer-file.ts";
import type { ChunkMacs } from "./mac-file.ts";
import { writeOverlay } from "./qcow2.ts";

export const DISK_INDEX = "index.json";
export const OVERLAYS = "overlays";
export const WRITER = "writer.json";

export interface DiskLocation {
  readonly dir: string;
  /** The files that make up the disk while it has no folder, topmost first. */
  readonly flatFiles: readonly FlatFile[];
}

export interface DiskEntry extends DiskFile {
  /** Its path within a disk's folder. `path` may lead elsewhere until the disk is written. */
  readonly name: string;
  /** The size of a file that never changes. */
  readonly bytes?: number | undefined;
  /** The file is that of the template, snapshot or original that the sandbox was started from. */
  readonly isInherited?: boolean | undefined;
  /**
   * The `bootMark` of an overlay that may not be flushed. After another boot it may be cut short.
   */
  readonly boot?: string | undefined;
  /** Those of a layer that was just sealed. The index does not have them. */
  readonly macs?: ChunkMacs | undefined;
}

export interface Disk {
  readonly sizeBytes: number;
  /** Topmost first. */
  readonly files: readonly DiskEntry[];
  /** The disk has no folder yet. */
  readonly isFlat?: boolean;
}

const indexSchema = z.object({
  format: z.literal(1),
  size_bytes: z.int().nonnegative(),
  files: z.array(
    z.object({
      name: z.string().regex(/^(overlays\/)?\w[\w.:-]*$/),
      kind: z.enum(["overlay", "layer", "qcow2", "raw"]),
      bytes: z.int().optional(),
      inherited: z.boolean().optional(),
      boot: z.string().optional(),
    }),
  ),
});

export const isLayer = ({ kind }: DiskFile): boolean => kind === "layer";
export const isOverlay = ({ kind }: DiskFile): boolean => kind === "overlay";
export const isFlatFile = ({ kind }: DiskFile): boolean => kind === "qcow2" || kind === "raw";

export const toLayerEntry = (path: string, { digest, manifest }: FileManifest): DiskEntry => ({
  path,
  kind: "layer",
  name: layerName(digest),
  bytes: manifest.sizeBytes,
});

export const toNames = (files: readonly DiskEntry[]): string[] => files.map(({ name }) => name);

/** Returns the position at which files with these names follow each other, or -1. */
export const findAdjacent = (files: readonly DiskEntry[], names: readonly string[]): number =>
  files.findIndex((_, start) => names.every((name, at) => files[start + at]?.name === name));

export const listLayers = ({ files }: Pick<Disk, "files">): StoredFile[] =>
  files.filter(isLayer).map(({ path, name }) => ({ path, digest: parseLayerName(name) }));

/**
 * Synchronous, because the index is small, and is read to measure every running guest.
 * @throws DamagedFile
 */
export function readDisk({ dir, flatFiles }: DiskLocation): Disk {
  const path = join(dir, DISK_INDEX);
  try {
    const { size_bytes: sizeBytes, files } = indexSchema.parse(
      JSON.parse(readFileSync(path, "utf8")),
    );
    return {
      sizeBytes,
      files: files.map(({ inherited, ...file }) => ({
        ...file,
        path: join(dir, file.name),
        isInherited: inherited,
      })),
    };
  } catch (error) {
    const flat = isNoFile(error) && !existsSync(dir) ? readFlatFiles(flatFiles) : undefined;
    if (flat === undefined) throw toDamagedFile(path, error);
    return { ...flat, isFlat: true };
  }
}

const encodeIndex = ({ sizeBytes, files }: Disk): string =>
  JSON.stringify({
    format: 1,
    size_bytes: sizeBytes,
    files: files.map(({ name, kind, bytes, isInherited, boot }) => ({
      name,
      kind,
      bytes,
      inherited: isInherited,
      boot,
    })),
  } satisfies z.infer<typeof indexSchema>);

/** Links the files into the folder. An overlay without a path is created. @returns the new paths */
async function addFiles(dir: string, { sizeBytes, files }: Disk): Promise<string[]> {
  await mkdir(join(dir, OVERLAYS), { mode: 0o700 }).catch(ignoreExisting);
  const added = files.filter(({ path, name }) => path !== join(dir, name));
  await allEnded(
    added.map(({ path, name }) =>
      path === "" ? writeOverlay(join(dir, name), sizeBytes) : linkOver(path, join(dir, name)),
    ),
  );
  return added.map(({ name }) => join(dir, name));
}

/** A file that has the name already may be damaged, or be left from an interrupted change. */
async function linkOver(from: string, to: string): Promise<void> {
  try {
    return await linkOrCopy(from, to);
  } catch (error) {
    ignoreExisting(error);
  }
  await rm(`${to}.new`, { force: true });
  await linkOrCopy(from, `${to}.new`);
  await rename(`${to}.new`, to);
}

function ignoreExisting(error: unknown): void {
  if ((error as NodeJS.ErrnoException).code !== "EEXIST") throw error;
}

/** Together, so that the file system commits its journal once. */
const flushAll = (paths: readonly string[]) => allEnded(paths.map(syncFolder));

/** Creates a disk within a folder that its owner has yet to complete. Flushes nothing. */
export async function createDiskFolder(dir: string, disk: Disk): Promise<Disk> {
  await mkdir(dir, { mode: 0o700 });
  return replaceDiskFiles(dir, disk);
}

/** Like `createDiskFolder`, in a folder that exists because a VM's rights are bound to it. */
export async function replaceDiskFiles(dir: string, disk: Disk): Promise<Disk> {
  await allEnded<unknown>([
    addFiles(dir, disk),
    writeFile(join(dir, DISK_INDEX), encodeIndex(disk), { mode: 0o600 }),
  ]);
  return {
    sizeBytes: disk.sizeBytes,
    files: disk.files.map((file) => ({ ...file, path: join(dir, file.name) })),
  };
}

/** @param withLayers false if the layers are known to be flushed */
export async function flushDisk(location: DiskLocation, withLayers = true): Promise<void> {
  const { files, isFlat = false } = readDisk(location);
  const own = isFlat ? [] : [DISK_INDEX, OVERLAYS, "."].map((name) => join(location.dir, name));
  await flushAll([
    ...files.flatMap((file) => (withLayers || !isLayer(file) ? file.path : [])),
    ...own,
  ]);
}

/** Creates or changes a disk in one durable step. `removeUnlisted` should follow. */
export async function commitDisk(dir: string, disk: Disk): Promise<void> {
  if (existsSync(dir)) {
    const [index, scratch] = [join(dir, DISK_INDEX), join(dir, `${DISK_INDEX}.new`)];
    const added = await addFiles(dir, disk);
    await writeFile(scratch, encodeIndex(disk), { mode: 0o600 });
    await flushAll([scratch, ...added, ...new Set(added.map((path) => dirname(path)))]);
    await rename(scratch, index);
    return syncFolder(dir);
  }
  const work = `${dir}.new`;
  await rm(work, { recursive: true, force: true });
  try {
    await createDiskFolder(work, disk);
    await flushDisk({ dir: work, flatFiles: [] });
    await rename(work, dir);
  } finally {
    await rm(work, { recursive: true, force: true });
  }
  await syncFolder(dirname(dir));
}

/** Removes the files that the disk has replaced, and those of interrupted changes. */
export async function removeUnlisted(location: DiskLocation): Promise<void> {
  const { dir, flatFiles } = location;
  const { files, isFlat } = readDisk(location);
  if (isFlat === true) return;
  const listed = new Set(files.map(({ name }) => name));
  const names = await readdir(dir, { recursive: true });
  const isOwn = (name: string) => /^overlays\/|\.(layer|qcow2|ext4|new)$/.test(name);
  const unlisted = [
    ...names.filter((name) => isOwn(name) && !listed.has(name)).map((name) => join(dir, name)),
    // A VM may know flat files by these names, so the names stay while the disk has such a file.
    ...(files.some(isFlatFile) ? [] : flatFiles.map(({ path }) => path).filter(existsSync)),
  ];
  if (unlisted.length === 0) return;
  // A power cut must not bring back an index that lists these files.
  await flushAll([dir, dirname(dir)]);
  await allEnded(unlisted.map((path) => rm(path, { force: true })));
}

/** Removes the folder in one durable step. */
export async function removeDiskFolder(dir: string): Promise<void> {
  const gone = `${dir}.gone`;
  await rm(gone, { recursive: true, force: true });
  await rename(dir, gone).catch(noneIfMissing);
  await removeDurably(gone);
}

/** Sums up the space that the files take. A missing file takes none. */
export const measureFiles = (files: readonly Pick<DiskFile, "path">[]): number =>
  files.reduce(
    (sum, { path }) => sum + (statSync(path, { throwIfNoEntry: false })?.blocks ?? 0) * 512,
    0,
  );
