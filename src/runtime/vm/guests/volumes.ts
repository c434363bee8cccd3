/** Prepares volumes for sandboxes, and detaches them cleanly. */
import {
  AppError,
  errorText,
  explainFailure,
  withTimeLimit,
  type Clock,
  type DriverSandbox,
  type DriverSnapshot,
  type DriverVolume,
  type GuestSpec,
  type Log,
} from "../../../domain/index.ts";
import type { AgentConnection } from "../../agent/agent-connection.ts";
import { closeVolumes } from "../../agent/guest-volumes.ts";
import { volumeDisk } from "../../disk/volume-images.ts";
import { volumesFrom } from "../folders/data-paths.ts";
import { readVmRecord } from "../folders/vm-folder.ts";
import type { Hypervisor, WrittenDisk } from "../hypervisor.ts";
import { isAlive } from "../../../system/processes/process-id.ts";
import { toGuestLimit } from "../guest-limit.ts";

/** A guest that writes back much data to a slow disk may need this long. */
const CLOSE_MS = 60_000;

/** Repairs under way, by the image's path. */
const repairs = new Map<string, Promise<void>>();

/**
 * Replays the journals that killed sandboxes have left in their volumes. A guest that mounts a
 * volume for writing does this by itself, but a guest that only reads cannot.
 * @throws AppError restore_failed, or the signal's reason
 */
export async function repairVolumes(
  volumes: readonly DriverVolume[],
  hypervisor: Pick<Hypervisor, "repairVolume">,
  signal: AbortSignal,
): Promise<void> {
  for (const { name, path, readOnly } of volumes) {
    if (!readOnly) continue;
    const repairing = repairs.get(path) ?? hypervisor.repairVolume(path, signal);
    repairs.set(path, repairing);
    try {
      await repairing;
    } catch (cause) {
      signal.throwIfAborted();
      const what = `volume ${name} was left open by a sandbox that ended hard, and its journal could not be played back`;
      throw explainFailure("restore_failed", what, cause);
    } finally {
      repairs.delete(path);
    }
  }
}

/**
 * Call this right before a running sandbox is ended. Without a response from its guest, its volumes
 * have what was synced, and the next mount plays back their journals.
 */
export async function detachVolumes(
  vmDir: string,
  guest: { connect(): Promise<AgentConnection>; awaitPowerOff(): Promise<boolean> },
  { clock, log }: { readonly clock: Clock; readonly log: Log },
): Promise<void> {
  const { sandbox, process } = (await readVmRecord(vmDir)) ?? {};
  const { sandboxId, volumes = [] } = sandbox ?? {};
  if (volumes.every(({ readOnly }) => readOnly)) return;
  if (process === undefined || !(await isAlive(process))) return;
  const close = async () => {
    try {
      await closeVolumes(await guest.connect(), volumes);
    } catch (error) {
      // A guest whose command has exited writes everything by itself, and responds no more.
      if (!(await guest.awaitPowerOff())) throw error;
    }
  };
  try {
    await withTimeLimit(close(), toGuestLimit("write everything", { clock, ms: CLOSE_MS }));
  } catch (error) {
    const fields = { sandbox_id: sandboxId, reason: errorText(error) };
    log.warn("a sandbox's volumes may lack its last writes", fields);
  }
}

/**
 * Refuses to copy or replace the memory of a sandbox with volumes, even if the caller has not
 * checked that.
 * @throws AppError sandbox_has_volumes
 */
export function refuseVolumes({ sandboxId, volumes = [] }: DriverSandbox): void {
  if (volumes.length === 0) return;
  const names = volumes.map(({ name }) => name).join(", ");
  const what =
    `sandbox ${sandboxId} has volumes (${names}), so its memory cannot be copied or replaced: ` +
    "snapshots, commits, forks and rollbacks must include all volumes";
  throw new AppError("sandbox_has_volumes", what);
}

/** @throws AppError template_stale_needs_redo, invalid_request */
export function assertDrives(
  { templateId, snapshotId }: Pick<DriverSnapshot, "templateId" | "snapshotId">,
  drives: readonly string[],
  volumes: readonly DriverVolume[],
): void {
  const usable = drives.filter((name) => name !== "").length;
  if (volumes.length <= usable) return;
  if (usable > 0) {
    const what =
      `the saved guest of ${snapshotId ?? templateId} has drives for ${usable} volumes, not ${volumes.length}: ` +
      "start the sandbox with --boot, which keeps the files but not the running programs";
    throw new AppError("invalid_request", what);
  }
  const redo = `make the template again with \`templatecenter tpl redo ${templateId}\``;
  const what =
    snapshotId === undefined
      ? `template ${templateId} was made without drives for volumes: ${redo}`
      : `snapshot ${snapshotId} was made without drives for volumes: ${redo}, and take the ` +
        "snapshot again from a new sandbox";
  throw new AppError("template_stale_needs_redo", what);
}

/** Lists the paths of served volumes and host folders, which are mounted after the driver's start. */
export const listServedPaths = ({
  guest,
  servedPaths = [],
}: {
  readonly guest: GuestSpec;
  readonly servedPaths?: readonly string[] | undefined;
}): string[] => [...servedPaths, ...(guest.options?.folders ?? []).map(({ path }) => path)];

export type WrittenVolume = WrittenDisk & DriverVolume;

/** Lists the volumes that the sandbox in `dir` may write to. */
export const listWrittenVolumes = (dir: string, { volumes }: DriverSandbox): WrittenVolume[] =>
  volumesFrom(dir, volumes).flatMap((volume, slot) =>
    volume.readOnly ? [] : { ...volume, ...volumeDisk(volume.path), slot },
  );
