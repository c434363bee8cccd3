/**
 * Sizes the warm pool of VMs for each snapshot. Starting the process and its guest is most of the
 * time to a first output, but a warm VM takes memory, so by default a pool is larger than one VM
 * only while its snapshot is in demand.
 */
import {
  type DriverSnapshot,
  type GuestSpec,
  type PoolKind,
  type RuntimeDriver,
  findWarmPoolLimits,
  toPoolKey,
} from "../../../../domain/index.ts";
import type { NodeDeps } from "../../deps/node-deps.ts";

/** A start counts as demand for this long. */
const DEMAND_MS = 30_000;
const STARTS_PER_PROCESS = 4;
/** The kinds that were started last keep one VM, so that an occasional start is fast too. */
const RECENT = { maxKinds: 4, keptMs: 10 * 60_000 } as const;
/** At least `minStarts` within `withinMs` are a burst, which counts for `keptMs`. */
const BURST = { minStarts: 8, withinMs: 2_000, keptMs: 120_000 } as const;
/** The free memory that each VM of a pool needs. */
const FREE_BYTES_PER_PROCESS = 256 * 1_048_576;
/** Below this, free memory is left to sandboxes. */
const SPARE_BYTES = 1_073_741_824;

export interface DemandDeps extends NodeDeps<"clock" | "log"> {
  /** A number keeps that many from a snapshot's first sandbox on. */
  readonly poolSize: number | "auto";
  readonly cpuCount: number;
  readonly driver: Pick<RuntimeDriver, "warm">;
  readonly memory: { free(): Promise<number> };
}

/** Starts that were requested at about one time. */
interface Period {
  readonly began: number;
  starts: number;
}

/** A group of sandboxes that can use the same warm VMs. */
interface Kind extends PoolKind {
  readonly key: string;
  readonly periods: Set<Period>;
  starts: number;
  size: number;
}

/** Returns the size of the second largest burst. A single burst does not predict another burst. */
function repeatedBurst({ periods }: Kind): number {
  const [, second = 0] = [...periods].map(({ starts }) => starts).sort((a, b) => b - a);
  return second < BURST.minStarts ? 0 : second;
}

