/**
 * A node's catalog in memory, with the crash behaviour of a disk: writes are durable in order, when
 * their flush has ended. A crash loses the others. A full disk refuses writes for a while.
 */
import {
  type CatalogListener,
  CatalogIndexes,
  AppError,
  StatusCounts,
  supersedes,
  type Catalog,
  type CountedKind,
  type Entry,
  type EntryKind,
  type LocalTable,
  type LocalTableName,
  type LocalWrite,
} from "../../src/domain/index.ts";
import type { Host } from "./world.ts";

interface Rows {
  entries: Map<string, { entry: Entry; sequence: number }>;
  local: Map<string, unknown>;
}

export interface Write {
  readonly entries: readonly Entry[];
  readonly local: readonly LocalWrite[];
  /** Keys of deleted entries. */
  readonly purged?: readonly string[];
}

const entryKey = ({ owner, kind, id }: { owner: string; kind: string; id: string }): string =>
  `${kind}\0${id}\0${owner}`;
const rowKey = (table: string, key: string): string => `${table}\0${key}`;

/** Stored values are plain objects, and `structuredClone` takes ten times as long. */
function clone<T>(value: T): T {
  if (typeof value !== "object" || value === null) return value;
  if (Array.isArray(value)) return value.map(clone) as T;
  if (Object.getPrototypeOf(value) !== Object.prototype) return structuredClone(value);
  const copy: Record<string, unknown> = {};
  for (const key of Object.keys(value)) copy[key] = clone((value as Record<string, unknown>)[key]);
  return copy as T;
}

/** A copy of a disk at one moment. */
export interface DiskCopy {
  readonly rows: Rows;
  readonly sequence: number;
}

/** Data that survives a crash. */
export class Disk {
  rows: Rows = { entries: new Map(), local: new Map() };
  fullUntil = 0;
  sequence = 0;
  /** Called around each flush. Returns true if the process dies at that moment. */
  diesAt: ((moment: "before" | "after", writes: readonly Write[]) => boolean) | undefined;

  copy(): DiskCopy {
    const { entries, local } = this.rows;
    const rows = { entries: new Map(entries), local: new Map(local) };
    return { rows, sequence: this.sequence };
  }

  /** Replaces the content while its process is down. */
  putBack({ rows, sequence }: DiskCopy): void {
    this.rows = { entries: new Map(rows.entries), local: new Map(rows.local) };
    this.sequence = sequence;
  }

  /** As at the start of a node that has joined. */
  forgetReplicated(): void {
    const { entries, local } = this.rows;
    entries.clear();
    for (const key of local.keys()) if (/^(register|checkpoint)\0/.test(key)) local.delete(key);
  }

  /** Returns the state that a start from this disk would read. */
  entry(address: { owner: string; kind: string; id: string }): Entry | undefined {
    return this.rows.entries.get(entryKey(address))?.entry;
  }

  local(table: LocalTableName, key: string): unknown {
    return this.rows.local.get(rowKey(table, key));
  }
}

export type OnMerge = (node: string, entry: Entry) => void;

export function openSimulatedCatalog(host: Host, disk: Disk, onMerge: OnMerge): Catalog {
  return new SimulatedCatalog(host, disk, onMerge);
}

class SimulatedCatalog implements Catalog {
  readonly #host: Host;
  readonly #disk: Disk;
  readonly #onMerge: OnMerge;
  /** State of the running process, which may be ahead of the disk by writes in progress. */
  readonly #entries: Map<string, { entry: Entry; sequence: number }>;
  readonly #local: Map<string, unknown>;
  /** Live entries of a kind, sorted; cached until one of them changes. */
  readonly #lists = new Map<EntryKind, readonly Entry[]>();
  readonly #listeners = new Set<CatalogListener>();
  readonly #indexes = new CatalogIndexes();
  readonly #incarnation: number;
  #unflushed: Write[] = [];
  #tail: Promise<void> = Promise.resolve();
  #hash = 0;

