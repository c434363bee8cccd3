/** Turns a running sandbox into a snapshot: saves its VM, and publishes the files. */
import { rm } from "node:fs/promises";
import { explainFailure, type DriverSnapshot } from "../../../../domain/index.ts";
import { supportsConnections } from "../../guest/guest-agent.ts";
import { resetFolder, roundTiming, workFolder } from "../folders/snapshot-folders.ts";
import { toSnapshotRecord, type BackingSnapshot } from "../folders/vm-folder.ts";
import { syncGuest, syncLegacyGuest } from "../guests/guest-sync.ts";
import type { SaveTimings } from "../hypervisor.ts";
import type { LiveSandbox } from "../supervision/supervisor.ts";
import { publishSnapshot } from "../folders/snapshot-record.ts";

/**
 * The sandbox keeps running in any case.
 * @param input.dir final folder of the snapshot, which is first made under a temporary name
 * @param input.sync whether to ask the guest to flush its filesystems first
 * @throws AppError snapshot_failed, or the signal's reason
 */
export async function snapshotLive(
  live: LiveSandbox,
  { snapshotId, dir, sync }: { snapshotId: string; dir: string; sync: boolean },
): Promise<DriverSnapshot> {
  const { record, clock, signal, hypervisor } = live;
  const { origin: backing } = record;
  const began = clock.monotonic();
  const work = workFolder(dir);
  await resetFolder(work);
  try {
    signal.throwIfAborted();
    const saved = await saveVm(live, backing, { to: work, sync, staySuspended: false });
    signal.throwIfAborted();
    const bytes = await publishSnapshot(hypervisor.format, work, dir, toSnapshotRecord(backing));
    return {
      templateId: record.sandbox.templateId,
      snapshotId,
      driver: hypervisor.format.driver,
      dir,
      versions: await readVersions(live),
      bytes,
      ...(saved.unsynced === "" ? {} : { unsynced: saved.unsynced }),
      timings: {
        pause_ms: roundTiming(saved.pauseMs),
        live_ms: roundTiming(saved.liveMs),
        total_ms: roundTiming(clock.monotonic() - began),
      },
    };
  } catch (cause) {
    await rm(work, { recursive: true, force: true });
    if (signal.aborted) throw signal.reason;
    const what = `sandbox ${record.sandbox.sandboxId} could not be snapshotted`;
    throw explainFailure("snapshot_failed", what, cause);
  } finally {
    await settleDisk(live);
  }
}

/** A VM that an earlier release has started lacks the record of what it runs with. */
async function readVersions({ record: { origin }, hypervisor }: LiveSandbox) {
  if ("cpu_features" in origin.versions.extra) return origin.versions;
  return (await hypervisor.launcher()).restoreVersions(origin.versions, origin);
}

interface SaveOptions {
  readonly to: string;
  readonly sync: boolean;
  readonly staySuspended: boolean;
  /** Called after the guest has flushed. */
  readonly beforeSuspend?: () => Promise<void>;
}

/** Saves memory, devices and disk as of one moment into the folder `to`. */
export async function saveVm(
  live: LiveSandbox,
  backing: BackingSnapshot,
  { to, sync, staySuspended, beforeSuspend }: SaveOptions,
): Promise<SaveTimings & { readonly unsynced: string }> {
  let unsynced = "";
  const timings = await live.vm.save({
    to,
    backing: toSnapshotRecord(backing),
    digests: live.hypervisor.memoryDigests,
    staySuspended,
    async beforeSuspend() {
      if (sync) unsynced = await flushGuest(live, backing.versions.agent_version);
      await beforeSuspend?.();
    },
    signal: live.signal,
    onStep: live.onStep,
  });
  return { ...timings, unsynced };
}

/** A failure is only logged: the next snapshot settles the disk first. */
export async function settleDisk({ vm, record, log }: LiveSandbox): Promise<void> {
  await vm.settleDisk().catch((error: unknown) => {
    const fields = { sandbox_id: record.sandbox.sandboxId, err: error };
    log.warn("a sandbox's disk layer could not be merged", fields);
  });
}

/** Returns a blank, or the reason why the guest did not flush. */
export async function flushGuest(live: LiveSandbox, agentVersion: string): Promise<string> {
  const { clock, onStep } = live;
  const began = clock.monotonic();
  const unsynced = supportsConnections(agentVersion)
    ? await syncGuest(live)
    : await syncLegacyGuest({ ...live, agentVersion });
  const took = Math.round(clock.monotonic() - began);
  onStep(unsynced === "" ? `the guest flushed its filesystems in ${took} ms` : unsynced);
  return unsynced;
}
