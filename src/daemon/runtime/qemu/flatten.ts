/**
 * Makes a snapshot independent of other files: writes its disk to one raw file and replays the
 * filesystem's journal there. The saved guest must resume with its disk unchanged, because its
 * kernel has parts of the disk in memory. So the earlier content of replayed blocks is kept in an
 * overlay above the raw file. The memory becomes one full file.
 */
import { rename, rm } from "node:fs/promises";
import { join } from "node:path";
import {
  explainFailure,
  type ChunkSource,
  type DriverSnapshot,
  type ReadManifest,
  type RuntimeDriver,
} from "../../../domain/index.ts";
import { applyOverlay, keepBelow } from "../disk/qcow2-merge.ts";
import { writeOverlay } from "../disk/qcow2.ts";
import { copyRootfs } from "../disk/rootfs-file.ts";
import type { MemoryDigests } from "../memory/memory-digests.ts";
import { expandMemory } from "../vm/snapshots/expand-memory.ts";
import { completeSnapshot, readCompleteSnapshot } from "../vm/folders/snapshot-record.ts";
import { VM_FILES } from "./command.ts";
import { QEMU_FORMAT, ROOTFS_BACKING } from "./format.ts";
import { isClean, replayJournal, type ReplayDeps } from "./replay.ts";

/** @throws AppError snapshot_not_found, snapshot_failed, or the signal's reason */
export async function flattenDisk(
  snapshot: DriverSnapshot,
  to: string,
  deps: ReplayDeps & {
    readonly readManifest: ReadManifest;
    readonly digests: MemoryDigests;
    readonly keep: boolean;
    readonly chunks?: ChunkSource | undefined;
  },
  signal: AbortSignal,
): ReturnType<RuntimeDriver["flattenSnapshot"]> {
  const record = await readCompleteSnapshot(QEMU_FORMAT, snapshot);
  const { diskBytes, rootfsPath } = record;
  const disk = join(snapshot.dir, VM_FILES.disk);
  const dir = join(snapshot.dir, "replay");
  try {
    await copyRootfs(rootfsPath, to, deps.chunks, signal);
    await applyOverlay(disk, to, diskBytes, { signal });
    await rm(`${disk}.new`, { force: true });
    if (await isClean(to)) {
      if (!deps.keep) await writeOverlay(`${disk}.new`, diskBytes, ROOTFS_BACKING);
    } else {
      const played = await replayJournal(deps, { rootfsPath: to, diskBytes, dir }, signal);
      if (!deps.keep) {
        await keepBelow(played, to, `${disk}.new`, diskBytes, ROOTFS_BACKING, { signal });
      }
      await applyOverlay(played, to, diskBytes, { signal });
      if (!(await isClean(to)))
        throw new Error("the filesystem is damaged: the kernel recorded errors in it");
    }
    if (deps.keep) return { snapshot, rootfs: await deps.readManifest(to, { signal }) };
    await rename(`${disk}.new`, disk);
    await expandMemory(snapshot.dir, deps.digests, signal);
    const bytes = await completeSnapshot(QEMU_FORMAT, snapshot.dir, { ...record, rootfsPath: to });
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
