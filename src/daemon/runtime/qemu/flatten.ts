/**
 * Makes a snapshot independent of other files: writes its disk to one raw file and replays the
 * filesystem's journal there. The saved guest must resume with its disk unchanged, because its
 * kernel has parts of the disk in memory. So the earlier content of replayed blocks is kept in a
 * layer above the raw file. The memory becomes one full file. The files of saved volumes are copied
 * into the raw file, for the nodes that boot that file.
 */
import { rm } from "node:fs/promises";
import { join } from "node:path";
import {
  explainFailure,
  type ChunkSource,
  type ReadManifest,
  type RuntimeDriver,
} from "../../../domain/index.ts";
import { readDisk, toLayerEntry, type DiskEntry } from "../disk/disk-folder.ts";
import { mergeToLayer, mergeToRaw } from "../disk/merge-files.ts";
import { copyRootfs } from "../disk/rootfs-file.ts";
import { readSuperblock } from "../disk/superblock.ts";
import type { MemoryDigests } from "../memory/memory-digests.ts";
import { listSavedDisks } from "../vm/folders/saved-volumes.ts";
import { snapshotDisk } from "../vm/folders/vm-folder.ts";
import { expandMemory } from "../vm/snapshots/expand-memory.ts";
import { completeSnapshot, readCompleteSnapshot } from "../vm/folders/snapshot-record.ts";
import { QEMU_FORMAT } from "./format.ts";
import { replayJournal, type ReplayDeps } from "./replay.ts";

/** @throws AppError snapshot_not_found, snapshot_failed, or the signal's reason */
export async function flattenDisk(
  { snapshot, to, keep = false, volumePaths = [] }: Parameters<RuntimeDriver["flattenSnapshot"]>[0],
  deps: ReplayDeps & {
    readonly readManifest: ReadManifest;
    readonly digests: MemoryDigests;
    readonly chunks?: ChunkSource | undefined;
  },
  signal: AbortSignal,
): ReturnType<RuntimeDriver["flattenSnapshot"]> {
  const record = await readCompleteSnapshot(QEMU_FORMAT, snapshot);
  const { diskBytes: sizeBytes, rootfsPath } = record;
  const { layeredDisks: disks } = deps;
  const [io, location] = [disks.deps, snapshotDisk(snapshot.dir)];
  const dir = join(snapshot.dir, "replay");
  const raw = { files: [{ path: to, kind: "raw" }], sizeBytes, signal } as const;
  const isClean = async () => (await readSuperblock(io, raw))?.isClean === true;
  try {
    await disks.check(location);
    await copyRootfs(rootfsPath, to, deps.chunks, signal);
    await disks.read(location, ({ files }) => mergeToRaw(io, { ...raw, files }, to, "over"));
    const kept: DiskEntry[] = [];
    const volumes = listSavedDisks(snapshot.dir, record).map((saved, slot) => ({
      disk: readDisk(saved),
      paths: volumePaths[slot] ?? [],
    }));
    if (volumes.length > 0 || !(await isClean())) {
      const { files } = await replayJournal(
        deps,
        { disk: { sizeBytes, files: [] }, rootfs: { path: to }, dir, volumes },
        signal,
      );
      if (!keep) {
        const path = join(dir, "replaced");
        const input = { ...raw, mask: { files, keeps: "hidden" }, salt: disks.newId() } as const;
        kept.push(toLayerEntry(path, await mergeToLayer(io, input, path)));
      }
      await mergeToRaw(io, { ...raw, files }, to, "over");
      if (!(await isClean()))
        throw new Error("the filesystem is damaged: the kernel recorded errors in it");
    }
    if (keep) return { snapshot, rootfs: await deps.readManifest(to, { signal }) };
    await disks.replace(location, { sizeBytes, files: kept });
    await expandMemory(snapshot.dir, deps.digests, signal);
    const bytes = await completeSnapshot(
      { format: QEMU_FORMAT, layeredDisks: disks },
      snapshot.dir,
      { ...record, rootfsPath: to },
    );
    return { snapshot: { ...snapshot, bytes }, rootfs: await deps.readManifest(to, { signal }) };
  } catch (cause) {
    await rm(to, { force: true });
    if (signal.aborted) throw signal.reason;
    const what = `the disk of ${snapshot.snapshotId ?? snapshot.templateId} could not be written out`;
    throw explainFailure("snapshot_failed", what, cause);
  } finally {
    await rm(dir, { recursive: true, force: true });
  }
}
