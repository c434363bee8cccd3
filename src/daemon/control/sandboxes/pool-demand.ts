/**
 * Sizes the warm pool of VMs for each snapshot. Starting the process and its guest is most of the
 * time to a first output, but a warm VM takes memory, so by default the pool exists only while a
 * snapshot is in demand.
 */
import type { DriverSnapshot, GuestSpec, RuntimeDriver } from "../../../domain/index.ts";
import type { NodeDeps } from "../deps/node-deps.ts";

/** A start counts as demand for this long. */
const DEMAND_MS = 30_000;
const STARTS_PER_PROCESS = 4;
const MAX_POOL_SIZE = { perKind: 4, perNode: 16 } as const;
/** At least `minStarts` within `withinMs` are a burst, which counts for `keptMs`. */
const BURST = { minStarts: 8, withinMs: 2_000, keptMs: 120_000 } as const;
/** Limits of a node's pools for bursts: VMs, and the free memory that each needs. */
const MAX_BURST_SIZE = 64;
const FREE_BYTES_PER_PROCESS = 256 * 1_048_576;
/** Below this, free memory is left to sandboxes. */
const SPARE_BYTES = 1_073_741_824;

export interface DemandDeps extends NodeDeps<"clock" | "log"> {
  /** A number keeps that many from a snapshot's first sandbox on. */
  readonly poolSize: number | "auto";
  readonly driver: Pick<RuntimeDriver, "warm">;
  readonly memory: { free(): Promise<number> };
}

/** Starts that were requested at about one time. */
interface Period {
  readonly began: number;
  starts: number;
}

/** Sandboxes that can use the same warm processes. */
interface Kind {
  readonly snapshot: DriverSnapshot;
  readonly guest: GuestSpec;
  readonly periods: Set<Period>;
  starts: number;
  size: number;
}

/** The second largest burst, because a pool for a single burst would come after it. */
function repeatedBurst({ periods }: Kind): number {
  const [, second = 0] = [...periods].map(({ starts }) => starts).sort((a, b) => b - a);
  return second < BURST.minStarts ? 0 : second;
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

  /**
   * Counts a sandbox that has started.
   * @param began monotonic time of its request
   */
  note(snapshot: DriverSnapshot, guest: GuestSpec, began: number): void {
    const { poolSize } = this.#deps;
    if (poolSize === 0 || this.#isClosed) return;
    // A process gets ports, rules and limits at its start. A fixed size serves the first kind.
    const ports = guest.exposedPorts.toSorted((a, b) => a - b);
    const { isolated, network, cpuMillis, limits, skipsDiskSync } = guest;
    const own =
      poolSize === "auto" ? [ports, isolated, network, cpuMillis, limits, skipsDiskSync] : [];
    const key = JSON.stringify([snapshot.dir, ...own]);
    const kind = this.#kinds.get(key) ?? {
      snapshot,
      guest,
      periods: new Set(),
      starts: 0,
      size: 0,
    };
    this.#kinds.set(key, kind);
    if (poolSize === "auto") this.#count(key, kind, began);
    this.#change(kind, true);
  }

  /** Leaves the warm processes to the driver, which ends them when it closes. */
  close(): void {
    this.#isClosed = true;
    for (const timer of this.#timers) timer.cancel();
  }

  #count(key: string, kind: Kind, began: number): void {
    const expire = (afterMs: number, forget: () => unknown) => {
      const timer = this.#deps.clock.after(afterMs, () => {
        this.#timers.delete(timer);
        forget();
        if (kind.starts === 0 && kind.periods.size === 0) this.#kinds.delete(key);
        this.#change(kind, false);
      });
      this.#timers.add(timer);
    };
    kind.starts++;
    expire(DEMAND_MS, () => kind.starts--);
    const known = [...kind.periods].find((one) => Math.abs(began - one.began) < BURST.withinMs);
    const period = known ?? { began, starts: 0 };
    period.starts++;
    if (known !== undefined) return;
    kind.periods.add(period);
    expire(BURST.keptMs, () => kind.periods.delete(period));
  }

  #change(kind: Kind, isStart: boolean): void {
    this.#changing = this.#changing
      .then(() => this.#resize(kind, isStart))
      .catch((error: unknown) => this.#warn(kind, error));
  }

  #warn({ snapshot }: Kind, error: unknown): void {
    const fields = { template_id: snapshot.templateId, err: error };
    this.#deps.log.warn("no VM process could be prepared", fields);
  }

  /** Without a new start the snapshot may be gone, so the pool then only stays or ends. */
  async #resize(kind: Kind, isStart: boolean): Promise<void> {
    const isInDemand = kind.starts >= STARTS_PER_PROCESS || repeatedBurst(kind) > 0;
    const size = isStart ? await this.#wanted(kind) : isInDemand ? kind.size : 0;
    // A start repeats the size, because the driver forgets it when a snapshot is replaced.
    if (this.#isClosed || (size === kind.size && (size === 0 || !isStart))) return;
    kind.size = size;
    // Not awaited, because the VMs wait for free processors.
    const filling = this.#deps.driver.warm(kind.snapshot, kind.guest, size);
    filling.catch((error: unknown) => this.#warn(kind, error));
  }

  async #wanted(kind: Kind): Promise<number> {
    const { poolSize, memory } = this.#deps;
    if (poolSize !== "auto") return poolSize;
    const others = [...this.#kinds.values()].filter((one) => one !== kind);
    const sumOfOthers = (most: number) =>
      others.reduce((sum, { size }) => sum + Math.min(size, most), 0);
    const steady = Math.min(
      Math.floor(kind.starts / STARTS_PER_PROCESS),
      MAX_POOL_SIZE.perKind,
      MAX_POOL_SIZE.perNode - sumOfOthers(MAX_POOL_SIZE.perKind),
    );
    const burst = repeatedBurst(kind);
    if (steady <= 0 && burst === 0) return 0;
    const free = await memory.free();
    if (free < SPARE_BYTES) return 0;
    const most = Math.min(MAX_BURST_SIZE, Math.floor(free / FREE_BYTES_PER_PROCESS));
    return Math.max(0, steady, Math.min(burst, most - sumOfOthers(Infinity)));
  }
}
