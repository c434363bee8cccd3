/** Pauses the running sandboxes before the host shuts down. control/lifecycle resumes them. */
import PQueue from "p-queue";
import {
  AppError,
  errorText,
  findConcurrency,
  hasProcess,
  withoutTimeLimits,
  withoutUndefined,
  isAppError,
  replaceStart,
  withTimeLimit,
  type SandboxEvent,
  type SandboxInfo,
} from "../../../../domain/index.ts";
import type { SandboxContext } from "../context.ts";
import { surveyHost } from "./host-survey.ts";
import { pauseLocally, suspendGuest } from "./pause.ts";
import type { Sandbox } from "../state/sandbox.ts";

/** Time for all copies of durable sandboxes. Their holders may be shutting down too. */
const COPY_MS = 30_000;
/** A pause waits no longer for the first flush, because it flushes the guest again. */
const FLUSH_MS = 5_000;
/** Time for the stops that are under way. A longer stop continues after the boot. */
const STOP = { waitMs: 30_000, pollMs: 100 };

/** Makes a running sandbox resume by itself after its next pause, with its present deadline. */
export const markForResume = (
  info: SandboxInfo,
  mark?: SandboxInfo["shutdown_pause"],
): SandboxEvent => ({
  type: "update",
  fields: { shutdown_pause: withoutUndefined({ ...mark, end_at: withoutTimeLimits(info).end_at }) },
});

/** Leaves the rest of a stop to the next daemon. */
export function markForStop(
  { clock }: SandboxContext,
  { info, graceEndsAt = 0 }: Sandbox,
): SandboxEvent {
  const grace_s = Math.max(0, Math.ceil((graceEndsAt - clock.monotonic()) / 1_000));
  const wanted = replaceStart(info, { state: "stopped", cause: "request", grace_s });
  return { type: "update", fields: { wanted } };
}

/** The state of a moving sandbox does not tell whether its guest has a process. */
const isMoving = ({ state }: Sandbox): boolean =>
  state.kind === "arriving" || state.kind === "leaving";

async function pauseUntilBoot(
  context: SandboxContext,
  sandbox: Sandbox,
  hostStays: boolean,
  signal: AbortSignal,
) {
  if (isMoving(sandbox)) {
    // The move's row says that the guest ran, so the end of the move resumes the guest.
    const sighting = (await surveyHost(context)).get(sandbox.id);
    if (sighting?.kind === "running") await suspendGuest(context, sandbox, signal);
    return;
  }
  if (!hasProcess(sandbox.info)) return;
  if (sandbox.stops > 0) sandbox.note(markForStop(context, sandbox));
  // The mark is written before the pause, because the host may go down between the pause and the
  // next write.
  await sandbox.record(markForResume(sandbox.info));
  try {
    await pauseLocally(context, sandbox, "full", signal);
  } catch (error) {
    signal.throwIfAborted();
    if (hostStays) {
      await sandbox.record({ type: "update", fields: { shutdown_pause: undefined } });
      throw error;
    }
    const restart_error = `its memory was not saved when its host shut down: ${isAppError(error) ? error.message : "internal error"}`;
    context.log.warn("only the sandbox's disk is kept", {
      sandbox_id: sandbox.id,
      reason: errorText(error),
    });
    await pauseLocally(context, sandbox, "filesystem", signal);
    await sandbox.record({ type: "update", fields: { restart_error } });
  }
}

/** Init may kill the VMs before their turn to be paused, so all guests flush at once. */
async function flushEarly({ driver, clock }: SandboxContext, { id, info }: Sandbox): Promise<void> {
  if (driver.disks === undefined || !hasProcess(info)) return;
  await withTimeLimit(driver.disks.flush(id), { clock, ms: FLUSH_MS }).catch(() => undefined);
}

/** Runs work under the sandbox's lock. A stop goes first, because a client waits for its end. */
export async function lockAfterStop(
  { clock }: SandboxContext,
  sandbox: Sandbox,
  work: (signal: AbortSignal) => Promise<void>,
  waitMs = STOP.waitMs,
): Promise<void> {
  const deadline = clock.monotonic() + waitMs;
  const attempt = async (signal: AbortSignal): Promise<boolean> => {
    if (sandbox.stops > 0 && hasProcess(sandbox.info) && clock.monotonic() < deadline) return false;
    await work(signal);
    return true;
  };
  while (!(await sandbox.lock("pause", attempt))) await clock.sleep(STOP.pollMs);
}

/**
 * From this call on, `assertHostStays` refuses new processes. A failure affects only its own sandbox.
 * @param onProgress called after each sandbox
 * @param options.hostStays a guest whose memory cannot be saved keeps running. Otherwise it is about
 *   to end anyway, and is paused without its memory
 */
export async function pauseForShutdown(
  context: SandboxContext,
  onProgress: () => void,
  { hostStays } = { hostStays: false },
): Promise<void> {
  const { registry, driver, durability, clock, log } = context;
  context.isHostStopping = true;
  if (!driver.capabilities.pause)
    return log.info("the driver cannot pause sandboxes", { driver: driver.name });
  const forEach = (
    sandboxes: readonly Sandbox[],
    failure: string,
    work: (sandbox: Sandbox, signal: AbortSignal) => Promise<void>,
    prepare?: (sandbox: Sandbox) => Promise<void>,
  ) => {
    const queue = new PQueue({ concurrency: findConcurrency(context.cpuCount).shutdownPauses });
    // The lock comes first, so that a sandbox with a long operation delays no other.
    const run = (sandbox: Sandbox) =>
      lockAfterStop(context, sandbox, async (signal) => {
        await prepare?.(sandbox);
        await queue.add(() => work(sandbox, signal));
      })
        .catch(async (error: unknown) => {
          log.warn(failure, { sandbox_id: sandbox.id, reason: errorText(error) });
          // A deletion that has aborted the work still has to flush the guest's volumes.
          await sandbox.lock("update", () => Promise.resolve());
        })
        .finally(onProgress);
    return Promise.all(sandboxes.map(run));
  };
  // A busy sandbox is included, because its operation may give it a process.
  const active = registry
    .all()
    .filter(
      (sandbox) => hasProcess(sandbox.info) || sandbox.operation !== undefined || isMoving(sandbox),
    );
  await forEach(
    active,
    "the sandbox was not paused",
    (sandbox, signal) => pauseUntilBoot(context, sandbox, hostStays, signal),
    (sandbox) => flushEarly(context, sandbox),
  );

  const late = new AbortController();
  const timer = clock.after(COPY_MS, () =>
    late.abort(new AppError("daemon_draining", "the host is shutting down")),
  );
  const durable = active.filter(({ info }) => info.durable === true);
  await forEach(durable, "the paused sandbox was not copied", async ({ info, state }, signal) => {
    if (state.kind !== "paused") return;
    const hooks = durability.of(info);
    late.signal.throwIfAborted();
    if (hooks?.isSaved(info) === false)
      await hooks.save(info, AbortSignal.any([signal, late.signal]));
  });
  timer.cancel();
}
