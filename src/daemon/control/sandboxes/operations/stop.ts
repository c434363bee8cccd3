/** Stops a sandbox as container engines do: SIGTERM, a grace period, then the end of everything. */
import {
  AppError,
  isAppError,
  isPrompt,
  toGuestSpec,
  hasRestartPolicy,
  toWantedAfterStop,
  type SandboxRequest,
  type StopSandboxRequest,
  type GuestAccess,
} from "../../../../domain/index.ts";
import type { SandboxContext } from "../context.ts";
import type { Sandbox } from "../state/sandbox.ts";
import { awaitSandbox } from "./await-sandbox.ts";
import { markForStop } from "./host-shutdown.ts";

const SIGTERM = 15;
const DEFAULT_GRACE_S = 10;
/** Time in which a guest without processes flushes its disks and powers off. */
const POWER_OFF_MS = 60_000;

export interface StopOrder extends StopSandboxRequest {
  /** False if the guest ends for a start's or a lease's own purposes. */
  readonly endsStart: boolean;
  /** An interrupted stop has sent the signal. Many programs take a second signal as an order to abort. */
  readonly isSignalled?: boolean;
}

/** Resolves with false if the sandbox still runs after the time. */
function awaitEnd(context: SandboxContext, sandbox: Sandbox, ms: number): Promise<boolean> {
  const hasEnded = () => ["STOPPED", "DELETED"].includes(sandbox.info.status);
  return awaitSandbox(context, sandbox.id, hasEnded, { ms });
}

/** The main process of a sandbox that idles ignores SIGTERM, so waiting for it is of no use. */
function idles(spec: SandboxRequest): boolean {
  const { command, args } = toGuestSpec(spec);
  const argv = [...command, ...args];
  return spec.main_command === undefined && (argv.length === 0 || isPrompt(argv));
}

/**
 * Waits for earlier operations, and keeps later operations from saving or moving the guest.
 * @throws AppError as `SandboxService.stop`
 */
export async function stopSandbox(
  context: SandboxContext,
  sandbox: Sandbox,
  order: StopOrder,
  openGuest: () => Promise<GuestAccess>,
): Promise<void> {
  void sandbox.interrupt("use");
  const before = await sandbox.run("update", async () => {
    const { info } = sandbox;
    if (info.status !== "STOPPED") context.projectSuspensions?.assertActive(info);
    if (order.keep === true && info.delete_when !== undefined && info.status === "RUNNING")
      await sandbox.commit({ type: "update", fields: { stop_keeps: true } });
    const fields = {
      ...(hasRestartPolicy(info) && { stop_requested: true }),
      ...(order.endsStart && { wanted: toWantedAfterStop(info) }),
    };
    sandbox.note({ type: "update", fields });
    sandbox.stops++;
    await sandbox.trySave();
    return info;
  });
  try {
    await endGuest(context, sandbox, order, () => openToStop(context, sandbox, openGuest));
  } catch (error) {
    const fields = { stop_requested: undefined, wanted: before.wanted };
    const isLeftToNextDaemon = context.isHostStopping && before.status === "RUNNING";
    // The stop continues after the project's resume.
    if (isAppError(error, "project_suspended") && order.endsStart)
      await sandbox.run("update", () => sandbox.record(markForStop(context, sandbox)));
    if (isAppError(error, "wrong_status") && !isLeftToNextDaemon)
      await sandbox.run("update", () => sandbox.record({ type: "update", fields }));
    throw error;
  } finally {
    if (--sandbox.stops === 0) sandbox.graceEndsAt = undefined;
  }
  await flushIfKept(context, sandbox);
}

/** Makes the files of a sandbox with `delete_when` durable, if its stop has kept it. */
async function flushIfKept({ driver }: SandboxContext, sandbox: Sandbox): Promise<void> {
  const { delete_when, stop_keeps } = sandbox.info;
  if (delete_when === undefined || stop_keeps !== true || !driver.capabilities.diskSync) return;
  await sandbox.lock("update", async () => {
    if (sandbox.state.kind === "stopped") await driver.moves?.flush(sandbox.id);
  });
}

/** A guest that waits for disk space has to run, so that it can end its programs and flush. */
async function openToStop(
  { driver }: SandboxContext,
  { id }: Sandbox,
  openGuest: () => Promise<GuestAccess>,
): Promise<GuestAccess> {
  try {
    return await openGuest();
  } catch (error) {
    if (!isAppError(error, "disk_space_low")) throw error;
    await driver.disks?.resume(id);
    return openGuest();
  }
}

async function endGuest(
  context: SandboxContext,
  sandbox: Sandbox,
  request: StopOrder,
  openGuest: () => Promise<GuestAccess>,
): Promise<void> {
  const { sandbox_id: id, status, main } = sandbox.info;
  if (status === "STOPPED") return;
  const spec = sandbox.requireSpec();
  const { stop_grace_s = DEFAULT_GRACE_S, stop_signal = SIGTERM } = spec.main_command ?? {};
  const { grace_s = stop_grace_s, signal = stop_signal } = request;
  let guest;
  try {
    guest = await openGuest();
    if (grace_s > 0 && main?.pending !== true && !idles(spec)) {
      if (request.isSignalled !== true) guest.signalMain(signal);
      const endsAt = context.clock.monotonic() + grace_s * 1_000;
      sandbox.graceEndsAt = Math.min(endsAt, sandbox.graceEndsAt ?? endsAt);
      if (await awaitEnd(context, sandbox, grace_s * 1_000)) return;
      guest = await openGuest();
    }
  } catch (error) {
    // A guest that is powering off by itself no longer responds.
    const waitMs = isAppError(error, "sandbox_unavailable") ? POWER_OFF_MS : 0;
    if (await awaitEnd(context, sandbox, waitMs)) return;
    throw error;
  }
  const hint = `delete it instead: templatecenter rm -f ${id}`;
  // The main process may also be missing because it has just ended.
  const waitMs = (await guest.killMain()) ? POWER_OFF_MS : grace_s * 1_000;
  if (await awaitEnd(context, sandbox, waitMs)) return;
  const { note } = sandbox.info;
  const what = `sandbox ${id} did not power off${note === undefined ? "" : `: ${note}`}`;
  throw new AppError("sandbox_unavailable", what, { meta: { hint } });
}
