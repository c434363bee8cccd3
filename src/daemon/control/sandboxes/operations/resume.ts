/** Gives a process to a sleeping, paused or stopped sandbox, whose lock the caller holds. */
import {
  AppError,
  UNCONFIRMED_BOOT,
  assertCapability,
  assertNoDurableSharing,
  assertTimeoutAllowed,
  originSnapshotId,
  findMainEnd,
  isAppError,
  listServedMounts,
  mayHaveSucceeded,
  refuseEvent,
  timeoutFields,
  unsupportedError,
  withoutUndefined,
  hasRestartPolicy,
  replaceStart,
  toBootFields,
  wantsRestart,
  type ResumeSandboxRequest,
  type ResumedSandbox,
  type SandboxEvent,
  type SandboxInfo,
  type WithSpace,
  type Wanted,
  assertResumable,
} from "../../../../domain/index.ts";
import { toNodeGuest } from "../../deps/node-guest.ts";
import { followProject } from "../../deps/project-starts.ts";
import { withSpace } from "../../disk/space.ts";
import { beforeMounting, type AnnounceUse } from "../../volumes/volume-use.ts";
import { assertHostStays } from "../admission/host-stopping.ts";
import type { SandboxContext } from "../context.ts";
import { withReservation, type MemoryReservation } from "../admission/memory-admission.ts";
import { tryPendingKills } from "./kill-process.ts";
import type { Sandbox } from "../state/sandbox.ts";
import { assignDisks } from "../../volumes/assign-disks.ts";

/** A new overlay, the VM's small files, and what a guest writes when it mounts its disk. */
const START_BYTES = 2 * 1_048_576;
/** A disk or a network that comes late may fail the first attempts after a boot. */
const MAX_FAILED_RESUMES = 5;

const NOTE_UNCONFIRMED: SandboxEvent = { type: "update", fields: { note: UNCONFIRMED_BOOT } };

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

const toStartSpace =
  ({ space }: SandboxContext): WithSpace =>
  (bytes, work) =>
    withSpace(space, bytes, work, "start");

const listServedPaths = ({ info }: Sandbox): string[] =>
  listServedMounts(info).map(({ path }) => path);

/** @throws AppError sandbox_unavailable */
function planStart(context: SandboxContext, sandbox: Sandbox, signal: AbortSignal) {
  const [{ id, info: owner }, spec] = [sandbox, sandbox.requireSpec()];
  return { id, owner, signal, toGuest: () => toNodeGuest(context, spec, owner) };
}

/**
 * Does nothing for a sandbox that does not sleep.
 * @param reserved its memory, if the caller has reserved that
 * @throws AppError no_capacity, restore_failed; the sandbox then stays asleep
 */
export async function wakeSandbox(
  context: SandboxContext,
  sandbox: Sandbox,
  signal: AbortSignal,
  reserved?: MemoryReservation,
): Promise<void> {
  const { driver, memory, clock, durability } = context;
  const { id: sandboxId, info, state } = sandbox;
  const began = clock.monotonic();
  sandbox.readings.idle?.idleness.noteUse(began);
  if (state.kind !== "asleep") return;
  assertHostStays(context);
  context.projectSuspensions?.assertActive(info);
  const guest = toNodeGuest(context, sandbox.requireSpec(), info);
  await context.imageSupply?.ensureIntact(originSnapshotId(info), signal);
  // A sleeping sandbox has kept its share of its project's quota.
  const admitted = reserved ?? memory.reserveWake(originSnapshotId(info));
  await withReservation(admitted, [sandboxId], async () => {
    await durability.of(info)?.beforeRun(info);
    const found = await driver
      .resume({ sandboxId, guest }, { signal })
      .catch(addBootHint(sandboxId));
    // The sandbox keeps the timings of its first start.
    await sandbox.record({ type: "run", found: { ...found, timings: {} } });
  });
  await tryPendingKills(context, sandbox);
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
  context.projectSuspensions?.assertActive(sandbox.info);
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
  assertResumable(info);
  if (sandbox.state.kind !== "paused") throw refuseEvent(sandbox, "resume");
  const start = planStart(context, sandbox, signal);
  assertCapability(driver, boots ? "restart" : "pause");
  await context.imageSupply?.ensureIntact(originSnapshotId(info), signal);
  context.startLists?.prefetch(originSnapshotId(info), info.project);
  assertHostStays(context);
  context.projectSuspensions?.assertActive(info);
  await withReservation(admission.reserve(info), [sandboxId], async () => {
    await durability.of(info)?.beforeRun(info);
    const setWanted = (wanted: Wanted | undefined) =>
      sandbox.record({ type: "update", fields: { wanted } });
    // A guest that boots lacks its mounts and its main command, which `control/lifecycle` adds.
    const isBooting = boots || info.pause_mode === "filesystem";
    if (isBooting)
      await setWanted(
        replaceStart(info, { state: "command", cause: "resume", resumes: true, timeout_s }),
      );
    const found = await followProject(context, start, (guest, signal) =>
      driver.resume(
        { sandboxId, guest, boots, servedPaths: listServedPaths(sandbox) },
        { signal, withSpace: toStartSpace(context) },
      ),
    ).catch(async (error: unknown) => {
      if (isBooting && mayHaveSucceeded(error)) await sandbox.record(NOTE_UNCONFIRMED);
      else if (isBooting) await setWanted(info.wanted);
      if (boots || !driver.capabilities.restart) throw error;
      return addBootHint(sandboxId)(error);
    });
    await sandbox.record({ type: "run", found, timeoutS: timeout_s });
  });
  await tryPendingKills(context, sandbox);
  return { sandbox: sandbox.info, resumed: true };
}

