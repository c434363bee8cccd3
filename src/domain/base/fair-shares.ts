/**
 * Divides limited space between projects, so that a project that takes much displaces only its own
 * entries. The operator counts as one more project, and is `undefined` here.
 */

type Project = string | undefined;

export interface ShareLimits {
  /** The most that one project may have. */
  readonly each: number;
  /** The most that all projects may have together. */
  readonly total: number;
}

export interface SharedEntry<K, V> {
  readonly project: Project;
  readonly key: K;
  readonly value: V;
  readonly size: number;
}

interface Share<K> {
  /** Oldest first, each with its number in the order of all additions. */
  readonly keys: Map<K, number>;
  size: number;
}

const oldestNumber = <K>({ keys }: Share<K>): number => keys.values().next().value ?? Infinity;

/**
 * A map of limited size. A project above its own limit loses its oldest entries. Above the total
 * limit, the project that has the most loses its oldest entries.
 */
export class FairShares<K, V> {
  readonly #limits: ShareLimits;
  readonly #entries = new Map<K, SharedEntry<K, V>>();
  readonly #shares = new Map<Project, Share<K>>();
  #size = 0;
  #additions = 0;

  constructor(limits: ShareLimits) {
    this.#limits = limits;
  }

  get(key: K): V | undefined {
    return this.#entries.get(key)?.value;
  }

  /** Oldest first. */
  entries(): Iterable<SharedEntry<K, V>> {
    return this.#entries.values();
  }

  /**
   * Adds or replaces an entry, which becomes the newest and stays even if it exceeds a limit alone.
   * @returns the entries that it has displaced
   */
  set(project: Project, key: K, value: V, size = 1): SharedEntry<K, V>[] {
    this.delete(key);
    const share = this.#shares.get(project) ?? { keys: new Map<K, number>(), size: 0 };
    this.#shares.set(project, share);
    this.#entries.set(key, { project, key, value, size });
    share.keys.set(key, this.#additions++);
    share.size += size;
    this.#size += size;
    const displaced: SharedEntry<K, V>[] = [];
    for (let old = this.#findDisplaced(share); old; old = this.#findDisplaced(share)) {
      this.delete(old.key);
      displaced.push(old);
    }
    return displaced;
  }

  delete(key: K): void {
    const entry = this.#entries.get(key);
    const share = entry && this.#shares.get(entry.project);
    if (entry === undefined || share === undefined) return;
    this.#entries.delete(key);
    share.keys.delete(key);
    share.size -= entry.size;
    this.#size -= entry.size;
    if (share.keys.size === 0) this.#shares.delete(entry.project);
  }

  /** @param grown the share that has the newest entry */
  #findDisplaced(grown: Share<K>): SharedEntry<K, V> | undefined {
    const canShrink = (share: Share<K>) => share !== grown || share.keys.size > 1;
    let loser = grown.size > this.#limits.each && canShrink(grown) ? grown : undefined;
    if (loser === undefined && this.#size > this.#limits.total) {
      for (const share of this.#shares.values()) {
        if (!canShrink(share) || share.size < (loser?.size ?? 0)) continue;
        if (share.size !== loser?.size || oldestNumber(share) < oldestNumber(loser)) loser = share;
      }
    }
    for (const key of loser?.keys.keys() ?? []) return this.#entries.get(key);
    return undefined;
  }
}

/**
 * Applies the rule of `FairShares` to items that are stored elsewhere.
 * @param items in the order in which a project gives them up, usually oldest first
 * @returns the items that do not fit
 */
export function findSurplus<T>(
  items: readonly T[],
  limits: ShareLimits,
  getProject: (item: T) => Project,
  getSize: (item: T) => number = () => 1,
): T[] {
  const size = items.reduce((sum, item) => sum + getSize(item), 0);
  if (size <= Math.min(limits.each, limits.total)) return [];
  const shares = new FairShares<number, T>(limits);
  return items.flatMap((item, index) =>
    shares.set(getProject(item), index, item, getSize(item)).map(({ value }) => value),
  );
}

/**
 * Decides whether a project may take one more of something that cannot be taken away again, such
 * as an open transfer. A project never takes more than it leaves free for later projects.
 * @param own what the project has
 * @param used what all projects have together
 */
export const hasShareLeft = ({ each, total }: ShareLimits, own: number, used: number): boolean =>
  own < Math.min(each, total - used);