export class PoolDemand {
  readonly #deps: DemandDeps;
  readonly #kinds = new Map<string, Kind>();
  readonly #timers = new Set<{ cancel(): void }>();
  /** Changes run one at a time, so that they keep the node's limit and the latest size wins. */
  #changing = Promise.resolve();
  #isClosed = false;
  /** The least recently started first. */
  readonly #recent = new Map<Kind, { cancel(): void }>();
  #standby: { readonly kind: Kind; readonly size: number } | undefined;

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
    const kind = this.#findKind({ snapshot, guest });
    if (poolSize === "auto") this.#count(kind, began);
    else kind.starts = 1;
    this.#change(kind, true);
  }

  /** Keeps warm VMs of this kind even without demand. Each call replaces the previous call. */
  keepStandby(wanted: PoolKind, size: number): void {
    const [before, kind] = [this.#standby?.kind, this.#findKind(wanted)];
    this.#standby = { kind, size };
    if (before !== undefined && before !== kind) this.#change(before, false);
    this.#change(kind, true);
  }

  #findKind({ snapshot, guest }: PoolKind): Kind {
    // A VM gets its ports, rules and limits when it starts, so these belong to the key. With a
    // fixed pool size, a snapshot has one pool, with the settings of its first sandbox.
    const key = this.#deps.poolSize === "auto" ? toPoolKey(snapshot, guest) : snapshot.dir;
    const kind = this.#kinds.get(key) ?? {
      key,
      snapshot,
      guest,
      periods: new Set(),
      starts: 0,
      size: 0,
    };
    this.#kinds.set(key, kind);
    return kind;
  }

  /** Ends all warm VMs. A pool grows again with the next start. */
  async dropWarmVms(): Promise<void> {
    const filled = [...this.#kinds.values()].filter(({ size }) => size > 0);
    const drop = (kind: Kind) => {
      kind.size = 0;
      return this.#deps.driver
        .warm(kind.snapshot, kind.guest, 0, { onlyShrinks: true })
        .catch((error: unknown) => this.#warn(kind, error));
    };
    await Promise.all(filled.map(drop));
  }

  /** Leaves the warm processes to the driver, which ends them when it closes. */
  close(): void {
    this.#isClosed = true;
    for (const timer of this.#timers) timer.cancel();
  }

  #expire(kind: Kind, afterMs: number, forget: () => unknown): { cancel(): void } {
    const timer = this.#deps.clock.after(afterMs, () => {
      this.#timers.delete(timer);
      forget();
      this.#change(kind, false);
    });
    this.#timers.add(timer);
    return timer;
  }

  #forgetRecent(kind: Kind): void {
    const timer = this.#recent.get(kind);
    if (timer === undefined) return;
    timer.cancel();
    this.#timers.delete(timer);
    this.#recent.delete(kind);
  }

  #noteRecent(kind: Kind): void {
    this.#forgetRecent(kind);
    this.#recent.set(
      kind,
      this.#expire(kind, RECENT.keptMs, () => this.#recent.delete(kind)),
    );
    for (const oldest of [...this.#recent.keys()].slice(0, -RECENT.maxKinds)) {
      this.#forgetRecent(oldest);
      this.#change(oldest, false);
    }
  }

  #findLeastSize(kind: Kind): number {
    const { poolSize } = this.#deps;
    if (this.#standby?.kind !== kind) return Number(this.#recent.has(kind));
    return Math.min(this.#standby.size, poolSize === "auto" ? Infinity : poolSize);
  }

  #count(kind: Kind, began: number): void {
    // A warm VM of a user's snapshot may not run before it has a sandbox, so it saves little time.
    if (kind.snapshot.snapshotId === undefined) this.#noteRecent(kind);
    kind.starts++;
    this.#expire(kind, DEMAND_MS, () => kind.starts--);
    const known = [...kind.periods].find(
      (period) => Math.abs(began - period.began) < BURST.withinMs,
    );
    const period = known ?? { began, starts: 0 };
    period.starts++;
    if (known !== undefined) return;
    kind.periods.add(period);
    this.#expire(kind, BURST.keptMs, () => kind.periods.delete(period));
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

  /** Only a start proves that the snapshot still exists, so only a start lets the pool grow. */
  async #resize(kind: Kind, isStart: boolean): Promise<void> {
    const least = this.#findLeastSize(kind);
    const isInDemand = kind.starts >= STARTS_PER_PROCESS || repeatedBurst(kind) > 0;
    const size = isStart
      ? await this.#wanted(kind)
      : isInDemand
        ? kind.size
        : Math.min(kind.size, least);
    if (least + kind.starts + kind.periods.size === 0 && this.#kinds.get(kind.key) === kind)
      this.#kinds.delete(kind.key);
    // Each start sets the size again, because the driver forgets it when a snapshot is replaced.
    if (this.#isClosed || (size === kind.size && (size === 0 || !isStart))) return;
    kind.size = size;
    // Not awaited, because the VMs wait for free processors.
    const filling = this.#deps.driver.warm(kind.snapshot, kind.guest, size, {
      onlyShrinks: !isStart || size === 0,
    });
    filling.catch((error: unknown) => this.#warn(kind, error));
  }

  async #wanted(kind: Kind): Promise<number> {
    const { poolSize, memory, cpuCount } = this.#deps;
    if (poolSize !== "auto" && kind.starts > 0) return poolSize;
    const least = this.#findLeastSize(kind);
    const { perKind, perNode, forBursts } = findWarmPoolLimits(cpuCount);
    const others = [...this.#kinds.values()].filter((other) => other !== kind);
    const sumOfOthers = (most: number) =>
      others.reduce((sum, { size }) => sum + Math.min(size, most), 0);
    const steady = Math.min(
      Math.floor(kind.starts / STARTS_PER_PROCESS),
      perKind,
      perNode - sumOfOthers(perKind),
    );
    const burst = repeatedBurst(kind);
    if (steady <= 0 && burst + least === 0) return 0;
    const free = await memory.free();
    if (free < SPARE_BYTES) return 0;
    const most = Math.min(forBursts, Math.floor(free / FREE_BYTES_PER_PROCESS));
    return Math.max(
      Math.min(Math.max(least, steady), most),
      Math.min(burst, most - sumOfOthers(Infinity)),
    );
  }
}
