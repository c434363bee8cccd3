/**
 * Publishes this node's part of the inventory. The facts are numbered, and a later sandbox takes
 * the number of a deleted one. A fact for each id would leave a tombstone of every sandbox on every
 * member for a day.
 */
import {
  INVENTORY_PREFIX,
  isSandboxSummary,
  toInventoryFact,
  volumeKey,
  type InventoryItem,
} from "../../../domain/index.ts";
import type { NodeDeps } from "../deps/node-deps.ts";
import { RETRY, type WorkQueue } from "../../../system/work/work-queue.ts";

/** A deleted sandbox keeps its fact for this long, so that other nodes learn why it ended. */
const DELETED_MS = 5_000;

/** Identifies an object among those of its node. */
export const itemKey = (item: InventoryItem): string =>
  isSandboxSummary(item) ? `sandbox/${item.sandbox_id}` : `volume/${volumeKey(item)}`;

export const isDeleted = (item: InventoryItem): boolean =>
  isSandboxSummary(item) && item.status === "DELETED";

type Fields = Readonly<Record<string, unknown>>;

/** Compares as JSON, in any order of keys. Copies nothing, because each pass compares all items. */
export function isSameItem(a: unknown, b: unknown): boolean {
  if (a === b) return true;
  if (typeof a !== "object" || typeof b !== "object" || a === null || b === null) return false;
  if (Array.isArray(a) !== Array.isArray(b)) return false;
  const [first, second] = [a as Fields, b as Fields];
  const read = (fields: Fields, key: string) =>
    Object.hasOwn(fields, key) ? fields[key] : undefined;
  for (const key in first) if (!isSameItem(first[key], read(second, key))) return false;
  for (const key in second)
    if (second[key] !== undefined && !Object.hasOwn(first, key)) return false;
  return true;
}

export type InventoryFactDeps = NodeDeps<"clock" | "queues" | "facts">;

export class InventoryFacts {
  /** Repeats the writes that have failed, by fact id. */
  readonly retries: WorkQueue;
  readonly #deps: InventoryFactDeps;
  /** Ids of the facts, by the keys of their items. */
  readonly #ids = new Map<string, string>();
  readonly #usedIds = new Set<string>();
  /** Monotonic times of deletions by key, oldest first. */
  readonly #deleted = new Map<string, number>();
  /** What each fact should be, until a write of it has succeeded. */
  readonly #unwritten = new Map<string, InventoryItem | undefined>();
  /** All lower numbers are in use. */
  #lowestFree = 0;

  constructor(deps: InventoryFactDeps) {
    this.#deps = deps;
    this.retries = deps.queues.start({
      name: "inventory-facts",
      retry: RETRY.bulk,
      isDue: (factId) => this.#unwritten.has(factId),
      run: (factId) => this.#put(factId),
    });
  }

  /** Takes over a fact of an earlier run. `item` is undefined if the fact cannot be read. */
  adopt(factId: string, item: InventoryItem | undefined): void {
    if (item === undefined || isDeleted(item) || this.#ids.has(itemKey(item))) {
      this.#unwritten.set(factId, undefined);
      return;
    }
    this.#ids.set(itemKey(item), factId);
    this.#usedIds.add(factId);
  }

  /** Never rejects: a write that has failed is repeated. */
  publish(item: InventoryItem): Promise<void> {
    const key = itemKey(item);
    const factId = this.#ids.get(key) ?? this.#allocate();
    this.#ids.set(key, factId);
    this.#deleted.delete(key);
    if (isDeleted(item)) this.#deleted.set(key, this.#deps.clock.monotonic());
    return this.#write(factId, item);
  }

  withdraw(key: string): Promise<void> {
    const factId = this.#release(key);
    return factId === undefined ? Promise.resolve() : this.#write(factId, undefined);
  }

  /** Makes the facts agree with the items, by key, and withdraws those of deleted sandboxes. */
  async reconcile(items: ReadonlyMap<string, InventoryItem>): Promise<void> {
    const writes = [...this.#unwritten].map(([factId, item]) => this.#write(factId, item));
    for (const key of [...this.#ids.keys()]) {
      if (!items.has(key) && !this.#isJustDeleted(key)) writes.push(this.withdraw(key));
    }
    for (const [key, item] of items) {
      const factId = this.#ids.get(key);
      const fact = factId === undefined ? undefined : this.#deps.facts.get("refs", factId);
      if (!isSameItem(fact, toInventoryFact(item))) writes.push(this.publish(item));
    }
    await Promise.all(writes);
  }

  #isJustDeleted(key: string): boolean {
    return this.#deps.clock.monotonic() - (this.#deleted.get(key) ?? -Infinity) < DELETED_MS;
  }

  #allocate(): string {
    const [oldest] = this.#deleted.keys();
    const reused =
      oldest === undefined || this.#isJustDeleted(oldest) ? undefined : this.#release(oldest);
    let factId = reused ?? `${INVENTORY_PREFIX}${this.#lowestFree}`;
    while (this.#usedIds.has(factId)) factId = `${INVENTORY_PREFIX}${++this.#lowestFree}`;
    this.#usedIds.add(factId);
    return factId;
  }

  #release(key: string): string | undefined {
    const factId = this.#ids.get(key);
    if (factId === undefined) return undefined;
    this.#ids.delete(key);
    this.#deleted.delete(key);
    this.#usedIds.delete(factId);
    const number = Number(factId.slice(INVENTORY_PREFIX.length));
    if (number < this.#lowestFree) this.#lowestFree = number;
    return factId;
  }

  #write(factId: string, item: InventoryItem | undefined): Promise<void> {
    this.#unwritten.set(factId, item);
    return this.#put(factId).catch(() => this.retries.add(factId));
  }

  async #put(factId: string): Promise<void> {
    const item = this.#unwritten.get(factId);
    // Not flushed: the next start publishes what the rows and the volumes' files say.
    await this.#deps.facts.put("refs", factId, item && toInventoryFact(item), { sync: false });
    if (this.#unwritten.get(factId) === item) this.#unwritten.delete(factId);
  }
}
