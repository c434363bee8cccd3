/**
 * Pauses a sandbox: saves its memory, devices and disk while the guest stands still, after which
 * its process can end. Most of the memory is copied before, while the guest runs.
 */
import { mkdir, rename, rm } from "node:fs/promises";
import { join } from "node:path";
import { AppError } from "../../../domain/index.ts";
import { foldLayer } from "../qemu/disk-layer.ts";
import { freezeInto, type LiveSnapshot } from "./live-snapshot.ts";
import { PAUSED } from "../qemu/paused-folder.ts";
import { completeSnapshot, flush, workFolder } from "./snapshot.ts";

export type Pause = Omit<LiveSnapshot, "sync" | "snapshotId" | "dir" | "extra">;

/**
 * When this resolves, the state is complete and the guest stands still. After a failure it runs on.
 * @throws AppError snapshot_failed, or the signal's reason
 */
export async function pauseGuest(pause: Pause): Promise<void> {
  const { record, qmp, vmDir, signal, clock, log } = pause;
  const { sandboxId } = record.sandbox;
  const { origin } = record;
  if (origin === undefined) {
    throw new AppError("snapshot_failed", "the sandbox was started by a version without pauses");
  }
  const dir = join(vmDir, PAUSED);
  const work = workFolder(dir);
  const { diskBytes, rootfsPath, versions: _versions, ...shape } = origin;
  // Its volumes must have everything that was written, even if it is never resumed.
  const sync = (record.sandbox.volumes ?? []).length > 0;
  try {
    await rm(work, { recursive: true, force: true });
    await mkdir(work, { mode: 0o750 });
    signal.throwIfAborted();
    await freezeInto({ ...pause, sync, hold: true }, origin, work);
    await completeSnapshot(work, { shape, diskBytes, rootfsPath });
    signal.throwIfAborted();
    await rename(work, dir);
  } catch (cause) {
    await rm(work, { recursive: true, force: true }).catch(() => undefined);
    await qmp.execute("cont");
    await foldLayer(qmp, vmDir, clock).catch((error: unknown) => {
      // The next snapshot merges it first.
      const fields = { sandbox_id: sandboxId, err: error };
      log.warn("a sandbox's disk layer could not be merged", fields);
    });
    if (signal.aborted) throw signal.reason;
    const what = `sandbox ${sandboxId} could not be paused, and runs on`;
    throw new AppError("snapshot_failed", what, { cause });
  }
  // From here on nothing may fail: the sandbox is paused.
  await flush(vmDir).catch((error: unknown) => {
    log.warn("a paused sandbox may not survive a power cut", { sandbox_id: sandboxId, err: error });
  });
}
