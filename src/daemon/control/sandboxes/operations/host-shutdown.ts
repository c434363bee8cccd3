/** Pauses the running sandboxes before the host shuts down. auto-start.ts resumes them. */
import PQueue from "p-queue";
import {
  AppError,
  errorText,
  findConcurrency,
  hasProcess,
  withoutTimeLimits,
  withoutUndefined,
  isAppError,
} from "../../../../domain/index.ts";
import type { SandboxContext } from "../context.ts";
import { pauseLocally } from "./pause.ts";
import type { Sandbox } from "../state/sandbox.ts";

/** Time for all copies of durable sandboxes. Their holders may be shutting down too. */
const COPY_MS = 30_000;

async function pauseUntilBoot(context: SandboxContext, sandbox: Sandbox, signal: AbortSignal) {
  if (!hasProcess(sandbox.info)) return;
  const shutdown_pause = withoutUndefined({ end_at: withoutTimeLimits(sandbox.info).end_at });
  // The mark is written before the pause, because the host may go down between the pause and the
  // next write.
  await sandbox.record({ type: "update", fields: { shutdown_pause } });
  try {
    await pauseLocally(context, sandbox, "full", signal);
  } catch (error) {
    signal.throwIfAborted();
    const restart_error = `its memory was not saved when its host shut down: ${isAppError(error) ? error.message : "internal error"}`;
    context.log.warn("only the sandbox's disk is kept", {
      sandbox_id: sandbox.id,
      reason: errorText(error),
    });
    await pauseLocally(context, sandbox, "filesystem", signal);
    await sandbox.record({ type: "update", fields: { restart_error } });
  }
}

/**
 * The caller refuses new sandboxes. A failure affects only its own sandbox.
 * @param onProgress called after each sandbox
 */
export async function pauseForShutdown(
  context: SandboxContext,
  onProgress: () => void,
): Promise<void> {
  const { registry, driver, durability, clock, log } = context;
  context.isHostStopping = true;
  if (!driver.capabilities.pause)
    return log.info("the driver cannot pause sandboxes", { driver: driver.name });
  const forEach = (
    sandboxes: readonly Sandbox[],
    failure: string,
    work: (sandbox: Sandbox, signal: AbortSignal) => Promise<void>,
  ) => {
    const queue = new PQueue({ concurrency: findConcurrency(context.cpuCount).shutdownPauses });
    // The lock comes first, so that a sandbox with a long operation delays no other.
    const run = (sandbox: Sandbox) =>
      sandbox
        .run("pause", (signal) => queue.add(() => work(sandbox, signal)))
        .catch((error: unknown) =>
          log.warn(failure, { sandbox_id: sandbox.id, reason: errorText(error) }),
        )
        .finally(onProgress);
    return Promise.all(sandboxes.map(run));
  };
  // A busy sandbox is included, because its operation may give it a process.
  const active = registry
    .all()
    .filter(({ info, operation }) => hasProcess(info) || operation !== undefined);
  await forEach(active, "the sandbox was not paused", (sandbox, signal) =>
    pauseUntilBoot(context, sandbox, signal),
  );

  const late = new AbortController();
  const timer = clock.after(COPY_MS, () =>
    late.abort(new AppError("daemon_draining", "the host is shutting down")),
  );
  const durable = active.filter(({ info }) => info.durable === true && info.status === "PAUSED");
  await forEach(durable, "the paused sandbox was not copied", async ({ info }, signal) => {
    const hooks = durability.of(info);
    late.signal.throwIfAborted();
    if (hooks?.isSaved(info) === false)
      await hooks.save(info, AbortSignal.any([signal, late.signal]));
  });
  timer.cancel();
}
