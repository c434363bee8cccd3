/**
 * Runs sandboxes again without a request: those that were paused for their host's shutdown or their
 * project's suspension, and stopped sandboxes with a restart policy.
 */
import {
  restartDelayMs,
  wantsRestart,
  type SandboxInfo,
  isPausedForSuspension,
} from "../../../domain/index.ts";
import type { WorkQueue } from "../../../system/work/work-queue.ts";
import type { NodeDeps } from "../deps/node-deps.ts";
import type { Sandboxes } from "../sandboxes/sandboxes.ts";
import type { ContainerVolumes } from "./folder-volumes/container-volumes.ts";
import type { SandboxStarts } from "./starts.ts";
import { START_RETRY, tryUnattended, type UnattendedDeps } from "./unattended.ts";

export interface AutoStartDeps extends UnattendedDeps, NodeDeps<"queues" | "clock"> {
  readonly sandboxes: Sandboxes;
  readonly starts: Pick<SandboxStarts, "restart">;
  readonly containerVolumes: Pick<ContainerVolumes, "prepare">;
  readonly concurrency: number;
}

const awaitsResume = ({ status, shutdown_pause }: SandboxInfo): boolean =>
  status === "PAUSED" && shutdown_pause !== undefined;

export class AutoStarts {
  readonly #deps: AutoStartDeps;
  readonly #unresumed = new Set<string>();

  constructor(deps: AutoStartDeps) {
    this.#deps = deps;
  }

  /** Call this when the node can start sandboxes. */
  watch(): WorkQueue[] {
    const { sandboxes, starts, containerVolumes, clock } = this.#deps;
    for (const { sandbox_id } of sandboxes
      .list()
      .filter((info) => awaitsResume(info) && !isPausedForSuspension(info)))
      this.#unresumed.add(sandbox_id);
    // Two queues, so that boots, which take seconds, delay no resume.
    return [
      this.#startQueue(
        "sandbox-resumes",
        (info) => (awaitsResume(info) ? 0 : undefined),
        (id) => sandboxes.resumeAfterShutdown(id, {}).finally(() => this.#unresumed.delete(id)),
      ),
      this.#startQueue(
        "sandbox-restarts",
        (info) =>
          wantsRestart(info, clock.now()) && info.wanted === undefined
            ? restartDelayMs(info, clock.now())
            : undefined,
        (id) => containerVolumes.prepare(id).then(() => starts.restart(id)),
      ),
    ];
  }

  /** Lists the sandboxes that were paused for the shutdown, and whose resume was not tried yet. */
  listUnresumed = (): string[] =>
    [...this.#unresumed].filter((id) => {
      const info = this.#findStartable(id);
      return info !== undefined && awaitsResume(info);
    });

  #findStartable(id: string): SandboxInfo | undefined {
    const info = this.#deps.sandboxes.findSettled(id);
    return info && this.#deps.projectSuspensions?.holds(info) === true ? undefined : info;
  }

  /** @param findDelayMs returns undefined for a sandbox that is to stay as it is */
  #startQueue(
    name: string,
    findDelayMs: (info: SandboxInfo) => number | undefined,
    start: (id: string) => Promise<unknown>,
  ): WorkQueue {
    const { sandboxes, queues, concurrency } = this.#deps;
    const delayOf = (id: string) => {
      const info = this.#findStartable(id);
      return info && findDelayMs(info);
    };
    const queue: WorkQueue = queues.start({
      name,
      concurrency,
      retry: START_RETRY,
      findProject: sandboxes.findProject,
      isDue: (id) => delayOf(id) !== undefined,
      run: (id) => {
        const delayMs = delayOf(id) ?? 0;
        if (delayMs > 0) return queue.addAfter(delayMs, id);
        return tryUnattended(this.#deps, id, () => start(id));
      },
    });
    sandboxes.follow((info) => findDelayMs(info) !== undefined && queue.add(info.sandbox_id));
    return queue;
  }
}
