/** The parts of a sandbox's deletion that `control/mounts` and `control/ownership` provide. */
import { type SandboxInfo, qualifiedName } from "../../../domain/index.ts";

/** Neither function rejects. */
export interface CleanupPlan {
  readonly cancel: () => Promise<void>;
  /** Deletes the volumes that no sandbox needs. Failures are retried in the background. */
  readonly run: () => Promise<void>;
}

export class DeletionHooks {
  /** Runs without the sandbox's lock, and may refuse the deletion. */
  prepare?: (sandboxId: string, withVolumes: boolean | undefined) => Promise<void>;
  planCleanup?: (keys: readonly string[]) => Promise<CleanupPlan>;
  /** Reports whether the sandbox was deleted in this node's absence, and is about to be removed. */
  wasDeleted?: (info: SandboxInfo) => Promise<boolean>;
  readonly #cleanups = new Map<string, Promise<void>>();

  /**
   * Runs a deletion, after which the anonymous volumes follow. The call does not wait for the
   * volumes, whose deletion may need the locks of sandboxes.
   */
  async withAnonymousVolumes(
    { sandbox_id, project, mounts = [], deferred_mounts = [] }: SandboxInfo,
    remove: () => Promise<void>,
  ): Promise<void> {
    const keys = [...mounts, ...deferred_mounts].flatMap(({ name, anonymous }) =>
      anonymous ? qualifiedName(project, name) : [],
    );
    if (keys.length === 0 || this.planCleanup === undefined) return remove();
    const { run, cancel } = await this.planCleanup(keys);
    const removed = remove();
    const cleanup = removed.then(run, cancel).finally(() => this.#cleanups.delete(sandbox_id));
    this.#cleanups.set(sandbox_id, cleanup);
    await removed;
  }

  async awaitCleanup(sandboxId: string): Promise<void> {
    await this.#cleanups.get(sandboxId);
  }
}
