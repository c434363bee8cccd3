/**
 * Starts a stopped sandbox from its disk. The disk is booted as a template is, and the
 * sandbox resumes from the resulting snapshot. So it can be paused, snapshotted and forked like any
 * other, and a failure at any point leaves its disk as it was.
 */
import { rm } from "node:fs/promises";
import { join } from "node:path";
import {
  AppError,
  errorText,
  isAppError,
  type DriverSandbox,
  type GuestSpec,
  type RuntimeDriver,
} from "../../../../domain/index.ts";
import { continueCommandLog } from "../../agent/command-log.ts";
import { mountVolumes } from "../../agent/guest-volumes.ts";
import { workFolder } from "../folders/snapshot-folders.ts";
import { findStoppedDisk, toIdleGuest, type StoppedDisk } from "../folders/stopped-disk.ts";
import type { VmRecord } from "../folders/vm-folder.ts";
import { onlineSize, roomToGrow } from "../guests/machine-size.ts";
import { repairVolumes } from "../guests/volumes.ts";
import type { WatchBoot } from "../hypervisor.ts";
import { readSnapshot } from "../folders/snapshot-record.ts";
import { bootTemplate } from "../snapshots/template-boot.ts";
import type { Supervisor } from "../supervision/supervisor.ts";
import { growOrWarn } from "./live-volumes.ts";
import { resumeFrom, type Resume } from "./resume.ts";
import type { Replacement } from "./rollback.ts";

interface Restart extends Omit<Resume, "record"> {
  readonly disk: StoppedDisk;
  /** Folder for the snapshot, which exists only meanwhile. */
  readonly bootDir: string;
  readonly isIdle: boolean;
  readonly watchDisk: WatchBoot;
  readonly volumes: NonNullable<VmRecord["sandbox"]["volumes"]>;
}

interface Restarted extends Replacement {
  /** The guest's names for the drives of its volumes, which are not mounted yet. */
  readonly drives: readonly string[];
}

const ignore = (): void => undefined;

/**
 * The caller holds the sandbox's lock.
 * @throws AppError restore_failed, or the signal's reason; the sandbox is still stopped then
 */
export async function restartSandbox(
  vms: Supervisor,
  input: Parameters<NonNullable<RuntimeDriver["restart"]>>[0],
  signal: AbortSignal,
): Promise<DriverSandbox> {
  const { sandboxId, guest, volumes = [], isIdle = false } = input;
  const { hypervisor, sandboxesDir } = vms.deps;
  const bootDir = join(sandboxesDir, `.boot-${sandboxId}`);
  const disk = await findStoppedDisk(hypervisor, sandboxId, vms.running.folder(sandboxId));
  const watchDisk = vms.disks.watchBoot({ sandboxId });
  return vms.withSwap(sandboxId, async (swap) => {
    await repairVolumes(volumes, hypervisor, signal);
    // Until the earlier connection is closed, it may still append to the log.
    await vms.agents.close(sandboxId);
    const started = await vms.work.during([bootDir, workFolder(bootDir)], () =>
      restartGuest({ ...swap, disk, guest, volumes, isIdle, bootDir, signal, watchDisk }),
    );
    const { vm, sandbox, drives } = started;
    vms.register(sandboxId, started);
    await vms.removeReplaced(sandboxId, swap.dirs);
    vms.noteDiskChange(sandbox);
    if (volumes.length === 0) return sandbox;
    const live = vms.live({ record: { ...disk.record, sandbox }, vm, agent: undefined, signal });
    try {
      await mountVolumes(
        await live.connect(),
        volumes,
        drives,
        isIdle ? toIdleGuest(guest) : guest,
      );
    } catch (error) {
      // Unlike `stop`, this keeps the disk.
      await vm.kill();
      throw error;
    }
    await growOrWarn(live);
    return sandbox;
  });
}

async function restartGuest(restart: Restart): Promise<Restarted> {
  const { deps, disk, bootDir, volumes } = restart;
  const began = deps.clock.monotonic();
  try {
    const snapshot = await bootDisk(restart);
    const boot_ms = Math.round(deps.clock.monotonic() - began);
    const { machine, ...files } = await readSnapshot(snapshot);
    const { volumes: _before, ...rest } = disk.record.sandbox;
    const record = {
      ...disk.record,
      sandbox: volumes.length === 0 ? rest : { ...rest, volumes },
      origin: { ...machine, ...files, versions: snapshot.versions },
    };
    const resumed = await resumeFrom(
      { ...restart, record },
      {
        dir: bootDir,
        failure: "could not be started, and is still stopped",
        prepare: continueCommandLog,
      },
    );
    const timings = { ...resumed.sandbox.timings, boot_ms };
    return { ...resumed, sandbox: { ...resumed.sandbox, timings }, drives: machine.volumeDrives };
  } finally {
    await rm(bootDir, { recursive: true, force: true }).catch(ignore);
  }
}

async function bootDisk({ deps, disk, guest, bootDir, isIdle, signal, watchDisk }: Restart) {
  const { hypervisor } = deps;
  const { sandbox, origin } = disk.record;
  const assets = await hypervisor.assets();
  const sized: GuestSpec = { ...guest, memoryMib: onlineSize(origin).memoryMib };
  try {
    return await bootTemplate({
      ...deps,
      templateId: sandbox.templateId,
      rootfsPath: origin.rootfsPath,
      disk: disk.location,
      guest: isIdle ? toIdleGuest(sized) : sized,
      maxSize: roomToGrow(origin),
      dir: bootDir,
      assets,
      signal,
      onLog: ignore,
      onStep: ignore,
      watchDisk,
    });
  } catch (cause) {
    signal.throwIfAborted();
    const what = `sandbox ${sandbox.sandboxId} could not be started, and is still stopped`;
    const hint = `\`templatecenter sandbox start --idle ${sandbox.sandboxId}\` leaves out its command`;
    const meta = { ...(isAppError(cause) ? cause.meta : {}), ...(isIdle ? {} : { hint }) };
    throw new AppError("restore_failed", `${what}: ${errorText(cause)}`, { meta });
  }
}
