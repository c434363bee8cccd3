/**
 * All replicated entries in memory: by kind and id, with the owners of an id in order. The ids are
 * also kept in a sorted array, so that listing needs no sort.
 */
import {
  lowerBound,
  shareEqual,
  StatusCounts,
  type Entry,
  type EntryKind,
} from "../domain/index.ts";
import { createStateHash, type StateHash } from "./state-hash.ts";
import type { EntryAddress } from "./spaces.ts";

export interface Held {
  readonly entry: Entry;
  readonly sequence: number;
}

interface Shelf {
  /** Sorted by owner. A change replaces the array, so that readers need no copy. */
  readonly byId: Map<string, readonly Held[]>;
  readonly ids: string[];
  /** The value that was set last, with which the next one shares its equal parts. */
  latest: unknown;
}

const getOwner = (held: Held): string => held.entry.owner;
const itself = (id: string): string => id;

/** Index of the first id that is greater. */
function behind(ids: readonly string[], id: string): number {
  const at = lowerBound(ids, id, itself);
  return ids[at] === id ? at + 1 : at;
}

export class HeldEntries {
  readonly statuses = new StatusCounts();
  readonly #shelves = new Map<EntryKind, Shelf>();
  readonly #hash: StateHash = createStateHash();
  #live = 0;
  readonly #tombstones = new Set<Held>();

  get(address: EntryAddress): Held | undefined {
    const owners = this.#shelves.get(address.kind)?.byId.get(address.id);
    if (owners === undefined) return undefined;
    const held = owners[lowerBound(owners, address.owner, getOwner)];
    return held?.entry.owner === address.owner ? held : undefined;
  }

  set(held: Held): void {
    const { kind, id, value } = held.entry;
    const shelf = this.#shelf(kind);
    if (value !== undefined) {
      shelf.latest = shareEqual(value, shelf.byId.get(id)?.[0]?.entry.value ?? shelf.latest);
    }
    this.setShared(held);
  }

  /** Like `set`, for a value that already shares its parts with others. */
  setShared(held: Held): void {
    const { kind, id, owner, value } = held.entry;
    const shelf = this.#shelf(kind);
    const owners = shelf.byId.get(id) ?? [];
    if (owners.length === 0) shelf.ids.splice(lowerBound(shelf.ids, id, itself), 0, id);
    const at = lowerBound(owners, owner, getOwner);
    const old = owners[at]?.entry.owner === owner ? owners[at] : undefined;
    if (old !== undefined) this.#uncount(old);
    shelf.byId.set(id, owners.toSpliced(at, old === undefined ? 0 : 1, held));
    // The hash leaves out tombstones: nodes drop them at different times, and a missed deletion
    // still shows as a live entry elsewhere.
    if (value === undefined) return void this.#tombstones.add(held);
    this.#live++;
    this.statuses.add(held.entry, 1);
    this.#hash.add(held.entry);
  }

  /** Removes the entry without leaving a tombstone. */
  delete(address: EntryAddress): void {
    const shelf = this.#shelves.get(address.kind);
    const old = this.get(address);
    if (shelf === undefined || old === undefined) return;
    this.#uncount(old);
    const owners = shelf.byId.get(address.id)?.filter((held) => held !== old) ?? [];
    if (owners.length > 0) return void shelf.byId.set(address.id, owners);
    shelf.byId.delete(address.id);
    shelf.ids.splice(lowerBound(shelf.ids, address.id, itself), 1);
  }

  /**
   * Live entries of a kind, by id, then owner, for the ids that exist when the iteration starts.
   * Begins behind the id `after`.
   */
  *list(
    kind: EntryKind,
    options: { id?: string; owner?: string; after?: string } = {},
  ): Iterable<Entry> {
    const shelf = this.#shelves.get(kind);
    if (shelf === undefined) return;
    // A copy, because the caller may wait between two entries while others are inserted.
    const start = options.after === undefined ? 0 : behind(shelf.ids, options.after);
    const ids = options.id === undefined ? shelf.ids.slice(start) : [options.id];
    const { owner } = options;
    for (const id of ids) {
      const owners = shelf.byId.get(id) ?? [];
      if (owner === undefined) {
        for (const { entry } of owners) if (entry.value !== undefined) yield entry;
        continue;
      }
      const entry = owners[owners.length === 1 ? 0 : lowerBound(owners, owner, getOwner)]?.entry;
      if (entry?.owner === owner && entry.value !== undefined) yield entry;
    }
  }

  /** All tombstones, in no particular order. */
  deleted(): Iterable<Held> {
    return this.#tombstones;
  }

  /** All entries, tombstones included, in no particular order. */
  *all(): Iterable<Held> {
    for (const shelf of this.#shelves.values()) {
      for (const owners of shelf.byId.values()) yield* owners;
    }
  }

  get live(): number {
    return this.#live;
  }

  get tombstones(): number {
    return this.#tombstones.size;
  }

  hash(): string {
    return this.#hash.hex();
  }

  #shelf(kind: EntryKind): Shelf {
    let shelf = this.#shelves.get(kind);
    if (shelf === undefined) {
      shelf = { byId: new Map(), ids: [], latest: undefined };
      this.#shelves.set(kind, shelf);
    }
    return shelf;
  }

  #uncount(old: Held): void {
    if (this.#tombstones.delete(old)) return;
    this.#live--;
    this.statuses.add(old.entry, -1);
    this.#hash.remove(old.entry);
  }
}
