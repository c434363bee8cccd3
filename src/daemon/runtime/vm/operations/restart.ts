/**
 * Starts a stopped sandbox from its disk. A copy of the disk is booted as a template is, and the
 * sandbox resumes from the resulting snapshot. So it can be paused, snapshotted and forked like any
 * other, and a failure at any point leaves its disk as it was.
 */
import { rm } from "node:fs/promises";
import { AppError, errorText, isAppError, type GuestSpec } from "../../../../domain/index.ts";
import { continueCommandLog } from "../../agent/command-log.ts";
import { onlineSize, roomToGrow } from "../guests/machine-size.ts";
import { resumeFrom, type Resume } from "./pause.ts";
import type { Replacement } from "./rollback.ts";
import { readSnapshot } from "../snapshots/snapshot.ts";
import { toIdleGuest, type StoppedDisk } from "../folders/stopped-disk.ts";
import { bootTemplate } from "../snapshots/template-boot.ts";
import type { VmRecord } from "../folders/vm-folder.ts";

export interface Restart extends Omit<Resume, "record"> {
  readonly disk: StoppedDisk;
  /** Folder for the snapshot, which exists only meanwhile. */
  readonly bootDir: string;
  readonly isIdle: boolean;
  readonly volumes: NonNullable<VmRecord["sandbox"]["volumes"]>;
}

export interface Restarted extends Replacement {
  /** The guest's names for the drives of its volumes, which are not mounted yet. */
  readonly drives: readonly string[];
}

const ignore = (): void => undefined;

/**
 * Leaves the sandbox's earlier folder in `dirs.gone`, for the caller to remove.
 * @throws AppError restore_failed, or the signal's reason; the sandbox is still stopped then
 */
export async function restartGuest(restart: Restart): Promise<Restarted> {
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
        prepareFolder: continueCommandLog,
      },
    );
    const timings = { ...resumed.sandbox.timings, boot_ms };
    return { ...resumed, sandbox: { ...resumed.sandbox, timings }, drives: machine.volumeDrives };
  } finally {
    await rm(bootDir, { recursive: true, force: true }).catch(ignore);
  }
}

async function bootDisk({ deps, disk, guest, bootDir, isIdle, signal }: Restart) {
  const { hypervisor } = deps;
  const { sandbox, origin } = disk.record;
  const assets = await hypervisor.assets();
  const sized: GuestSpec = { ...guest, memoryMib: onlineSize(origin).memoryMib };
  try {
    return await bootTemplate({
      ...deps,
      templateId: sandbox.templateId,
      rootfsPath: origin.rootfsPath,
      overlays: { paths: disk.overlays, mode: "copy" },
      guest: isIdle ? toIdleGuest(sized) : sized,
      maxSize: roomToGrow(origin),
      dir: bootDir,
      assets,
      versions: hypervisor.snapshotVersions({ ...assets.versions, extra: {} }),
      signal,
      onLog: ignore,
      onStep: ignore,
    });
  } catch (cause) {
    signal.throwIfAborted();
    const what = `sandbox ${sandbox.sandboxId} could not be started, and is still stopped`;
    const hint = `\`templatecenter sandbox start --idle ${sandbox.sandboxId}\` leaves out its command`;
    const meta = { ...(isAppError(cause) ? cause.meta : {}), ...(isIdle ? {} : { hint }) };
    throw new AppError("restore_failed", `${what}: ${errorText(cause)}`, { meta });
  }
}
