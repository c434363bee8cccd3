/**
 * Sizes the warm pool of VM processes for each snapshot. Starting the process is most of a restore,
 * but a warm process takes memory, so by default the pool exists only while a snapshot is in
 * demand.
 */
import type {
  Clock,
  DriverSnapshot,
  GuestSpec,
  Log,
  RuntimeDriver,
} from "../../../domain/index.ts";

/** A start counts as demand for this long. */
const DEMAND_MS = 30_000;
const STARTS_PER_PROCESS = 4;
const MAX_POOL_SIZE = { perKind: 4, perNode: 16 } as const;
/** Below this, free memory is left to sandboxes. */
const SPARE_BYTES = 1_073_741_824;

export interface DemandDeps {
  /** A number keeps that many from a snapshot's first sandbox on. */
  readonly poolSize: number | "auto";
  readonly driver: Pick<RuntimeDriver, "warm">;
  readonly memory: { free(): Promise<number> };
  readonly clock: Pick<Clock, "after">;
  readonly log: Log;
}

/** Sandboxes that can use the same warm processes. */
interface Kind {
  readonly snapshot: DriverSnapshot;
  readonly guest: GuestSpec;
  starts: number;
  size: number;
}

export class PoolDemand {
  readonly #deps: DemandDeps;
  readonly #kinds = new Map<string, Kind>();
  readonly #timers = new Set<{ cancel(): void }>();
  /** Changes are serialized, so that the node's limit holds and the last size stays. */
  #changing = Promise.resolve();
  #isClosed = false;

  constructor(deps: DemandDeps) {
    this.#deps = deps;
  }

  /** Counts a sandbox that has started. */
  note(snapshot: DriverSnapshot, guest: GuestSpec): void {
    const { poolSize, clock } = this.#deps;
    if (poolSize === 0 || this.#isClosed) return;
    // Ports and rules are part of a process's command line. A fixed size serves the first kind.
    const ports = guest.exposedPorts.toSorted((a, b) => a - b);
    const own = poolSize === "auto" ? [ports, guest.isolated, guest.network] : [];
    const key = JSON.stringify([snapshot.dir, ...own]);
    const kind = this.#kinds.get(key) ?? { snapshot, guest, starts: 0, size: 0 };
    this.#kinds.set(key, kind);
    this.#count(key, kind, 1);
    if (poolSize !== "auto") return;
    const timer = clock.after(DEMAND_MS, () => {
      this.#timers.delete(timer);
      this.#count(key, kind, -1);
    });
    this.#timers.add(timer);
  }

  /** Leaves the warm processes to the driver, which ends them when it closes. */
  close(): void {
    this.#isClosed = true;
    for (const timer of this.#timers) timer.cancel();
  }

  #count(key: string, kind: Kind, change: number): void {
    kind.starts += change;
    if (kind.starts === 0) this.#kinds.delete(key);
    this.#changing = this.#changing
      .then(() => this.#resize(kind, change > 0))
      .catch((error: unknown) => {
        const fields = { template_id: kind.snapshot.templateId, err: error };
        this.#deps.log.warn("no VM process could be prepared", fields);
      });
  }

  /** Without a new start the snapshot may be gone, so the pool then only stays or ends. */
  async #resize(kind: Kind, isStart: boolean): Promise<void> {
    const kept = kind.starts < STARTS_PER_PROCESS ? 0 : kind.size;
    const size = isStart ? await this.#wanted(kind) : kept;
    // A start repeats the size, because the driver forgets it when a snapshot is replaced.
    if (this.#isClosed || (size === kind.size && (size === 0 || !isStart))) return;
    await this.#deps.driver.warm(kind.snapshot, kind.guest, size);
    kind.size = size;
  }

  async #wanted(kind: Kind): Promise<number> {
    const { poolSize, memory } = this.#deps;
    if (poolSize !== "auto") return poolSize;
    const others = [...this.#kinds.values()].filter((one) => one !== kind);
    const remaining = MAX_POOL_SIZE.perNode - others.reduce((sum, { size }) => sum + size, 0);
    const size = Math.min(
      Math.floor(kind.starts / STARTS_PER_PROCESS),
      MAX_POOL_SIZE.perKind,
      remaining,
    );
    return size > 0 && (await memory.free()) >= SPARE_BYTES ? size : 0;
  }
}
