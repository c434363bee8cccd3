/**
 * Turns a running sandbox into a snapshot: saves its state, merges its disk into one file,
 * publishes it.
 */
import { mkdir, rm } from "node:fs/promises";
import { join } from "node:path";
import type { Duplex } from "node:stream";
import {
  AppError,
  type Clock,
  type DriverSnapshot,
  type Log,
  type Random,
} from "../../../domain/index.ts";
import { mergeOverlays } from "../disk/qcow2-merge.ts";
import { ORIGIN_FILES, VM_FILES } from "../qemu/command.ts";
import { foldLayer } from "../qemu/disk-layer.ts";
import { freeze, type Frozen } from "../qemu/freeze.ts";
import { hasLink } from "../guest/guest-agent.ts";
import type { GuestLink } from "../agent/agent-connection.ts";
import { syncGuest, syncLinked } from "./guest-sync.ts";
import type { Qmp } from "../qemu/qmp.ts";
import type { Origin, VmRecord } from "./vm-folder.ts";
import { publishSnapshot, ROOTFS_BACKING, workFolder } from "./snapshot.ts";

const MEBIBYTE = 1_048_576;

export interface LiveSnapshot {
  readonly record: VmRecord;
  readonly qmp: Qmp;
  readonly vmDir: string;
  readonly agent: Duplex | undefined;
  /** Connects to the agent of a guest that has a link. */
  readonly link: () => Promise<GuestLink>;
  /** Whether to ask the guest to flush its filesystems first. */
  readonly sync: boolean;
  readonly snapshotId: string;
  /** Final folder of the snapshot, which is first made under a temporary name. */
  readonly dir: string;
  /** Versions of this host's QEMU, added to those that the guest was booted with. */
  readonly extra: Readonly<Record<string, string>>;
  readonly clock: Clock;
  readonly random: Random;
  readonly log: Log;
  readonly signal: AbortSignal;
  readonly onStep: (step: string) => void;
}

/**
 * The sandbox keeps running in any case.
 * @throws AppError snapshot_failed, or the signal's reason
 */
export async function snapshotLive(live: LiveSnapshot): Promise<DriverSnapshot> {
  const { record, clock, signal, vmDir, qmp } = live;
  const { origin } = record;
  if (origin === undefined) {
    throw new AppError("snapshot_failed", "the sandbox was started by a version without snapshots");
  }
  const began = clock.monotonic();
  const work = workFolder(live.dir);
  await rm(work, { recursive: true, force: true });
  await mkdir(work, { recursive: true, mode: 0o750 });
  try {
    signal.throwIfAborted();
    const { unsynced, ...frozen } = await freezeInto(live, origin, work);
    signal.throwIfAborted();
    const { diskBytes, rootfsPath, versions: _versions, ...shape } = origin;
    const bytes = await publishSnapshot(work, live.dir, { shape, diskBytes, rootfsPath });
    // A name that depended on the host's kernel: `live.extra` has it where there is no better one.
    const { cpu_model: _former, ...extra } = origin.versions.extra;
    return {
      templateId: record.sandbox.templateId,
      snapshotId: live.snapshotId,
      driver: "qemu",
      dir: live.dir,
      versions: { ...origin.versions, extra: { ...extra, ...live.extra } },
      bytes,
      ...(unsynced === "" ? {} : { unsynced }),
      timings: {
        pause_ms: tenths(frozen.pauseMs),
        live_ms: tenths(frozen.liveMs),
        total_ms: tenths(clock.monotonic() - began),
      },
    };
  } catch (cause) {
    await rm(work, { recursive: true, force: true });
    if (signal.aborted) throw signal.reason;
    const what = `sandbox ${record.sandbox.sandboxId} could not be snapshotted`;
    throw new AppError("snapshot_failed", what, { cause });
  } finally {
    await foldLayer(qmp, vmDir, clock).catch((error: unknown) => {
      // The next snapshot merges it first.
      const { sandboxId } = record.sandbox;
      live.log.warn("a sandbox's disk layer could not be merged", {
        sandbox_id: sandboxId,
        err: error,
      });
    });
  }
}

/**
 * Saves memory, devices and disk as of one moment into the folder `work`.
 * @param live.hold leaves the guest standing still after a success
 */
export async function freezeInto(
  live: Omit<LiveSnapshot, "snapshotId" | "dir" | "extra"> & { readonly hold?: boolean },
  origin: Origin,
  work: string,
): Promise<Frozen & { readonly unsynced: string }> {
  const { qmp, vmDir, clock, signal, onStep, hold = false } = live;
  const { diskBytes } = origin;
  await foldLayer(qmp, vmDir, clock);
  onStep("copying memory while the guest runs");
  const { pid } = live.record.process;
  const memoryBytes = origin.memoryMib * MEBIBYTE;
  let unsynced = "";
  const beforePause = async () => {
    if (live.sync) unsynced = await flush(live, origin);
  };
  const frozen = await freeze({
    qmp,
    pid,
    vmDir,
    memoryBytes,
    diskBytes,
    beforePause,
    to: work,
    clock,
    signal,
    hold,
  });
  onStep(`the guest was paused for ${tenths(frozen.pauseMs)} ms; copying its disk`);
  const layers = [VM_FILES.disk, ORIGIN_FILES.disk].map((name) => join(vmDir, name));
  await mergeOverlays(layers, join(work, VM_FILES.disk), diskBytes, ROOTFS_BACKING, { signal });
  return { ...frozen, unsynced };
}

/** Returns a blank, or the reason why the guest did not flush. */
async function flush(
  live: Omit<LiveSnapshot, "snapshotId" | "dir" | "extra">,
  { versions }: Origin,
): Promise<string> {
  const { clock, onStep } = live;
  const began = clock.monotonic();
  const agentVersion = versions.agent_version;
  const unsynced = hasLink(agentVersion)
    ? await syncLinked(live)
    : await syncGuest({ ...live, agentVersion });
  const took = Math.round(clock.monotonic() - began);
  onStep(unsynced === "" ? `the guest flushed its filesystems in ${took} ms` : unsynced);
  return unsynced;
}

const tenths = (milliseconds: number): number => Math.round(milliseconds * 10) / 10;
