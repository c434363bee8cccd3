/**
 * The `Catalog` port over LevelDB. All replicated entries are held in memory and served from there.
 * All writes go through one writer, so that concurrent callers share one disk flush. Memory changes
 * after the batch is durable and before its callers get their result, so no reader sees a state
 * that a crash could undo (except writes with `sync: false`).
 */
import {
  type CatalogListener,
  CatalogIndexes,
  AppError,
  CLUSTER,
  errorText,
  isAppError,
  isRecordKind,
  slicesInTurns,
  supersedes,
  type Catalog,
  type CatalogHealth,
  type Clock,
  type CountedKind,
  type Entry,
  type EntryKind,
  type LocalTable,
  type LocalTableName,
  type LocalWrite,
  type Log,
  type QuarantinedRow,
  type StatusCount,
} from "../domain/index.ts";
import { changeOperations, readChanges } from "./changes.ts";
import { canonicalValue } from "./codec.ts";
import { levelDatabase, type Database, type Operation } from "./database.ts";
import { Degraded } from "./degraded.ts";
import type { Held, HeldEntries } from "./held.ts";
import {
  ceilingOperations,
  forgetReplicated,
  loadCatalog,
  nextCeiling,
  type LoadedCatalog,
} from "./load.ts";
import { Quarantine } from "./quarantine.ts";
import { withReadAhead, type ReadAhead } from "./read-ahead.ts";
import { assertKeyPart, changeKey, entryKey, type EntryAddress } from "./spaces.ts";
import { localOperation, localTable } from "./tables.ts";
import { GroupWriter } from "./writer.ts";

export interface CatalogOptions {
  /** The folder of the LevelDB files; created when missing. */
  readonly dir: string;
  readonly log: Log;
  readonly clock: Clock;
  /**
   * Starts without the entries replicated before, because this node has joined or left a cluster.
   */
  readonly forgetReplicated?: boolean;
  /** Called when the catalog becomes writable or read-only. */
  readonly onChange?: (health: CatalogHealth) => void;
  readonly readAhead?: ReadAhead | undefined;
  /** Replaces LevelDB: tests pass an in-memory store. */
  readonly openDatabase?: (dir: string) => Promise<Database>;
}

export interface CatalogStats {
  readonly entries: number;
  readonly tombstones: number;
  /** The local sequence of the newest change. */
  readonly sequence: number;
  /** Unreadable rows that were quarantined. */
  readonly quarantined: number;
  /** Writes since the catalog was opened, and the batches they took. */
  readonly writes: number;
  readonly batches: number;
}

export interface OpenedCatalog extends Catalog {
  stats(): CatalogStats;
}

/** The files of a smaller catalog take too little memory to be worth opening it twice. */
const UNMAP_ENTRIES = 20_000;

/**
 * @throws AppError catalog_locked (names the process), catalog_too_new, catalog_corrupt,
 *   catalog_degraded when the disk is full, catalog_unavailable
 */
export async function openCatalog(options: CatalogOptions): Promise<OpenedCatalog> {
  const database = await (options.openDatabase ?? levelDatabase)(options.dir, options.log);
  await database.open();
  try {
    const quarantine = new Quarantine({ database, clock: options.clock, log: options.log });
    if (options.forgetReplicated === true) await forgetReplicated(database);
    const loaded = await withReadAhead(database, options.readAhead, () =>
      loadCatalog(database, quarantine),
    );
    if (loaded.held.live >= UNMAP_ENTRIES) await database.unmap?.();
    return new LevelCatalog(database, quarantine, loaded, options);
  } catch (error) {
    await database.close();
    if (isAppError(error)) throw error;
    throw new AppError("catalog_degraded", "the catalog could not be read and repaired", {
      cause: error,
    });
  }
}

const COMPARED_PER_TURN = 5_000;

type PurgedEntry = EntryAddress & { readonly version?: number };