  constructor(host: Host, disk: Disk, onMerge: OnMerge) {
    this.#host = host;
    this.#incarnation = host.incarnation;
    this.#disk = disk;
    this.#onMerge = onMerge;
    this.#entries = new Map(disk.rows.entries);
    this.#local = new Map(disk.rows.local);
    for (const { entry } of this.#entries.values()) this.#toggle(entry);
  }

  get<K extends EntryKind>(owner: string, kind: K, id: string): Entry<K> | undefined {
    this.#host.world.turn();
    return this.#entries.get(entryKey({ owner, kind, id }))?.entry as Entry<K> | undefined;
  }

  *list<K extends EntryKind>(
    kind: K,
    options: { id?: string; owner?: string; after?: string } = {},
  ): Iterable<Entry<K>> {
    this.#host.world.turn();
    const known = this.#lists.get(kind) ?? this.#listEntries(kind);
    this.#lists.set(kind, known);
    for (const entry of known) {
      if (options.id !== undefined && entry.id !== options.id) continue;
      if (options.after !== undefined && entry.id <= options.after) continue;
      if (options.owner !== undefined && entry.owner !== options.owner) continue;
      yield entry as unknown as Entry<K>;
    }
  }

  index: Catalog["index"] = (rule, view = this) => {
    this.#host.world.turn();
    return this.#indexes.get(rule, view);
  };

  #listEntries(kind: EntryKind): readonly Entry[] {
    return [...this.#entries.values()]
      .map(({ entry }) => entry)
      .filter((entry) => entry.kind === kind && entry.value !== undefined)
      .sort((a, b) => (entryKey(a) < entryKey(b) ? -1 : 1));
  }

  async merge(
    entries: readonly Entry[],
    options: { local?: readonly LocalWrite[]; sync?: boolean } = {},
  ): Promise<readonly Entry[]> {
    // Writes from an earlier incarnation of the process have no effect.
    if (this.#host.incarnation !== this.#incarnation) return new Promise(() => undefined);
    this.#host.world.turn();
    const write = clone({ entries, local: options.local ?? [] });
    const applied: Entry[] = [];
    const done = this.#tail.then(async () => {
      this.#assertWritable();
      this.#unflushed.push(write);
      if (options.sync !== false) await this.#flush();
      const replaced = new Map<Entry, Entry | undefined>();
      for (const entry of write.entries) {
        replaced.set(entry, this.#entries.get(entryKey(entry))?.entry);
        if (this.#take(entry)) applied.push(entry);
      }
      this.#indexes.update(applied);
      for (const { table, key, value } of write.local) {
        if (value === undefined) this.#local.delete(rowKey(table, key));
        else this.#local.set(rowKey(table, key), value);
      }
      for (const entry of applied) {
        this.#onMerge(this.#host.name, entry);
        for (const listener of [...this.#listeners]) listener(entry, replaced.get(entry));
      }
    });
    this.#tail = done.catch(() => undefined);
    await done;
    return applied;
  }

  async purge(
    purged: Parameters<Catalog["purge"]>[0],
    options: Parameters<Catalog["purge"]>[1] = {},
  ): Promise<void> {
    if (this.#host.incarnation !== this.#incarnation) return new Promise(() => undefined);
    const done = this.#tail.then(() => {
      this.#assertWritable();
      const gone = purged.filter((one) => {
        const held = this.#entries.get(entryKey(one));
        return held !== undefined && (one.version ?? held.entry.version) === held.entry.version;
      });
      const local = options.local ?? [];
      this.#unflushed.push({ entries: [], local, purged: gone.map(entryKey) });
      for (const one of gone) {
        const held = this.#entries.get(entryKey(one));
        if (held !== undefined) this.#toggle(held.entry);
        this.#entries.delete(entryKey(one));
        this.#lists.delete(one.kind);
        if (held?.entry.value === undefined) this.#host.world.count("purged tombstones");
      }
      this.#indexes.update(gone);
      for (const { table, key } of local) this.#local.delete(rowKey(table, key));
    });
    this.#tail = done.catch(() => undefined);
    return done;
  }

  async tombstones(sequence: number, limit: number): Promise<Entry[]> {
    return [...this.#entries.values()]
      .filter((held) => held.entry.value === undefined && held.sequence <= sequence)
      .map(({ entry }) => entry)
      .slice(0, limit);
  }

  subscribe(listener: CatalogListener): () => void {
    this.#listeners.add(listener);
    return () => this.#listeners.delete(listener);
  }

  async changes(since: number, limit: number) {
    return [...this.#entries.values()]
      .filter(({ sequence }) => sequence > since)
      .sort((a, b) => a.sequence - b.sequence)
      .slice(0, limit);
  }

  sequence(): number {
    return this.#disk.sequence;
  }

  countByStatus(kind: CountedKind) {
    const counts = new StatusCounts();
    for (const entry of this.list(kind)) counts.add(entry, 1);
    return counts.list(kind);
  }

  stateHash(): string {
    return (this.#hash >>> 0).toString(16);
  }

  /** Values are read back after the flush, so none is ever quarantined. */
  quarantinedRow(): undefined {
    return undefined;
  }

  quarantinedRows(): readonly [] {
    return [];
  }

  async dropQuarantined(): Promise<boolean> {
    return false;
  }

  table(name: LocalTableName): LocalTable {
    const prefixed = rowKey(name, "");
    const local = this.#local;
    const write = (key: string, value?: unknown) =>
      this.merge([], { local: [{ table: name, key, ...(value === undefined ? {} : { value }) }] });
    return {
      get: async (key) => clone(this.#local.get(rowKey(name, key))),
      put: async (key, value) => {
        await write(key, value);
      },
      delete: async (key) => {
        await write(key);
      },
      range: async function* (options = {}) {
        const start = prefixed + (options.prefix ?? "");
        const after = options.after === undefined ? "" : prefixed + options.after;
        const keys = [...local.keys()].filter((key) => key.startsWith(start) && key > after).sort();
        if (options.reverse === true) keys.reverse();
        for (const key of keys.slice(0, options.limit)) {
          yield [key.slice(prefixed.length), clone(local.get(key))] as const;
        }
      },
    };
  }

  health() {
    return { writable: true, reason: "", entries: this.#entries.size };
  }

  async close(): Promise<void> {
    await this.#tail;
  }

  #assertWritable(): void {
    if (this.#host.world.now >= this.#disk.fullUntil) return;
    throw new AppError("catalog_degraded", "the disk is full");
  }

  /** Resolves when everything written so far is durable. A crash before that loses all of it. */
  async #flush(): Promise<void> {
    const { world } = this.#host;
    await new Promise<void>((resolve) => {
      this.#host.later(world.chance.between(0.1, world.faults.syncMs), resolve);
    });
    const writes = this.#unflushed.splice(0);
    if (this.#disk.diesAt?.("before", writes) === true) return new Promise(() => undefined);
    this.#store(writes);
    if (this.#disk.diesAt?.("after", writes) === true) return new Promise(() => undefined);
  }

  #store(writes: readonly Write[]): void {
    const { entries, local } = this.#disk.rows;
    for (const write of writes) {
      for (const entry of write.entries) {
        if (!supersedes(entry, entries.get(entryKey(entry))?.entry)) continue;
        entries.set(entryKey(entry), { entry, sequence: ++this.#disk.sequence });
      }
      for (const key of write.purged ?? []) entries.delete(key);
      for (const { table, key, value } of write.local) {
        if (value === undefined) local.delete(rowKey(table, key));
        else local.set(rowKey(table, key), value);
      }
    }
  }

  #take(entry: Entry): boolean {
    const key = entryKey(entry);
    const held = this.#entries.get(key);
    if (!supersedes(entry, held?.entry)) return false;
    if (held !== undefined) this.#toggle(held.entry);
    this.#toggle(entry);
    this.#lists.delete(entry.kind);
    this.#entries.set(key, { entry, sequence: ++this.#disk.sequence });
    return true;
  }

  #toggle(entry: Entry): void {
    if (entry.value === undefined) return;
    let hash = entry.version | 0;
    const key = entryKey(entry);
    for (let at = 0; at < key.length; at++) hash = (Math.imul(hash, 31) + key.charCodeAt(at)) | 0;
    hash = Math.imul(hash ^ (hash >>> 15), 0x2c1b3c6d);
    this.#hash ^= hash ^ (hash >>> 12);
  }
}
