/**
 * Divides the warm pool among the workers, and chooses the worker of each start. A warm VM serves
 * only a start in its own worker, so the pool's shares move to the workers with few sandboxes.
 */
import { toPoolKey, type PoolKind, type RuntimeDriver } from "../../../domain/index.ts";
import { findLeast } from "./assignments.ts";
import type { VmWorker } from "./vm-worker.ts";

/** A share moves to a worker that has this many sandboxes less. Each move costs a warm VM. */
const MAX_IMBALANCE = 16;
const MAX_ORIGINS = 4_096;

type Worker = Pick<VmWorker, "index" | "sandboxes" | "use" | "remote">;

interface Group<W> extends PoolKind {
  readonly shares: Map<W, number>;
}

const toKey = ({ snapshot, guest }: PoolKind): string => toPoolKey(snapshot, guest);
const ignore = (): void => undefined;

export class WarmShares<W extends Worker> {
  readonly #workers: readonly W[];
  readonly #groups = new Map<string, Group<W>>();
  /** The key of the group that has served the starts with a key. */
  readonly #servedBy = new Map<string, string>();
  /** For each worker: its starts under way, and the number of its latest start. */
  readonly #starts = new Map<W, { underWay: number; last: number }>();
  #startCount = 0;

  constructor(workers: readonly W[]) {
    this.#workers = workers;
  }

  /** Sends the new shares before it awaits anything, because the last call counts. */
  warm: RuntimeDriver["warm"] = async (snapshot, guest, size, options = {}) => {
    const { onlyShrinks = size === 0 } = options;
    const key = toPoolKey(snapshot, guest);
    const shares = this.#groups.get(key)?.shares ?? new Map<W, number>();
    const group = { snapshot, guest, shares };
    const earlier = [...shares.keys()];
    if (earlier.length === 0 && onlyShrinks) return;
    this.#resize(shares, size, onlyShrinks ? earlier : this.#workers);
    if (size === 0) this.#groups.delete(key);
    else this.#groups.set(key, group);
    const workers = new Set([...earlier, ...shares.keys()]);
    await Promise.all([...workers].map((worker) => this.#send(group, worker, onlyShrinks)));
  };

  /** Ends the warm VMs of the snapshot in that folder. */
  async drop(snapshotDir: string): Promise<void> {
    for (const [key, { snapshot }] of this.#groups) {
      if (snapshot.dir === snapshotDir) this.#groups.delete(key);
    }
    // The warm VMs of a worker that dies meanwhile end as well.
    const drop = async ({ remote }: W) => remote?.driver.dropWarmVms(snapshotDir).catch(ignore);
    await Promise.all(this.#workers.map(drop));
  }

  /** Fills the shares of a worker whose thread was replaced. */
  refill(worker: W): void {
    for (const group of this.#groups.values()) {
      if (group.shares.has(worker)) this.#send(group, worker, false).catch(ignore);
    }
  }

  /** Prefers a worker with a warm VM, and among these the worker that has had longest to refill. */
  choose(start: PoolKind): W {
    const key = toKey(start);
    const own = this.#groups.get(this.#servedBy.get(key) ?? key);
    // The first start of an image does not know which base snapshot it needs.
    const bases = () =>
      [...this.#groups.values()].filter(({ snapshot }) => snapshot.templateId === "base");
    const groups = own === undefined ? bases() : [own];
    return findLeast(this.#workers, (worker) => {
      const { underWay = 0, last = 0 } = this.#starts.get(worker) ?? {};
      const isWarm = groups.some(({ shares }) => (shares.get(worker) ?? 0) > underWay);
      return isWarm ? [0, underWay, last] : [1, underWay, worker.sandboxes.size];
    });
  }

  /** @returns the function to call at the start's end, with the pool that has served it */
  noteStart(start: PoolKind, worker: W): (kind: PoolKind | undefined) => void {
    const starts = this.#starts.get(worker) ?? { underWay: 0, last: 0 };
    this.#starts.set(worker, starts);
    starts.underWay++;
    starts.last = ++this.#startCount;
    return (kind) => {
      starts.underWay--;
      if (kind === undefined || this.#workers.length === 1) return;
      if (this.#servedBy.size >= MAX_ORIGINS) this.#servedBy.clear();
      this.#servedBy.set(toKey(start), toKey(kind));
      const group = this.#groups.get(toKey(kind));
      if (group !== undefined) this.#rebalance(group, worker);
    };
  }

  #rebalance(group: Group<W>, from: W): void {
    const { shares } = group;
    const smaller = this.#workers.filter(
      (worker) => (shares.get(worker) ?? 0) < (shares.get(from) ?? 0),
    );
    const to = findLeast([from, ...smaller], ({ sandboxes }) => [sandboxes.size]);
    if (from.sandboxes.size - to.sandboxes.size < MAX_IMBALANCE) return;
    change(shares, from, -1);
    change(shares, to, 1);
    for (const worker of [from, to]) this.#send(group, worker, false).catch(ignore);
  }

  #resize(shares: Map<W, number>, size: number, workers: readonly W[]): void {
    const rank = (share: W) => [shares.get(share) ?? 0, share.sandboxes.size, share.index];
    let total = [...shares.values()].reduce((sum, share) => sum + share, 0);
    for (; total < size; total++) change(shares, findLeast(workers, rank), 1);
    for (; total > size; total--) {
      const largest = findLeast([...shares.keys()], (key) => rank(key).map((number) => -number));
      change(shares, largest, -1);
    }
  }

  async #send({ snapshot, guest, shares }: Group<W>, worker: W, onlyShrinks: boolean) {
    const share = shares.get(worker) ?? 0;
    const options = { onlyShrinks: onlyShrinks || share === 0 };
    if (options.onlyShrinks && worker.remote === undefined) return;
    await worker.use(({ driver }) => driver.warm(snapshot, guest, share, options));
  }
}

function change<W>(shares: Map<W, number>, worker: W, by: number): void {
  const share = (shares.get(worker) ?? 0) + by;
  if (share > 0) shares.set(worker, share);
  else shares.delete(worker);
}
