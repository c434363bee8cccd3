/** The port of the catalog: replicated entries and local tables. */
import type { Entry, EntryKind, EntryReader } from "./entry.ts";
import type { Index, IndexRule, IndexedKind, IndexedValues } from "./indexes.ts";
import type { CountedKind, StatusCount } from "./status-counts.ts";

/** A write to a local table, whose rows never leave this node. */
export interface LocalWrite {
  readonly table: LocalTableName;
  readonly key: string;
  /** Absent to delete the row. */
  readonly value?: unknown;
}

export type LocalTableName =
  /** template id → DriverSnapshot: where this node keeps a template's VM snapshot. */
  | "driver-snapshot"
  /** sandbox id → SandboxInfo and its folder. */
  | "sandbox"
  /** job id / zero-padded sequence → JobLogLine. */
  | "job-log"
  /** idempotency key → stored response */
  | "idempotency"
  /** zero-padded sequence → audit row. */
  | "audit"
  /** single values: node incarnation, result of the KVM trial, … */
  | "setting"
  /** kind NUL id → this voter's promised and accepted values; "@voters" → its configuration */
  | "register"
  /** peer id → position up to which this node has read that peer's change feed */
  | "checkpoint"
  /** zero-padded number → RuntimeRef. */
  | "runtime-ref";

export interface LocalTable {
  get(key: string): Promise<unknown>;
  put(key: string, value: unknown): Promise<void>;
  delete(key: string): Promise<void>;
  /** Rows whose key starts with `prefix`, in key order, beginning after `after`. */
  range(options?: {
    prefix?: string;
    after?: string;
    limit?: number;
    reverse?: boolean;
    /** May be offered a row's unchecked JSON text. A row that it takes (true) is not returned. */
    take?: (json: string) => boolean;
  }): AsyncIterable<readonly [key: string, value: unknown]>;
}

/** A stored row that cannot be read. It is kept, and counts as an existing record of its id. */
export interface QuarantinedRow {
  /** Kind of the entry, or the local table; `unknown` when the key cannot be read either. */
  readonly kind: string;
  readonly id: string;
  /** Entries only. */
  readonly owner?: string;
  readonly reason: string;
  readonly since: string;
  /** The raw row as text, so that parts of it may still be recovered. */
  readonly text: string;
}

/** @param previous the entry that the new one has replaced */
export type CatalogListener = (entry: Entry, previous?: Entry) => void;

export interface CatalogHealth {
  readonly writable: boolean;
  /** Blank when writable. */
  readonly reason: string;
  readonly entries: number;
}

/**
 * The node's copy of all replicated entries, held in memory and durable in LevelDB, and its local
 * tables. Reads are synchronous. Callers must not change the values they get.
 */
export interface Catalog extends EntryReader {
  /**
   * Returns the rule's index. Only its first use reads the whole kind. Don't store the result.
   * @param view converts the entries of this catalog before they are indexed
   */
  index<K extends IndexedKind>(rule: IndexRule<K>, view?: EntryReader): Index<IndexedValues[K]>;
  /**
   * Applies entries that supersede the current ones, and local writes, in one durable batch.
   * Parallel calls share a sync. Returns the entries that were applied; subscribers are notified
   * after the sync. With `sync: false`, as for progress facts, the batch is not flushed.
   * @throws AppError catalog_degraded when the disk refuses, catalog_unavailable after close
   */
  merge(
    entries: readonly Entry[],
    options?: { local?: readonly LocalWrite[]; sync?: boolean },
  ): Promise<readonly Entry[]>;
  /**
   * Removes entries without a tombstone, and tombstones themselves, once no node spreads them any
   * more. An entry given with a version is kept if it has a different one by then.
   * @throws as merge
   */
  purge(
    entries: readonly {
      readonly owner: string;
      readonly kind: EntryKind;
      readonly id: string;
      readonly version?: number;
    }[],
    options?: { local?: readonly LocalWrite[] },
  ): Promise<void>;
  /** Up to `limit` tombstones with a local sequence of at most `sequence`. */
  tombstones(sequence: number, limit: number): Promise<Entry[]>;
  subscribe(listener: CatalogListener): () => void;
  /** Changes after the local sequence `since`, only the latest of each entry, oldest first. */
  changes(since: number, limit: number): Promise<readonly { sequence: number; entry: Entry }[]>;
  /** The local sequence of the newest change. */
  sequence(): number;
  /** Number of live entries by status. Takes the same time in a catalog of any size. */
  countByStatus(kind: CountedKind): readonly StatusCount[];
  /** Order-independent hash of (owner, kind, id, version) of all live entries, hex. */
  stateHash(): string;
  table(name: LocalTableName): LocalTable;
  /**
   * Finds an unreadable row of that id that no readable row has replaced. When a record is missing,
   * check this before removing anything that the unreadable row may describe.
   */
  quarantinedRow(kind: EntryKind | LocalTableName, id: string): QuarantinedRow | undefined;
  /** All unreadable rows. */
  quarantinedRows(): readonly QuarantinedRow[];
  /**
   * Deletes the unreadable rows of that id for good. For a record this leaves a tombstone.
   * @returns false when there are none
   * @throws as merge
   */
  dropQuarantined(kind: string, id: string): Promise<boolean>;
  health(): CatalogHealth;
  /** Tries at once to make a read-only catalog writable, without the back-off. Never rejects. */
  retryWrites?(): Promise<void>;
  close(): Promise<void>;
}
