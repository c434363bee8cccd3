/**
 * Makes a snapshot's disk a root filesystem, with its journal replayed: as one raw file, or as the
 * chunks that differ from the earlier root filesystem. The saved guest must resume with its disk
 * unchanged, because its kernel has parts of the disk in memory. So the earlier content of replayed
 * blocks is kept in a layer above the result. The files of saved volumes are copied into the
 * result, for the nodes that boot it.
 */
import { open, rm } from "node:fs/promises";
import { join } from "node:path";
import {
  DamagedFile,
  explainFailure,
  isAppError,
  parseWholeFilePath,
  slices,
  type DriverSnapshot,
  type ReadManifest,
  type RuntimeDriver,
} from "../../../domain/index.ts";
import { writeExactly } from "../../../system/durable.ts";
import {
  isLayer,
  readDisk,
  toLayerEntry,
  type Disk,
  type DiskEntry,
} from "../../disk/disk-folder.ts";
import { DamagedLayer } from "../../disk/layer-file.ts";
import {
  listChangedRuns,
  mergeToLayer,
  mergeToRaw,
  type MergeInput,
} from "../../disk/merge-files.ts";
import { CLUSTER } from "../../disk/qcow2.ts";
import { readSuperblock } from "../../disk/superblock.ts";
import { markTemplateLayer } from "../../memory/saved-memory.ts";
import { listSavedDisks } from "../../vm/folders/saved-volumes.ts";
import { snapshotDisk } from "../../vm/folders/vm-folder.ts";
import { completeSnapshot, readCompleteSnapshot } from "../../vm/folders/snapshot-record.ts";
import type { SnapshotRecord } from "../../vm/hypervisor.ts";
import { QEMU_FORMAT } from "../format.ts";
import { replayJournal, type ReplayDeps } from "./replay.ts";
import { toRootfsFile } from "./rootfs-node.ts";

type FileInput = Parameters<RuntimeDriver["flattenSnapshot"]>[0];
type ChangesInput = Parameters<NonNullable<RuntimeDriver["flattenChanges"]>>[0];

const DAMAGED = "the filesystem is damaged: the kernel recorded errors in it";
/** Chunks of the earlier root filesystem that are read at once. */
const STEP_CHUNKS = 32;

/** @throws AppError snapshot_not_found, snapshot_failed, or the signal's reason */
export async function flattenDisk(
  input: FileInput,
  deps: ReplayDeps & {
    readonly readManifest: ReadManifest;
    /** Writes a root file system to a new sparse file. */
    readonly copyRootfs: (path: string, to: string, signal: AbortSignal) => Promise<void>;
  },
  signal: AbortSignal,
): ReturnType<RuntimeDriver["flattenSnapshot"]> {
  const { snapshot, to, keep = false } = input;
  const record = await readCompleteSnapshot(QEMU_FORMAT, snapshot);
  const { diskBytes: sizeBytes, rootfsPath } = record;
  const { layeredDisks: disks } = deps;
  const [io, location, dir] = [disks.deps, snapshotDisk(snapshot.dir), replayFolder(snapshot)];
  const raw = { files: [{ path: to, kind: "raw" }], sizeBytes, signal } as const;
  try {
    await disks.check(location);
    await deps.copyRootfs(rootfsPath, to, signal);
    await disks.read(location, ({ files }) => mergeToRaw(io, { ...raw, files }, to, "over"));
    const kept: DiskEntry[] = [];
    const volumes = listVolumes(input, record);
    if (volumes.length > 0 || !(await isClean(deps, raw))) {
      const { files } = await replayJournal(
        deps,
        { disk: { sizeBytes, files: [] }, rootfs: { path: to }, dir, volumes },
        signal,
      );
      if (!keep) kept.push(await keepReplaced(deps, raw, files, dir));
      await mergeToRaw(io, { ...raw, files }, to, "over");
      if (!(await isClean(deps, raw))) throw new Error(DAMAGED);
    }
    const flat = keep
      ? snapshot
      : await rebase(deps, snapshot, { ...record, rootfsPath: to }, kept);
    return { snapshot: flat, rootfs: await deps.readManifest(to, { signal }) };
  } catch (cause) {
    await rm(to, { force: true });
    signal.throwIfAborted();
    throw explain(snapshot, cause);
  } finally {
    await rm(dir, { recursive: true, force: true });
  }
}

