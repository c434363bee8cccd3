/**
 * Makes this node's sandboxes follow the suspensions of their projects. A guest is paused with a
 * mark, by which control/lifecycle resumes it afterwards. A guest that cannot be saved is frozen.
 */
import {
  FROZEN_NOTE,
  errorText,
  findConcurrency,
  hasProcess,
  isAppError,
  isListed,
  isPausedForSuspension,
  pendingExtensionMs,
  toSuspensionPause,
  isBootUnconfirmed,
  FairSlots,
  type SandboxEvent,
  type SandboxInfo,
} from "../../../../domain/index.ts";
import { RETRY, type WorkQueue } from "../../../../system/work/work-queue.ts";
import type { UnsettledSandbox } from "../../access/suspension-service.ts";
import type { SandboxContext } from "../context.ts";
import { lockAfterStop, markForStop } from "../operations/host-shutdown.ts";
import { pauseLocally } from "../operations/pause.ts";
import type { Sandbox } from "../state/sandbox.ts";

const PAUSE_REASON = "its project was suspended";
/** A guest decides how long its stop takes, so a longer stop continues after the resume. */
const STOP_WAIT_MS = 5_000;
/** A failed save lets the guest run for a moment. A lack of space is found without that. */
const SAVE_RETRY_MS = 10 * 60_000;

const update = (fields: Partial<SandboxInfo>): SandboxEvent => ({ type: "update", fields });
const isFrozen = ({ info }: Sandbox): boolean => hasProcess(info) && info.note === FROZEN_NOTE;

export class SandboxSuspension {
  readonly queue: WorkQueue;
  readonly #context: SandboxContext;
  readonly #saves: FairSlots;
  /** `retryAt` is a monotonic time. */
  readonly #failedSaves = new WeakMap<
    Sandbox,
    { readonly error: unknown; readonly retryAt: number }
  >();

  constructor(context: SandboxContext) {
    const { registry, projectSuspensions } = (this.#context = context);
    this.#saves = new FairSlots(findConcurrency(context.cpuCount).shutdownPauses);
    const hurry = (project: string) => {
      for (const id of registry.byProject.listIds(project)) {
        // The failed saves of a frozen guest must not slow down its resume.
        this.queue.forget(id);
        this.queue.hurry(id);
      }
    };
    this.queue = context.queues.create({
      name: "project-suspensions",
      // A sandbox with a long operation must delay no other sandbox.
      concurrency: Infinity,
      retry: RETRY.bulk,
      watch: () => (projectSuspensions ? [projectSuspensions.onChange(hurry)] : []),
      isDue: (id) => registry.listed([id]).some(this.#isDue),
      run: (id) => this.#reconcile(registry.require(id)),
    });
  }

  /** Call this after the sandboxes were recovered. */
  start(): void {
    this.queue.start();
    this.#context.registry.follow((sandbox) => {
      if (this.#isDue(sandbox)) this.queue.add(sandbox.id);
    });
  }

  listUnsettled = (project: string): UnsettledSandbox[] => {
    const { registry, projectSuspensions } = this.#context;
    const isSuspended = projectSuspensions?.isSuspended({ project }) === true;
    return registry
      .all()
      .filter(({ info }) => info.project === project && info.status !== "DELETED")
      .map((sandbox) => {
        const { id: sandbox_id, info, operation } = sandbox;
        const failure = this.#isDue(sandbox) ? this.queue.lastError(sandbox_id) : undefined;
        if (!isSuspended) {
          const isPending = this.#isDue(sandbox) || isPausedForSuspension(info);
          const isLeftPaused = isPending || info.pause_reason === PAUSE_REASON;
          return {
            sandbox_id,
            isPending,
            problem: failure ?? (isLeftPaused ? info.restart_error : undefined),
          };
        }
        if (isFrozen(sandbox))
          return {
            sandbox_id,
            isPending: false,
            problem: `frozen in memory: ${failure ?? "it is not saved yet"}`,
          };
        const isPending =
          info.status === "RUNNING" ||
          info.status === "STARTING" ||
          operation === "resume" ||
          operation === "start" ||
          isBootUnconfirmed(info);
        return { sandbox_id, isPending, problem: failure };
      })
      .filter(({ isPending, problem }) => isPending || problem !== undefined);
  };

  readonly #isDue = (sandbox: Sandbox): boolean => {
    const { info, state } = sandbox;
    if (!isListed(state) || state.kind === "leaving" || info.status === "STARTING") return false;
    const project = this.#context.projectSuspensions?.find(info) ?? {};
    if (project.suspended !== undefined) return info.status === "RUNNING";
    return isFrozen(sandbox) || pendingExtensionMs(info, project) > 0;
  };

