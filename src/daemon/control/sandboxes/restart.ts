/** Starts a stopped sandbox from its disk. */
import {
  AppError,
  assertNoDurableSharing,
  toGuestSpec,
  unsupportedError,
  type RuntimeDriver,
  type SandboxInfo,
} from "../../../domain/index.ts";
import { snapshotBytes, type Space } from "../disk/space.ts";
import type { Volumes } from "../volumes/volume-store.ts";
import { beforeMounting, takeVolumes } from "../volumes/volume-use.ts";
import { running } from "./observed-state.ts";
import type { SandboxAdmission } from "./sandbox-admission.ts";
import type { SandboxRows } from "./sandbox-rows.ts";

export interface RestartDeps {
  readonly rows: SandboxRows;
  readonly driver: RuntimeDriver;
  readonly space: Pick<Space, "reserve">;
  readonly admission: Pick<SandboxAdmission, "reserve">;
  readonly volumes: Pick<Volumes, "has" | "get" | "imagePath" | "assertNotHeld" | "copies">;
  readonly isolateGuests: boolean;
}

const ADVICE: Partial<Record<SandboxInfo["status"], string>> = { PAUSED: ": resume it instead" };

/**
 * Call this while no other operation on the sandbox runs.
 * @param store stores the running sandbox
 * @throws AppError wrong_status, driver_unsupported, quota_exceeded, no_capacity, disk_space_low,
 *   volume_not_found, volume_in_use, restore_failed; the sandbox stays stopped then
 */
export async function restartSandbox(
  deps: RestartDeps,
  info: SandboxInfo,
  { isIdle, signal }: { readonly isIdle: boolean; readonly signal: AbortSignal },
  store: (info: SandboxInfo) => Promise<void>,
): Promise<void> {
  const { rows, driver, space, admission, isolateGuests } = deps;
  const { sandbox_id: sandboxId, status } = info;
  if (status !== "STOPPED") {
    const what = `sandbox ${sandboxId} is ${status}, not STOPPED${ADVICE[status] ?? ""}`;
    throw new AppError("wrong_status", what);
  }
  if (driver.restart === undefined) throw unsupportedError(driver.name, "restart");
  const spec = rows.specs.get(sandboxId);
  if (spec === undefined) {
    const what = `sandbox ${sandboxId} cannot be started: the request that started it is lost`;
    throw new AppError("sandbox_unavailable", what);
  }
  const guest = toGuestSpec(spec, isolateGuests);
  const volumes = takeVolumes(info.volumes ?? [], deps.volumes, rows.current(), info.project);
  assertNoDurableSharing(info, rows.current());
  const finish = rows.beginRestart(sandboxId);
  try {
    await rows.durability.of(info)?.beforeRun(info);
    await beforeMounting(info, deps.volumes);
    const { diskBytes = 0 } = (await driver.measure?.(sandboxId)) ?? {};
    // The disk is copied, and the memory of the booted guest is saved beside it.
    const disk = await space.reserve(diskBytes + snapshotBytes(guest), "snapshot");
    try {
      const reservation = await admission.reserve(info);
      const found = await driver
        .restart({ sandboxId, guest, volumes, isIdle }, { signal })
        .catch((error: unknown) => {
          reservation.release();
          throw error;
        });
      reservation.started();
      await store(running({ ...info, timings: {} }, found));
    } finally {
      disk.release();
    }
  } finally {
    finish();
  }
}