/** Does nothing unless the sandbox was paused for its host's shutdown or a suspension, or left paused by a move. */
export async function resumeAfterShutdown(
  context: SandboxContext,
  sandbox: Sandbox,
  _request: object,
  signal: AbortSignal,
): Promise<void> {
  const { info, state } = sandbox;
  if (state.kind !== "paused" || info.shutdown_pause === undefined) return;
  const { failures = 0, ...pause } = info.shutdown_pause;
  if (pause.was_asleep === true && context.driver.sleep !== undefined) {
    context.projectSuspensions?.assertActive(info);
    await context.driver.sleep.adopt({ sandboxId: sandbox.id, ports: info.ports });
    await sandbox.record({ type: "sleep" });
    return;
  }
  const setMark = async (shutdown_pause: SandboxInfo["shutdown_pause"]) => {
    await sandbox.record({ type: "update", fields: { shutdown_pause } });
  };
  const boot = failures >= MAX_FAILED_RESUMES || info.pause_mode === "filesystem";
  // Only a restart policy allows that the sandbox loses its processes, and runs its command again.
  // A move or a suspension is no reason for that loss, because another node may be able to run the memory.
  const mayBoot =
    hasRestartPolicy(info) &&
    pause.for_move !== true &&
    pause.for_suspension !== true &&
    info.wanted?.state !== "stopped";
  if (failures > MAX_FAILED_RESUMES || (boot && !mayBoot)) return setMark(undefined);
  await resumeSandbox(context, sandbox, { boot }, signal).catch(async (error: unknown) => {
    if (isAppError(error, "restore_failed")) await setMark({ ...pause, failures: failures + 1 });
    throw error;
  });
}

/**
 * Boots a stopped sandbox from its disk, unless a stop has ended that start meanwhile.
 * @throws AppError wrong_status, driver_unsupported, quota_exceeded, no_capacity, disk_space_low,
 *   volume_not_found, volume_in_use, restore_failed; the sandbox then stays stopped
 */
export async function bootStopped(
  context: SandboxContext,
  sandbox: Sandbox,
  { wanted, announceUse }: { readonly wanted: Wanted; readonly announceUse: AnnounceUse },
  signal: AbortSignal,
): Promise<SandboxInfo> {
  const { registry, driver, space, admission, durability, clock } = context;
  const { id: sandboxId, info } = sandbox;
  const { boots_idle: isIdle = false, timeout_s, cause } = wanted;
  const lease = cause === "lease" ? { restarts: wantsRestart(info, clock.now()) } : undefined;
  if (lease === undefined && info.wanted !== wanted) return info;
  assertHostStays(context);
  context.projectSuspensions?.assertActive(info);
  assertTimeoutAllowed(info, admission.limits(info), timeout_s);
  if (info.status !== "STOPPED") throw refuseEvent(sandbox, "start");
  const restart = driver.restart?.bind(driver);
  if (restart === undefined) throw unsupportedError(driver.name, "restart");
  const start = planStart(context, sandbox, signal);
  // A lease lets users copy the intact files out of a sandbox whose image is damaged.
  if (lease === undefined) await context.imageSupply?.ensureIntact(originSnapshotId(info), signal);
  context.startLists?.prefetch(originSnapshotId(info), info.project);
  await admission.assertMayRestart(sandbox, isIdle);
  const others = registry.listSharing(info);
  const { assigned, disks: volumes } = assignDisks(info, context.volumes, others);
  assertNoDurableSharing(info, others);
  const main =
    info.main && withoutUndefined({ ...info.main, pending: true, earlier_end: findMainEnd(info) });
  await sandbox.record(
    { type: "update", fields: { main, volumes: assigned, lease } },
    { type: "restart" },
  );
  try {
    // After a crash, only the row tells the next daemon which disks the guest has.
    if (info.mounts !== undefined) await sandbox.save();
    await durability.of(info)?.beforeRun(info);
    await beforeMounting(sandbox.info, context.volumes, announceUse);
    const disk = await space.reserve(START_BYTES, "start");
    return await withReservation(admission.reserve(info), [sandboxId], async () => {
      const found = await followProject(context, start, (guest, signal) => {
        const awaitTurn = () => context.startSlots.take(info.project, signal);
        const options = { signal, awaitTurn, withSpace: toStartSpace(context) };
        return restart(
          { sandboxId, guest, volumes, isIdle, servedPaths: listServedPaths(sandbox) },
          options,
        );
      });
      return sandbox.record(
        { type: "run", found, timeoutS: timeout_s },
        { type: "update", fields: toBootFields(info, wanted, clock.now()) },
      );
    }).finally(() => disk.release());
  } catch (error) {
    const fields = { note: info.note, main: info.main, lease: undefined };
    await sandbox.record(
      { type: "cancel" },
      mayHaveSucceeded(error) ? NOTE_UNCONFIRMED : { type: "update", fields },
    );
    throw error;
  }
}