  #reconcile(sandbox: Sandbox): Promise<void> {
    const context = this.#context;
    const findSuspension = () => context.projectSuspensions?.find(sandbox.info).suspended;
    // The project may change during each wait, and the queue then runs again.
    if (findSuspension() === undefined) {
      return sandbox.lock("update", async () => {
        if (findSuspension() === undefined && this.#isDue(sandbox)) await this.#release(sandbox);
      });
    }
    const pause = async (signal: AbortSignal) => {
      context.registry.closing.throwIfAborted();
      const suspension = findSuspension();
      if (suspension !== undefined && this.#isDue(sandbox))
        await this.#pause(sandbox, suspension.at, signal);
    };
    const { project } = sandbox.info;
    return lockAfterStop(
      context,
      sandbox,
      (signal) => this.#saves.run(project, () => pause(signal), signal),
      STOP_WAIT_MS,
    );
  }

  /** @throws why the sandbox is not paused, also if it is frozen now */
  async #pause(sandbox: Sandbox, suspendedAt: string, signal: AbortSignal): Promise<void> {
    const { driver, clock } = this.#context;
    const failed = this.#failedSaves.get(sandbox);
    if (failed && isFrozen(sandbox) && clock.monotonic() < failed.retryAt) throw failed.error;
    // Any event extends the deadlines for an earlier suspension that this node has missed.
    const info = sandbox.note(sandbox.stops > 0 ? markForStop(this.#context, sandbox) : update({}));
    const mark = update({ shutdown_pause: toSuspensionPause(info, suspendedAt) });
    if (sandbox.state.kind === "asleep") {
      await driver.sleep?.end(sandbox.id);
      await sandbox.record(mark, { type: "pause", reason: PAUSE_REASON });
      return;
    }
    try {
      // Without a stored mark, the next daemon would take the pause for a user's pause.
      const beforeSave = () => sandbox.commit(mark);
      await pauseLocally(this.#context, sandbox, "full", signal, {
        reason: PAUSE_REASON,
        beforeSave,
      });
    } catch (error) {
      if (signal.aborted || !hasProcess(sandbox.info)) throw error;
      if (isAppError(error, "snapshot_failed"))
        this.#failedSaves.set(sandbox, { error, retryAt: clock.monotonic() + SAVE_RETRY_MS });
      await this.#freeze(sandbox, error);
      throw error;
    }
  }

  async #freeze(sandbox: Sandbox, cause: unknown): Promise<void> {
    const { driver, log } = this.#context;
    if (driver.setFrozen === undefined) return;
    await driver.setFrozen(sandbox.id, true);
    if (isFrozen(sandbox)) return;
    log.warn("a sandbox of a suspended project could not be paused, and is frozen", {
      sandbox_id: sandbox.id,
      reason: errorText(cause),
    });
    await sandbox.record(update({ note: FROZEN_NOTE }));
  }

  async #release(sandbox: Sandbox): Promise<void> {
    const wasFrozen = isFrozen(sandbox);
    if (wasFrozen) await this.#context.driver.setFrozen?.(sandbox.id, false);
    // The event extends the deadlines. A failed pause may have left its mark.
    const isRunning = hasProcess(sandbox.info) && !(await this.#isSaved(sandbox));
    await sandbox.record(
      update({
        ...(wasFrozen && { note: undefined }),
        ...(isRunning && { shutdown_pause: undefined }),
      }),
    );
  }

  /** A worker's death may have hidden the success of a pause until the next refresh. */
  async #isSaved({ id, info }: Sandbox): Promise<boolean> {
    if (info.shutdown_pause === undefined) return false;
    return (await this.#context.driver.paused()).some(({ sandboxId }) => sandboxId === id);
  }
}