/** @throws AppError snapshot_not_found, snapshot_failed, those of the target; the signal's reason */
export async function flattenChanges(
  input: ChangesInput,
  deps: ReplayDeps,
  signal: AbortSignal,
): Promise<DriverSnapshot> {
  const { snapshot, target, keep = false } = input;
  const record = await readCompleteSnapshot(QEMU_FORMAT, snapshot);
  const { layeredDisks: disks } = deps;
  const [location, dir] = [snapshotDisk(snapshot.dir), replayFolder(snapshot)];

  async function storeChanges(written: Disk) {
    const parent = parseWholeFilePath(record.rootfsPath)?.digest;
    if (parent === undefined) throw new Error("its root filesystem is no artifact");
    const volumes = listVolumes(input, record);
    let disk = written;
    if (volumes.length > 0 || !(await isClean(deps, written))) {
      const rootfs = await toRootfsFile(record.rootfsPath);
      disk = await replayJournal(deps, { disk: written, rootfs, dir, volumes }, signal);
      if (!(await isClean(deps, disk))) throw new Error(DAMAGED);
    }
    const runs = await listChangedRuns(disks.deps, { ...disk, signal });
    const rootfsPath = await target.store(parent, runs).catch((error: unknown) => {
      const isNamed = ({ name }: DiskEntry) =>
        error instanceof DamagedFile && error.message.includes(name);
      const layer = written.files.filter(isLayer).find(isNamed);
      throw layer === undefined ? error : new DamagedLayer(layer.path);
    });
    if (keep || disk === written) return { rootfsPath, kept: [] };
    const replayed = disk.files.slice(0, 1);
    const part = { path: join(dir, "parent"), kind: "raw" } as const;
    await copyBelow(deps, { ...disk, files: replayed, signal }, part.path, (indexes) =>
      target.readParent(parent, indexes),
    );
    const before = { ...written, files: [...written.files, part], signal };
    return { rootfsPath, kept: [await keepReplaced(deps, before, replayed, dir)] };
  }

  try {
    await disks.check(location);
    const { rootfsPath, kept } = await disks.read(location, storeChanges);
    return keep ? snapshot : await rebase(deps, snapshot, { ...record, rootfsPath }, kept);
  } catch (cause) {
    signal.throwIfAborted();
    // Its code may leave the job to another node.
    throw isAppError(cause) ? cause : explain(snapshot, cause);
  } finally {
    await rm(dir, { recursive: true, force: true });
  }
}

const replayFolder = ({ dir }: DriverSnapshot): string => join(dir, "replay");

const isClean = async ({ layeredDisks }: ReplayDeps, disk: MergeInput): Promise<boolean> =>
  (await readSuperblock(layeredDisks.deps, disk))?.isClean === true;

function explain({ snapshotId, templateId }: DriverSnapshot, cause: unknown): Error {
  const what = `the disk of ${snapshotId ?? templateId} could not be written out`;
  return explainFailure("snapshot_failed", what, cause);
}

const listVolumes = (
  { snapshot, volumePaths = [] }: Pick<FileInput, "snapshot" | "volumePaths">,
  record: SnapshotRecord,
) =>
  listSavedDisks(snapshot.dir, record).map((saved, slot) => ({
    disk: readDisk(saved),
    paths: volumePaths[slot] ?? [],
  }));

/** Writes a sparse raw file with those chunks of a root filesystem that the files hide. */
async function copyBelow(
  { layeredDisks }: ReplayDeps,
  above: MergeInput,
  to: string,
  read: (indexes: readonly number[]) => Promise<readonly Uint8Array[]>,
): Promise<void> {
  const hidden = (await listChangedRuns(layeredDisks.deps, above)).flatMap(({ index, count }) =>
    Array.from({ length: count }, (_, at) => index + at),
  );
  const zeros = Buffer.alloc(CLUSTER);
  const file = await open(to, "wx", 0o600);
  try {
    await file.truncate(above.sizeBytes);
    for (const indexes of slices(hidden, STEP_CHUNKS)) {
      above.signal?.throwIfAborted();
      for (const [at, chunk] of (await read(indexes)).entries()) {
        if (!zeros.equals(chunk)) await writeExactly(file, chunk, (indexes[at] ?? 0) * CLUSTER);
      }
    }
  } finally {
    await file.close();
  }
}

/** Writes a layer with the clusters of `before` that the replay has replaced. */
async function keepReplaced(
  { layeredDisks: disks }: ReplayDeps,
  before: MergeInput,
  replayed: readonly DiskEntry[],
  dir: string,
): Promise<DiskEntry> {
  const path = join(dir, "replaced");
  const mask = { files: replayed, keeps: "hidden" } as const;
  const layer = await mergeToLayer(disks.deps, { ...before, mask, salt: disks.newId() }, path);
  return toLayerEntry(path, layer);
}

/** Puts the snapshot's disk on the record's root filesystem, and marks its memory as a template's. */
async function rebase(
  { layeredDisks }: ReplayDeps,
  snapshot: DriverSnapshot,
  record: SnapshotRecord,
  files: readonly DiskEntry[],
): Promise<DriverSnapshot> {
  await layeredDisks.replace(snapshotDisk(snapshot.dir), { sizeBytes: record.diskBytes, files });
  await markTemplateLayer(snapshot.dir);
  const bytes = await completeSnapshot({ format: QEMU_FORMAT, layeredDisks }, snapshot.dir, record);
  return { ...snapshot, bytes };
}