interface Submission {
  /** Entries to remove without leaving a tombstone. */
  readonly purged?: readonly PurgedEntry[];
  readonly entries: readonly Entry[];
  readonly operations: readonly Operation[];
  readonly sync: boolean;
}

class LevelCatalog implements OpenedCatalog {
  readonly #database: Database;
  readonly #quarantine: Quarantine;
  readonly #options: CatalogOptions;
  readonly #degraded: Degraded;
  readonly #writer = new GroupWriter<Submission, readonly Entry[]>((group) => this.#commit(group));
  readonly #listeners = new Set<CatalogListener>();
  readonly #indexes = new CatalogIndexes();
  #held: HeldEntries;
  #sequence: number;
  /** The feed is complete up to here; `#sequence` runs ahead of it while a batch is written. */
  #visibleSequence: number;
  #ceiling: number;
  #closed: Promise<void> | undefined;
  /** Whether batches have been written without a flush since the last flushed one. */
  #unflushed = false;
  #writes = 0;
  #batches = 0;

  constructor(
    database: Database,
    quarantine: Quarantine,
    loaded: LoadedCatalog,
    options: CatalogOptions,
  ) {
    this.#database = database;
    this.#quarantine = quarantine;
    this.#options = options;
    this.#held = loaded.held;
    this.#sequence = loaded.sequence;
    this.#visibleSequence = loaded.sequence;
    this.#ceiling = loaded.ceiling;
    this.#degraded = new Degraded({
      clock: options.clock,
      log: options.log,
      reopen: () => this.#reopen(),
      changed: () => options.onChange?.(this.health()),
    });
  }

  get<K extends EntryKind>(owner: string, kind: K, id: string): Entry<K> | undefined {
    return this.#held.get({ owner, kind, id })?.entry as Entry<K> | undefined;
  }

  list<K extends EntryKind>(
    kind: K,
    options?: { id?: string; owner?: string; after?: string },
  ): Iterable<Entry<K>> {
    return this.#held.list(kind, options) as Iterable<Entry<K>>;
  }

  index: Catalog["index"] = (rule, view = this) => this.#indexes.get(rule, view);

  async merge(
    entries: readonly Entry[],
    options: { local?: readonly LocalWrite[]; sync?: boolean } = {},
  ): Promise<readonly Entry[]> {
    this.#assertOpen();
    this.#degraded.assertWritable();
    return this.#writer.submit({
      entries: entries.map(canonicalEntry),
      operations: (options.local ?? []).map(localOperation),
      sync: options.sync ?? true,
    });
  }

  async purge(
    purged: readonly PurgedEntry[],
    options: { local?: readonly LocalWrite[] } = {},
  ): Promise<void> {
    this.#assertOpen();
    this.#degraded.assertWritable();
    if (purged.length === 0 && options.local === undefined) return;
    const operations = (options.local ?? []).map(localOperation);
    await this.#writer.submit({ entries: [], operations, sync: false, purged });
  }

  async tombstones(sequence: number, limit: number): Promise<Entry[]> {
    const found: Entry[] = [];
    for (const held of this.#held.deleted()) {
      if (held.sequence > sequence) continue;
      if (found.push(held.entry) === limit) break;
    }
    return found;
  }

  subscribe(listener: CatalogListener): () => void {
    this.#listeners.add(listener);
    return () => this.#listeners.delete(listener);
  }

  async changes(
    since: number,
    limit: number,
  ): Promise<readonly { sequence: number; entry: Entry }[]> {
    this.#assertOpen();
    return readChanges(this.#database, this.#held, since, limit);
  }

  sequence(): number {
    return this.#visibleSequence;
  }

  countByStatus(kind: CountedKind): readonly StatusCount[] {
    return this.#held.statuses.list(kind);
  }

  stateHash(): string {
    return this.#held.hash();
  }

  table(name: LocalTableName): LocalTable {
    return localTable(name, {
      database: () => {
        this.#assertOpen();
        return this.#database;
      },
      write: (local) => this.merge([], { local }),
      quarantine: async (key, error) => {
        const operations = await this.#quarantine.operations(key, error);
        if (this.#degraded.reason === "") {
          await this.#writer.submit({ entries: [], operations, sync: true });
        }
      },
    });
  }

  quarantinedRow(kind: EntryKind | LocalTableName, id: string): QuarantinedRow | undefined {
    return this.quarantinedRows().find((row) => row.kind === kind && row.id === id);
  }

  quarantinedRows(): readonly QuarantinedRow[] {
    return [...this.#quarantine.open(this.#held)];
  }

  async dropQuarantined(kind: string, id: string): Promise<boolean> {
    this.#assertOpen();
    this.#degraded.assertWritable();
    const operations = this.#quarantine.drop(kind, id);
    if (operations.length === 0) return false;
    const isLost = isRecordKind(kind) && this.get(CLUSTER, kind, id) === undefined;
    // Other nodes may hold the entry, and local files may refer to it: a tombstone deletes it for
    // both.
    const version = Math.max(1, Math.floor(this.#options.clock.now()));
    const entries = isLost ? [{ owner: CLUSTER, kind, id, version }] : [];
    await this.#writer.submit({ entries, operations, sync: true });
    return true;
  }

  health(): CatalogHealth {
    const closed = this.#closed !== undefined;
    return {
      writable: !closed && this.#degraded.reason === "",
      reason: closed ? "the catalog is closed" : this.#degraded.reason,
      entries: this.#held.live,
    };
  }

  retryWrites(): Promise<void> {
    return this.#degraded.retryNow();
  }

  stats(): CatalogStats {
    return {
      entries: this.#held.live,
      tombstones: this.#held.tombstones,
      sequence: this.#sequence,
      quarantined: this.#quarantine.count,
      writes: this.#writes,
      batches: this.#batches,
    };
  }

  /** Finishes submitted writes and refuses new ones. May be called twice. */
  close(): Promise<void> {
    this.#closed ??= this.#shut();
    return this.#closed;
  }

  async #shut(): Promise<void> {
    await this.#writer.idle();
    await this.#degraded.stop();
    await this.#database.close();
  }

  #assertOpen(): void {
    if (this.#closed !== undefined) {
      throw new AppError("catalog_unavailable", "the catalog is closed");
    }
  }

  async #commit(group: readonly Submission[]): Promise<readonly (readonly Entry[])[]> {
    this.#degraded.assertWritable();
    const changed = new Map<string, Held>();
    const replaced = new Map<Entry, Entry | undefined>();
    const results = group.map(({ entries }) =>
      entries.filter((entry) => this.#take(entry, changed, replaced)),
    );
    const operations = [...changed.values()].flatMap((held) =>
      changeOperations(held, this.#held.get(held.entry)?.sequence),
    );
    for (const operation of group.flatMap((submission) => submission.operations))
      operations.push(operation);
    const purged: EntryAddress[] = [];
    for (const address of group.flatMap((submission) => submission.purged ?? [])) {
      const held = changed.get(entryKey(address)) ?? this.#held.get(address);
      if (held === undefined) continue;
      if (address.version !== undefined && address.version !== held.entry.version) continue;
      purged.push(address);
      operations.push({ type: "del", key: entryKey(address) });
      operations.push({ type: "del", key: changeKey(held.sequence) });
    }
    await this.#write(
      operations,
      group.some(({ sync }) => sync),
    );
    for (const held of changed.values()) {
      this.#held.set(held);
      this.#visibleSequence = held.sequence;
    }
    for (const address of purged) this.#held.delete(address);
    this.#indexes.update([...replaced.keys(), ...purged]);
    this.#writes += group.length;
    for (const [entry, previous] of replaced) this.#notify(entry, previous);
    return results;
  }

  /** Adds the entry to the group's changes if it supersedes the current one. */
  #take(
    entry: Entry,
    changed: Map<string, Held>,
    replaced: Map<Entry, Entry | undefined>,
  ): boolean {
    const key = entryKey(entry);
    const current = changed.get(key) ?? this.#held.get(entry);
    if (!supersedes(entry, current?.entry)) return false;
    replaced.set(entry, current?.entry);
    // Moves it to the end: the map's order is the order of the sequences.
    changed.delete(key);
    changed.set(key, { entry, sequence: ++this.#sequence });
    return true;
  }

  async #write(operations: Operation[], sync: boolean): Promise<void> {
    let flush = sync;
    operations.push(...this.#quarantine.follow(operations));
    if (this.#sequence >= this.#ceiling) {
      this.#ceiling = nextCeiling(this.#sequence);
      operations.push(...ceilingOperations(this.#ceiling));
      flush = true;
    } else if (operations.length === 0 && sync && this.#unflushed) {
      // Nothing new, but the caller wants earlier unflushed writes on disk.
      operations.push(...ceilingOperations(this.#ceiling));
    }
    if (operations.length === 0) return;
    try {
      await this.#database.batch(operations, { sync: flush });
    } catch (error) {
      throw this.#degraded.enter(error);
    }
    this.#quarantine.followed(operations);
    this.#batches++;
    this.#unflushed = !flush;
  }

  #notify(entry: Entry, previous: Entry | undefined): void {
    for (const listener of this.#listeners) {
      try {
        listener(entry, previous);
      } catch (error) {
        this.#options.log.error("a listener for catalog changes failed", {
          entry: `${entry.kind}/${entry.id}`,
          reason: errorText(error),
        });
      }
    }
  }

  /**
   * Reopens the database after a failed write, and reconciles disk and memory: the failed write may
   * have reached the disk after all, and an unflushed one may be lost.
   */
  async #reopen(): Promise<void> {
    await this.#database.checkWritable();
    await this.#writer.idle();
    await this.#database.close();
    await this.#database.open();
    const loaded = await loadCatalog(this.#database, this.#quarantine);
    this.#sequence = Math.max(this.#sequence, loaded.sequence);
    const lost = await this.#newerIn(this.#held, loaded.held);
    const gained = await this.#newerIn(loaded.held, this.#held);
    const restored = lost.map((entry) => ({ entry, sequence: ++this.#sequence }));
    this.#ceiling = nextCeiling(this.#sequence);
    const operations = restored.flatMap((held) =>
      changeOperations(held, loaded.held.get(held.entry)?.sequence),
    );
    await this.#database.batch([...operations, ...ceilingOperations(this.#ceiling)], {
      sync: true,
    });
    for (const held of restored) loaded.held.set(held);
    const before = this.#held;
    this.#held = loaded.held;
    this.#indexes.clear();
    this.#visibleSequence = this.#sequence;
    this.#unflushed = false;
    for (const entry of gained) this.#notify(entry, before.get(entry)?.entry);
  }

  /** Lists the entries of `one` that supersede the other's. Nothing is written meanwhile. */
  async #newerIn(entries: HeldEntries, other: HeldEntries): Promise<Entry[]> {
    const found: Entry[] = [];
    for await (const some of slicesInTurns(this.#options.clock, entries.all(), COMPARED_PER_TURN)) {
      for (const { entry } of some)
        if (supersedes(entry, other.get(entry)?.entry)) found.push(entry);
    }
    return found;
  }
}

/**
 * @throws AppError invalid_request for an invalid address or version, internal for an invalid value
 */
function canonicalEntry(entry: Entry): Entry {
  const { owner, kind, id, version, value } = entry;
  assertKeyPart(owner, "owner");
  assertKeyPart(id, `id of a ${kind}`);
  if (!Number.isSafeInteger(version) || version < 1) {
    throw new AppError("invalid_request", `version ${version} of ${kind} ${id} is not valid`);
  }
  if (value === undefined) return { owner, kind, id, version };
  return { owner, kind, id, version, value: canonicalValue(kind, value) };
}
