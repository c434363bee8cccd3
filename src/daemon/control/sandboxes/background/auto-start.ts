/**
 * Runs sandboxes again without a request: those that were paused for their host's shutdown, and
 * stopped sandboxes with a restart policy.
 */
import {
  hasRestartPolicy,
  findConcurrency,
  isAppError,
  restartDelayMs,
  timestampNow,
  wantsRestart,
  type SandboxInfo,
} from "../../../../domain/index.ts";
import { NOT_YET, type WorkQueue } from "../../../work/work-queue.ts";
import type { SandboxContext } from "../context.ts";
import { bootStopped, resumeSandbox } from "../operations/resume.ts";
import type { Sandbox } from "../state/sandbox.ts";
import type { StartHooks } from "../start-hooks.ts";

/** A disk or a network that comes late may fail the first attempts after a boot. */
const MAX_FAILED_RESUMES = 5;
const MAX_ERROR_LENGTH = 1_000;

/** Resolves with true if the sandbox has booted, and so lacks its main command. */
type Attempt = (context: SandboxContext, sandbox: Sandbox, signal: AbortSignal) => Promise<boolean>;

const update = (sandbox: Sandbox, fields: Partial<SandboxInfo>) =>
  sandbox.record({ type: "update", fields });

const resumeAfterBoot: Attempt = async (context, sandbox, signal) => {
  const { info } = sandbox;
  const { failures = 0, ...pause } = info.shutdown_pause ?? {};
  const boot = failures >= MAX_FAILED_RESUMES || info.pause_mode === "filesystem";
  // Only a restart policy allows that the sandbox loses its processes, and runs its command again.
  if (failures > MAX_FAILED_RESUMES || (boot && !hasRestartPolicy(info))) {
    await update(sandbox, { shutdown_pause: undefined });
    return false;
  }
  await resumeSandbox(context, sandbox, { boot }, signal).catch(async (error: unknown) => {
    if (isAppError(error, "restore_failed"))
      await update(sandbox, { shutdown_pause: { ...pause, failures: failures + 1 } });
    throw error;
  });
  return boot;
};

const restartByPolicy: Attempt = async (context, sandbox, signal) => {
  const { restart_count = 0, end_at } = sandbox.info;
  const count = () => ({
    restart_count: restart_count + 1,
    restarted_at: timestampNow(context.clock),
  });
  const fields = () => ({ ...count(), end_at, requested_end_at: undefined });
  await bootStopped(context, sandbox, { fields }, signal).catch(async (error: unknown) => {
    // A command that ends at once fails the boot, and uses up an attempt like any other end.
    if (isAppError(error, "restore_failed")) await update(sandbox, count());
    throw error;
  });
  return true;
};

export interface AutoStarts {
  readonly queues: readonly WorkQueue[];
  /** Lists the sandboxes that were paused for the shutdown, and whose resume was not tried yet. */
  listUnresumed(): string[];
}

const awaitsResume = ({ state, info }: Sandbox): boolean =>
  state.kind === "paused" && info.shutdown_pause !== undefined;

export function watchAutoStarts(
  context: SandboxContext,
  starts: StartHooks,
  restartMain: (sandboxId: string) => Promise<void>,
): AutoStarts {
  const { registry, queues, clock, log } = context;
  const tried = new WeakSet<Sandbox>();
  const watch = (
    name: string,
    attempt: Attempt,
    findDelayMs: (sandbox: Sandbox) => number | undefined,
  ) => {
    const delayOf = (sandbox: Sandbox | undefined) =>
      sandbox === undefined || context.isHostStopping ? undefined : findDelayMs(sandbox);
    const tryOnce = async (sandbox: Sandbox, signal: AbortSignal, work = attempt) => {
      // A request may have changed the sandbox during the wait for its lock.
      if (delayOf(sandbox) !== 0) return false;
      try {
        return await work(context, sandbox, signal);
      } catch (error) {
        if (!isAppError(error)) throw error;
        // The cause is mostly one that the sandbox's user must fix, such as a quota or a failing
        // command.
        const restart_error = error.message.slice(0, MAX_ERROR_LENGTH);
        if (signal.aborted || restart_error === sandbox.info.restart_error) return NOT_YET;
        log.warn("a sandbox could not run again", {
          sandbox_id: sandbox.id,
          reason: restart_error,
        });
        await update(sandbox, { restart_error });
        return NOT_YET;
      }
    };
    const queue: WorkQueue = queues.start({
      name,
      concurrency: findConcurrency(context.cpuCount).autoStarts,
      retry: { firstMs: 1_000, maxMs: 60_000 },
      findProject: (id) => registry.get(id)?.info.project,
      isDue: (id) => delayOf(registry.get(id)) !== undefined,
      async run(id) {
        const sandbox = registry.require(id);
        const delayMs = delayOf(sandbox) ?? 0;
        if (delayMs > 0) return queue.addAfter(delayMs, id);
        if (await context.deletions.wasDeleted?.(sandbox.info)) return NOT_YET;
        const boot = (work?: Attempt) =>
          sandbox.lock("start", (signal) => tryOnce(sandbox, signal, work));
        return starts
          .start(id, boot, async (result) => (result === true ? restartMain(id) : result))
          .catch((error: unknown) => {
            if (!isAppError(error) || sandbox.info.status !== "STOPPED") throw error;
            // A volume that cannot be fetched is reported as a failed boot is.
            return boot(() => Promise.reject(error));
          })
          .finally(() => tried.add(sandbox));
      },
    });
    registry.follow((sandbox) => {
      if (delayOf(sandbox) !== undefined) queue.add(sandbox.id);
    });
    return queue;
  };
  // Two queues, so that boots, which take seconds, delay no resume.
  const both = [
    watch("sandbox-resumes", resumeAfterBoot, (sandbox) => (awaitsResume(sandbox) ? 0 : undefined)),
    watch("sandbox-restarts", restartByPolicy, ({ state, info }) =>
      state.kind === "stopped" && wantsRestart(info, clock.now())
        ? restartDelayMs(info, clock.now())
        : undefined,
    ),
  ];
  const listUnresumed = () =>
    registry.all().flatMap((one) => (awaitsResume(one) && !tried.has(one) ? one.id : []));
  return { queues: both, listUnresumed };
}
