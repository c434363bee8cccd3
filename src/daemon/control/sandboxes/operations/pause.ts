/** Saves a sandbox, whose lock the caller holds, and ends its process. */
import {
  assertCapability,
  refuseEvent,
  toGuestSpec,
  unsupportedError,
  type DriverSleep,
  type MemoryPause,
  type PauseMode,
  type PauseSandboxRequest,
  type SandboxInfo,
  type SaveSize,
  hasProcess,
} from "../../../../domain/index.ts";
import { estimateSave, toSaveSize, type BigWrite } from "../../disk/space.ts";
import { NO_CLAIM } from "../../quotas/quotas.ts";
import type { SandboxContext } from "../context.ts";
import { wakeSandbox } from "./resume.ts";
import type { Sandbox } from "../state/sandbox.ts";

export const measureSave = ({ driver }: SandboxContext, sandbox: Sandbox): Promise<SaveSize> =>
  estimateSave(driver, sandbox.id, toGuestSpec(sandbox.requireSpec()));

/** Reserves the space for a save that ends the process. @throws AppError disk_space_low */
export async function withSaveSpace<T>(
  context: SandboxContext,
  sandbox: Sandbox,
  save: () => Promise<T>,
  bytes?: number,
  what: BigWrite = "save",
): Promise<T> {
  bytes ??= (await measureSave(context, sandbox)).newBytes;
  const reservation = await context.space.reserve(bytes, what);
  try {
    await context.beforeProcessEnds(sandbox.id);
    return await save();
  } finally {
    reservation.release();
  }
}

/** The host may return with a QEMU or a processor that can use only the disk. */
const syncField = ({ isHostStopping }: SandboxContext) => isHostStopping && { sync: true };

/** Pauses the guest without changing the sandbox's state. After a failure the guest keeps running. */
export async function suspendGuest(
  context: SandboxContext,
  sandbox: Sandbox,
  signal: AbortSignal,
): Promise<void> {
  await withSaveSpace(context, sandbox, () =>
    context.driver.pause({ sandboxId: sandbox.id, ...syncField(context) }, { signal }),
  );
}

/**
 * After a failure the sandbox keeps running.
 * @param urgent for a pause that the node needs
 */
export async function pauseLocally(
  context: SandboxContext,
  sandbox: Sandbox,
  mode: PauseMode | undefined,
  signal: AbortSignal,
  urgent?: {
    readonly reason: string;
    readonly beforeSave?: () => Promise<unknown>;
  },
): Promise<void> {
  const { driver, admission } = context;
  const isDiskOnly = mode === "filesystem";
  if (sandbox.info.status !== "RUNNING") throw refuseEvent(sandbox, "pause");
  if (isDiskOnly) await wakeSandbox(context, sandbox, signal);
  sandbox.requireRunning();
  assertCapability(driver, "pause");
  if (isDiskOnly) assertCapability(driver, "restart");
  const isSaved = sandbox.state.kind === "asleep";
  const { bytes, newBytes } =
    isDiskOnly || isSaved ? toSaveSize(0) : await measureSave(context, sandbox);
  // Like a stop, a pause without memory stores nothing more. A shutdown relies on that.
  // A project's own quota must not prevent its suspension.
  const isExempt = isDiskOnly || context.projectSuspensions?.isSuspended(sandbox.info) === true;
  const claim = isExempt ? NO_CLAIM : await admission.claimPause(sandbox, bytes);
  try {
    if (isSaved) {
      // Only the row tells a paused sandbox from a sleeping sandbox.
      await sandbox.commit({ type: "pause" });
      await driver.sleep?.end(sandbox.id);
    } else {
      const input = { sandboxId: sandbox.id, isDiskOnly, ...syncField(context) };
      const save = async () => {
        if (urgent?.beforeSave) await urgent.beforeSave();
        return driver.pause(input, { signal });
      };
      await withSaveSpace(context, sandbox, save, newBytes);
      await sandbox.record({ type: "pause", mode, ...(urgent && { reason: urgent.reason }) });
    }
    await sandbox.measureDisk();
  } finally {
    claim.done();
  }
}

/** Puts a guest to sleep that must not run on, because its node lacks memory. */
export async function pauseForMemory(
  context: SandboxContext,
  sandbox: Sandbox,
  pause: MemoryPause,
  options: Required<Parameters<DriverSleep["begin"]>[1]>,
): Promise<void> {
  const { sleep, name } = context.driver;
  if (sleep === undefined) throw unsupportedError(name, "sleep");
  const { bytes, newBytes } = await measureSave(context, sandbox);
  const claim = await context.admission.claimPause(sandbox, bytes);
  const save = async () => {
    // A row that cannot be written is no reason to stop the guest.
    await sandbox.record({ type: "fall_asleep", pause });
    await sleep.begin(sandbox.id, options);
    await sandbox.record({ type: "sleep" });
  };
  try {
    await withSaveSpace(context, sandbox, save, newBytes);
    await sandbox.measureDisk();
  } finally {
    claim.done();
    if (sandbox.state.kind === "falling_asleep") await sandbox.record({ type: "cancel" });
  }
}

/** Also waits for the copy of a durable sandbox. If only that fails, the pause may be repeated. */
export async function pauseSandbox(
  context: SandboxContext,
  sandbox: Sandbox,
  { mode }: PauseSandboxRequest,
  signal: AbortSignal,
): Promise<SandboxInfo> {
  const hooks = context.durability.of(sandbox.info);
  const isRepeated = sandbox.state.kind === "paused" && hooks?.isSaved(sandbox.info) === false;
  if (sandbox.state.kind === "paused" && sandbox.info.shutdown_pause !== undefined) {
    await sandbox.commit({ type: "update", fields: { shutdown_pause: undefined } });
  } else if (!isRepeated) {
    // A suspension whose save has failed leaves its mark, which would end this pause.
    if (hasProcess(sandbox.info) && sandbox.info.shutdown_pause?.for_suspension === true)
      await sandbox.commit({ type: "update", fields: { shutdown_pause: undefined } });
    await pauseLocally(context, sandbox, mode, signal);
  }
  await hooks?.save(sandbox.info, signal);
  return context.durability.describe(sandbox.info);
}
