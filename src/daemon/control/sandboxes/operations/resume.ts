/** Gives a process to a sleeping, paused or stopped sandbox, whose lock the caller holds. */
import {
  AppError,
  type ResumeSandboxRequest,
  type ResumedSandbox,
  type SandboxInfo,
  type StartSandboxRequest,
  type WithSpace,
  assertCapability,
  assertNoDurableSharing,
  assertTimeoutAllowed,
  originSnapshotId,
  findMainEnd,
  isAppError,
  refuseEvent,
  timeoutFields,
  unsupportedError,
  withoutUndefined,
} from "../../../../domain/index.ts";
import { toNodeGuest } from "../../deps/node-guest.ts";
import { withSpace } from "../../disk/space.ts";
import { beforeMounting } from "../../volumes/volume-use.ts";
import type { SandboxContext } from "../context.ts";
import { withReservation } from "../admission/memory-admission.ts";
import type { Sandbox } from "../state/sandbox.ts";
import { assignDisks } from "../../volumes/assign-disks.ts";

/** A new overlay, the VM's small files, and what a guest writes when it mounts its disk. */
const START_BYTES = 2 * 1_048_576;

function assertHostStays({ isHostStopping, nodeId }: SandboxContext): void {
  if (isHostStopping)
    throw new AppError("daemon_draining", `the host of ${nodeId} is shutting down`);
}

const addBootHint =
  (sandboxId: string) =>
  (error: unknown): never => {
    if (!isAppError(error, "restore_failed")) throw error;
    const hint = `boot it from its disk, without its memory: templatecenter sandbox resume --boot ${sandboxId}`;
    throw new AppError(error.code, error.message, {
      cause: error.cause,
      meta: { hint, ...error.meta },
    });
  };

/**
 * Does nothing for a sandbox that does not sleep.
 * @throws AppError no_capacity, restore_failed; the sandbox then stays asleep
 */
export async function wakeSandbox(
  context: SandboxContext,
  sandbox: Sandbox,
  signal: AbortSignal,
): Promise<void> {
  const { driver, memory, clock, durability } = context;
  const { id: sandboxId, info, state } = sandbox;
  const began = clock.monotonic();
  sandbox.readings.idle?.idleness.noteUse(began);
  if (state.kind !== "asleep") return;
  assertHostStays(context);
  const guest = toNodeGuest(context, sandbox.requireSpec());
  await context.imageSupply?.ensureIntact(originSnapshotId(info), signal);
  // A sleeping sandbox has kept its share of its project's quota.
  await withReservation(memory.reserve(originSnapshotId(info)), async () => {
    await durability.of(info)?.beforeRun(info);
    const found = await driver
      .resume({ sandboxId, guest }, { signal })
      .catch(addBootHint(sandboxId));
    // The sandbox keeps the timings of its first start.
    await sandbox.record({ type: "run", found: { ...found, timings: {} } });
  });
  context.onWoken?.(clock.monotonic() - began);
}

/** If the sandbox is RUNNING already, this only extends its timeout. */
export async function resumeSandbox(
  context: SandboxContext,
  sandbox: Sandbox,
  { timeout_s, boot: boots = false }: ResumeSandboxRequest,
  signal: AbortSignal,
): Promise<ResumedSandbox> {
  const { driver, admission, durability, clock } = context;
  await wakeSandbox(context, sandbox, signal).catch(async (error: unknown) => {
    // A sleeping sandbox is RUNNING, so it is booted only if its memory cannot run.
    if (!boots || !isAppError(error, "restore_failed")) throw error;
    await sandbox.commit({ type: "pause" });
    await driver.sleep?.end(sandbox.id);
  });
  const { id: sandboxId, info } = sandbox;
  if (info.status === "RUNNING") {
    if (timeout_s === undefined) return { sandbox: info, resumed: false };
    const fields = timeoutFields(info, { timeout_s, extend_only: true }, clock.now());
    return { sandbox: await sandbox.commit({ type: "update", fields }), resumed: false };
  }
  if (info.status === "STOPPED") {
    const what = `sandbox ${sandboxId} is STOPPED, and its memory is gone: start it from its disk`;
    const hint = `templatecenter sandbox start ${sandboxId}`;
    throw new AppError("wrong_status", what, { meta: { hint } });
  }
  if (sandbox.state.kind !== "paused") throw refuseEvent(sandbox, "resume");
  const guest = toNodeGuest(context, sandbox.requireSpec());
  assertCapability(driver, boots ? "restart" : "pause");
  await context.imageSupply?.ensureIntact(originSnapshotId(info), signal);
  assertHostStays(context);
  await withReservation(admission.reserve(info), async () => {
    await durability.of(info)?.beforeRun(info);
    const resuming = driver.resume({ sandboxId, guest, boots }, { signal });
    const found = await (boots || !driver.capabilities.restart
      ? resuming
      : resuming.catch(addBootHint(sandboxId)));
    await sandbox.record({ type: "run", found, timeoutS: timeout_s });
  });
  return { sandbox: sandbox.info, resumed: true };
}

