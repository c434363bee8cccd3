/** Indexes the inventory by node, project, name and start time, so that no query reads it all. */
import {
  comparePositions,
  isSandboxSummary,
  toPosition,
  sandboxKeys,
  volumeKey,
  type InventoryItem,
  type ListPosition,
  type SandboxSummary,
  type VolumeSummary,
} from "../../../domain/index.ts";

/** Most keys have one item, for which an array takes far less memory than a set. */
class ItemsByName<T> {
  readonly #items = new Map<string, readonly T[]>();

  get = (key: string): readonly T[] => this.#items.get(key) ?? [];

  change(key: string, item: T, isAdded: boolean): void {
    const items = isAdded
      ? [...this.get(key), item]
      : this.get(key).filter((other) => other !== item);
    if (items.length === 0) this.#items.delete(key);
    else this.#items.set(key, items);
  }
}

class ItemsByGroup<T> {
  readonly #items = new Map<string, Set<T>>();

  get = (key: string): readonly T[] => [...(this.#items.get(key) ?? [])];
  count = (key: string): number => this.#items.get(key)?.size ?? 0;

  change(key: string | undefined, item: T, isAdded: boolean): void {
    if (key === undefined) return;
    const items = this.#items.get(key) ?? new Set();
    if (isAdded) this.#items.set(key, items.add(item));
    else if (items.delete(item) && items.size === 0) this.#items.delete(key);
  }
}

export class InventoryIndex {
  readonly sandboxesByNode = new ItemsByGroup<SandboxSummary>();
  readonly sandboxesByProject = new ItemsByGroup<SandboxSummary>();
  /** By each of their keys. */
  readonly sandboxesByName = new ItemsByName<SandboxSummary>();
  readonly volumesByNode = new ItemsByGroup<VolumeSummary>();
  readonly volumesByProject = new ItemsByGroup<VolumeSummary>();
  readonly volumesByName = new ItemsByName<VolumeSummary>();
  /** By node and key. Includes deleted sandboxes, which the other indexes leave out. */
  readonly #items = new Map<string, Map<string, InventoryItem>>();
  /** Oldest first. Sorted when it is first needed, so that a start inserts nothing one by one. */
  #ordered: SandboxSummary[] | undefined;

  /** @returns the item that had the key before */
  set(nodeId: string, key: string, item: InventoryItem | undefined): InventoryItem | undefined {
    const items = this.#items.get(nodeId) ?? new Map<string, InventoryItem>();
    this.#items.set(nodeId, items);
    const before = items.get(key);
    if (before !== undefined) this.#change(before, false);
    if (item === undefined) items.delete(key);
    else {
      items.set(key, item);
      this.#change(item, true);
    }
    return before;
  }

  dropNode(nodeId: string): void {
    this.#ordered = undefined;
    for (const item of this.#items.get(nodeId)?.values() ?? []) this.#change(item, false);
    this.#items.delete(nodeId);
  }

  /** Yields the sandboxes behind a position. Nothing may change until the iteration has ended. */
  *inOrder(after: ListPosition | undefined, oldestFirst: boolean): Generator<SandboxSummary> {
    const ordered = (this.#ordered ??= [...this.#items.keys()]
      .flatMap((nodeId) => this.sandboxesByNode.get(nodeId))
      .map((item) => ({ item, position: toPosition(item) }))
      .sort((a, b) => comparePositions(a.position, b.position))
      .map(({ item }) => item));
    const step = oldestFirst ? 1 : -1;
    const end = oldestFirst ? 0 : ordered.length;
    const start = after === undefined ? end : countBefore(ordered, after, oldestFirst);
    for (let at = oldestFirst ? start : start - 1; at >= 0 && at < ordered.length; at += step) {
      yield ordered[at] as SandboxSummary;
    }
  }

  #change(item: InventoryItem, isAdded: boolean): void {
    if (!isSandboxSummary(item)) {
      this.volumesByNode.change(item.node_id, item, isAdded);
      this.volumesByProject.change(item.project, item, isAdded);
      this.volumesByName.change(volumeKey(item), item, isAdded);
      return;
    }
    if (item.status === "DELETED") return;
    this.sandboxesByNode.change(item.node_id, item, isAdded);
    this.sandboxesByProject.change(item.project, item, isAdded);
    for (const key of sandboxKeys(item)) this.sandboxesByName.change(key, item, isAdded);
    const ordered = this.#ordered;
    if (ordered === undefined) return;
    const at = countBefore(ordered, toPosition(item), false);
    if (isAdded) ordered.splice(at, 0, item);
    else ordered.splice(ordered.indexOf(item, at), 1);
  }
}

function countBefore(
  ordered: readonly SandboxSummary[],
  position: ListPosition,
  countsEqual: boolean,
): number {
  let [low, high] = [0, ordered.length];
  while (low < high) {
    const middle = (low + high) >>> 1;
    const order = comparePositions(toPosition(ordered[middle] as SandboxSummary), position);
    if (order < 0 || (order === 0 && countsEqual)) low = middle + 1;
    else high = middle;
  }
  return low;
}
