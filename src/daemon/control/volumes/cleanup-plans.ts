/**
 * Lists the anonymous volumes that follow a deleted sandbox or a failed start. A local row names them
 * beforehand, so that neither a crash nor a silent node leaves any behind. `VolumeCleanup` deletes them.
 */
import { allEnded, qualifiedName, type SandboxInfo } from "../../../domain/index.ts";
import type { NodeDeps } from "../deps/node-deps.ts";
import type { Inventory } from "../inventory/inventory.ts";

const ROWS = "volume-cleanup/";

export interface PlannedVolume {
  readonly key: string;
  /** Tells the volume from a later volume with its name. Absent if it does not exist yet. */
  readonly created_at?: string | undefined;
}

/** Neither function rejects. */
export interface CleanupPlan {
  readonly cancel: () => Promise<void>;
  /** Resolves after the first attempt to delete the volumes that no sandbox needs. */
  readonly run: () => Promise<void>;
}

interface PlanDeps extends NodeDeps<"catalog" | "random" | "log"> {
  readonly inventory: Pick<Inventory, "findVolumes">;
}

interface DuePlan {
  readonly volumes: readonly PlannedVolume[];
  readonly onAttempt?: () => void;
}

export class CleanupPlans {
  readonly #deps: PlanDeps;
  /** By the keys of their rows. */
  readonly #due = new Map<string, DuePlan>();
  readonly #listeners = new Set<(row: string) => void>();
  /** By sandbox. */
  readonly #firstAttempts = new Map<string, Promise<void>>();

  constructor(deps: PlanDeps) {
    this.#deps = deps;
  }

  /** Reads the plans of the last run. Call this before any sandbox can start. */
  async load(): Promise<void> {
    for await (const [row, volumes] of this.#deps.catalog.table("setting").range({ prefix: ROWS }))
      this.#due.set(row, { volumes: volumes as PlannedVolume[] });
  }

  /** @param keys qualified names */
  async plan(keys: readonly string[]): Promise<CleanupPlan> {
    const { random, inventory } = this.#deps;
    const row = ROWS + random.uuid();
    const volumes = [...new Set(keys)].map((key) => ({
      key,
      created_at: inventory.findVolumes(key)[0]?.created_at,
    }));
    await this.#write(row, volumes);
    return {
      cancel: () => this.#write(row),
      run: () =>
        new Promise((onAttempt) => {
          this.#due.set(row, { volumes, onAttempt });
          // While the daemon starts or stops, the plan waits for the next queue.
          if (this.#listeners.size === 0) onAttempt();
          for (const listener of this.#listeners) listener(row);
        }),
    };
  }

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
    if (keys.length === 0) return remove();
    const { run, cancel } = await this.plan(keys);
    const removed = remove();
    const attempt = removed.then(run, cancel).finally(() => this.#firstAttempts.delete(sandbox_id));
    this.#firstAttempts.set(sandbox_id, attempt);
    await removed;
  }

  awaitCleanup = async (sandboxId: string): Promise<void> => this.#firstAttempts.get(sandboxId);

  listDue = (): Iterable<string> => this.#due.keys();

  /** @returns the function that unsubscribes, and ends all waits for an attempt */
  onDue(listener: (row: string) => void): () => void {
    this.#listeners.add(listener);
    return () => {
      this.#listeners.delete(listener);
      for (const { onAttempt } of this.#due.values()) onAttempt?.();
    };
  }

  /** The plan stays due unless the work succeeds for each of its volumes. */
  async attempt(row: string, work: (volume: PlannedVolume) => Promise<void>): Promise<void> {
    const plan = this.#due.get(row);
    if (plan === undefined) return;
    try {
      await allEnded(plan.volumes.map(work));
      this.#due.delete(row);
      await this.#write(row);
    } finally {
      plan.onAttempt?.();
    }
  }

  /** A full disk must not prevent the deletions that free it. */
  async #write(key: string, value?: readonly PlannedVolume[]): Promise<void> {
    const { catalog, log } = this.#deps;
    await catalog.merge([], { local: [{ table: "setting", key, value }] }).catch((err: unknown) => {
      log.warn("the list of volumes to delete could not be stored", { err });
    });
  }
}