/** A start that a user requests resets the restart policy's count. */
export function restartSandbox(
  context: SandboxContext,
  sandbox: Sandbox,
  request: StartSandboxRequest,
  signal: AbortSignal,
): Promise<SandboxInfo> {
  const fields = () => ({
    restart_count: undefined,
    restarted_at: undefined,
    stop_requested: undefined,
  });
  return bootStopped(context, sandbox, { ...request, fields }, signal);
}

/**
 * Boots a stopped sandbox from its disk.
 * @param request.fields returns the fields that change when the boot has succeeded
 * @throws AppError wrong_status, driver_unsupported, quota_exceeded, no_capacity, disk_space_low,
 *   volume_not_found, volume_in_use, restore_failed; the sandbox then stays stopped
 */
export async function bootStopped(
  context: SandboxContext,
  sandbox: Sandbox,
  request: StartSandboxRequest &
    Pick<SandboxInfo, "lease"> & { readonly fields: () => Partial<SandboxInfo> },
  signal: AbortSignal,
): Promise<SandboxInfo> {
  const { registry, driver, space, admission, durability } = context;
  const { id: sandboxId, info } = sandbox;
  const { idle: isIdle = false, timeout_s } = request;
  assertHostStays(context);
  assertTimeoutAllowed(info, admission.limits(info), timeout_s);
  if (info.status !== "STOPPED") {
    const advice = info.status === "PAUSED" ? ": resume it instead" : "";
    const what = `sandbox ${sandboxId} is ${info.status}, not STOPPED${advice}`;
    throw new AppError("wrong_status", what);
  }
  const restart = driver.restart?.bind(driver);
  if (restart === undefined) throw unsupportedError(driver.name, "restart");
  const guest = toNodeGuest(context, sandbox.requireSpec());
  // A lease lets users copy the intact files out of a sandbox whose image is damaged.
  if (request.lease === undefined)
    await context.imageSupply?.ensureIntact(originSnapshotId(info), signal);
  await admission.assertMayRestart(sandbox, isIdle);
  const others = registry.listSharing(info);
  const { assigned, disks: volumes } = assignDisks(info, context.volumes, others);
  assertNoDurableSharing(info, others);
  const main =
    info.main && withoutUndefined({ ...info.main, pending: true, earlier_end: findMainEnd(info) });
  await sandbox.record(
    { type: "update", fields: { main, volumes: assigned, lease: request.lease } },
    { type: "restart" },
  );
  try {
    // After a crash, only the row tells the next daemon which disks the guest has.
    if (info.mounts !== undefined) await sandbox.save();
    await durability.of(info)?.beforeRun(info);
    await beforeMounting(sandbox.info, context.volumes);
    const disk = await space.reserve(START_BYTES, "start");
    return await withReservation(admission.reserve(info), async () => {
      const awaitTurn = () => context.startSlots.take(info.project, signal);
      const reserve: WithSpace = (bytes, work) => withSpace(space, bytes, work, "start");
      const options = { signal, awaitTurn, withSpace: reserve };
      const found = await restart({ sandboxId, guest, volumes, isIdle }, options);
      return sandbox.record(
        { type: "run", found, timeoutS: timeout_s },
        { type: "update", fields: { ...request.fields(), stop_keeps: undefined } },
      );
    }).finally(() => disk.release());
  } catch (error) {
    await sandbox.record(
      { type: "cancel" },
      { type: "update", fields: { note: info.note, main: info.main, lease: undefined } },
    );
    throw error;
  }
}
