/**
 * Indexes over the catalog. A rule says under which keys a value is found. The catalog builds an
 * index at its first use, and then evaluates the rule only for the entries that change. It does so
 * before it notifies any subscriber, so an index always agrees with `Catalog.get`.
 */
import { lowerBound } from "../base/sorted.ts";
import {
  findCarriedId,
  getCarried,
  isCarriedKind,
  listCarriedIds,
  type LogicalValues,
} from "./carried.ts";
import { CLUSTER, type Entry, type EntryReader, type FactValues } from "./entry.ts";

export type IndexedValues = LogicalValues & FactValues;
export type IndexedKind = keyof IndexedValues;

type Address = Pick<Entry, "owner" | "kind" | "id">;

export interface IndexedEntry {
  readonly id: string;
  readonly owner: string;
  /** May be asked only for the records that the rule `follows`. */
  readonly catalog: Pick<EntryReader, "get">;
}

/** A rule identifies its index, so it is created once. It may read neither a clock nor any state. */
export interface IndexRule<K extends IndexedKind = IndexedKind> {
  readonly kind: K;
  /** A value without keys is not in the index, and takes no memory there. */
  listKeys(value: IndexedValues[K], entry: IndexedEntry): readonly string[];
  /** Orders the values of a key. By default they are ordered by id, like `Catalog.list`. */
  getPosition?(value: IndexedValues[K]): string;
  /** For keys that also depend on records of another kind: `by` finds the values by those ids. */
  readonly follows?: { readonly kind: Entry["kind"]; readonly by: IndexRule<K> };
}

export interface IndexRow<T> {
  readonly id: string;
  readonly owner: string;
  readonly position: string;
  readonly value: T;
}

export interface Index<T> {
  /** Lists the values that have the key, in the order of their positions. */
  list(key?: string): T[];
  /** Like `list`, with the ids and owners. */
  listRows(key?: string): IndexRow<T>[];
  /** @param after counts only the values at later positions */
  count(key?: string, after?: string): number;
  /** Lists the keys that some value has, in order. */
  listKeys(): string[];
  /** Finds the first value at a later position, or the first of all. */
  findAfter(key?: string, position?: string): IndexRow<T> | undefined;
  /** Finds the last value at an earlier position, or the last of all. */
  findBefore(key?: string, position?: string): IndexRow<T> | undefined;
}

/** The key of an index that only selects or orders values. Readers need not name it. */
export const ONLY_KEY = "";

/** Returns the keys for an index that only selects values. */
export const selectIf = (isSelected: boolean): readonly string[] => (isSelected ? [ONLY_KEY] : []);

export const defineIndex = <K extends IndexedKind>(
  kind: K,
  listKeys: IndexRule<K>["listKeys"],
  options: Pick<IndexRule<K>, "getPosition" | "follows"> = {},
): IndexRule<K> => ({ kind, listKeys, ...options });

type Positioned = Pick<IndexRow<unknown>, "position">;

/**
 * Yields the rows from one position on. The catalog may change meanwhile.
 * @param findNext `findAfter` or `findBefore` of an index
 */
export function* walkIndex<Row extends Positioned>(
  findNext: (position: string | undefined) => Row | undefined,
  start?: string,
): Generator<Row> {
  for (let row = findNext(start); row !== undefined; row = findNext(row.position)) yield row;
}

type Rows<Row> = readonly (Row | undefined)[];

/** For a walk over several keys or indexes: picks the row with the earliest position. */
export const pickFirst = <Row extends Positioned>(rows: Rows<Row>): Row | undefined =>
  rows.reduce((a, b) => (a === undefined || (b && b.position < a.position) ? b : a), undefined);

export const pickLast = <Row extends Positioned>(rows: Rows<Row>): Row | undefined =>
  rows.reduce((a, b) => (a === undefined || (b && b.position > a.position) ? b : a), undefined);

interface StoredRow extends IndexRow<unknown> {
  /** Unique, unlike the position. */
  readonly order: string;
  readonly keys: readonly string[];
  value: unknown;
}

const NO_ROWS: readonly StoredRow[] = [];
const getOrder = (row: StoredRow): string => row.order;
const toRowId = (id: string, owner: string): string => (owner === CLUSTER ? id : `${id}\0${owner}`);
const areEqual = (a: readonly string[], b: readonly string[]): boolean =>
  a.length === b.length && a.every((key, at) => key === b[at]);

class StoredIndex implements Index<unknown> {
  readonly #rule: IndexRule;
  readonly #catalog: EntryReader;
  readonly #rows = new Map<string, StoredRow>();
  /** Each list is sorted by `order`. */
  readonly #byKey = new Map<string, StoredRow[]>();

  constructor(rule: IndexRule, catalog: EntryReader) {
    this.#rule = rule;
    this.#catalog = catalog;
    const { kind } = rule;
    const entries = isCarriedKind(kind)
      ? listCarriedIds(catalog, kind).map((id) => ({ id, owner: CLUSTER }))
      : catalog.list(kind);
    for (const { id, owner } of entries) {
      const row = this.#evaluate(id, owner);
      if (row !== undefined) this.#add(row, (rows) => rows.length);
    }
    for (const rows of this.#byKey.values()) rows.sort((a, b) => (a.order < b.order ? -1 : 1));
  }

  list = (key?: string): unknown[] => this.#get(key).map(({ value }) => value);
  listRows = (key?: string): IndexRow<unknown>[] => [...this.#get(key)];
  listKeys = (): string[] => [...this.#byKey.keys()].sort();
  count = (key?: string, after?: string): number => this.#get(key).length - this.#skip(key, after);
  findAfter = (key?: string, position?: string) => this.#get(key)[this.#skip(key, position)];

  findBefore(key?: string, position?: string): StoredRow | undefined {
    const rows = this.#get(key);
    return position === undefined ? rows.at(-1) : rows[lowerBound(rows, position, getOrder) - 1];
  }

  /** Evaluates the rule again for one entry. */
  update(id: string, owner: string): void {
    const [before, row] = [this.#rows.get(toRowId(id, owner)), this.#evaluate(id, owner)];
    if (before !== undefined && before.order === row?.order && areEqual(before.keys, row.keys)) {
      before.value = row.value;
      return;
    }
    if (before !== undefined) this.#remove(before);
    if (row !== undefined) this.#add(row, (rows) => lowerBound(rows, row.order, getOrder));
  }

  #get(key = ONLY_KEY): readonly StoredRow[] {
    return this.#byKey.get(key) ?? NO_ROWS;
  }

  /** Counts the rows up to the position. */
  #skip(key: string | undefined, position: string | undefined): number {
    return position === undefined ? 0 : lowerBound(this.#get(key), `${position}\x01`, getOrder);
  }

  #evaluate(id: string, owner: string): StoredRow | undefined {
    const [rule, catalog] = [this.#rule, this.#catalog];
    const value = isCarriedKind(rule.kind)
      ? getCarried(catalog, rule.kind, id)
      : (catalog.get(owner, rule.kind, id)?.value as IndexedValues[IndexedKind] | undefined);
    const keys = value === undefined ? [] : rule.listKeys(value, { id, owner, catalog });
    if (value === undefined || keys.length === 0) return undefined;
    const [position, rowId] = [rule.getPosition?.(value), toRowId(id, owner)];
    const order = position === undefined ? rowId : `${position}\0${rowId}`;
    const distinct = keys.length === 1 ? keys : [...new Set(keys)];
    return { id, owner, position: position ?? id, order, keys: distinct, value };
  }

  #add(row: StoredRow, locate: (rows: readonly StoredRow[]) => number): void {
    this.#rows.set(toRowId(row.id, row.owner), row);
    for (const key of row.keys) {
      const rows = this.#byKey.get(key);
      if (rows === undefined) this.#byKey.set(key, [row]);
      else rows.splice(locate(rows), 0, row);
    }
  }

  #remove(row: StoredRow): void {
    this.#rows.delete(toRowId(row.id, row.owner));
    for (const key of row.keys) {
      const rows = this.#byKey.get(key) ?? [];
      rows.splice(lowerBound(rows, row.order, getOrder), 1);
      if (rows.length === 0) this.#byKey.delete(key);
    }
  }
}

/** The indexes of one catalog. */
export class CatalogIndexes {
  readonly #byView = new Map<EntryReader, Map<IndexRule, StoredIndex>>();

  /** @param view the catalog itself, or a view that converts its entries */
  get<K extends IndexedKind>(rule: IndexRule<K>, view: EntryReader): Index<IndexedValues[K]> {
    const indexes = this.#byView.getOrInsertComputed(view, () => new Map());
    const index = indexes.getOrInsertComputed(rule, () => new StoredIndex(rule, view));
    // An index has only values of its rule's kind.
    return index as Index<unknown> as Index<IndexedValues[K]>;
  }

  /** Call this when the catalog has all changes of a batch, also those that leave no tombstone. */
  update(changed: readonly Address[]): void {
    for (const [view, indexes] of this.#byView) {
      this.#forEach(indexes, (index, { kind }) => {
        const isCarried = isCarriedKind(kind);
        for (const entry of changed) {
          const id = isCarried ? findCarriedId(kind, entry) : entry.kind === kind && entry.id;
          if (typeof id === "string") index.update(id, entry.owner);
        }
      });
      // Only now are the indexes current that find the dependent values.
      this.#forEach(indexes, (index, { follows }) => {
        for (const entry of changed) {
          if (entry.kind !== follows?.kind) continue;
          for (const { id, owner } of this.get(follows.by, view).listRows(entry.id))
            index.update(id, owner);
        }
      });
    }
  }

  /** Call this when the catalog has been read anew. */
  clear(): void {
    this.#byView.clear();
  }

  /** A rule that throws must not fail a write. Its index is dropped, so its readers get the error. */
  #forEach(
    indexes: Map<IndexRule, StoredIndex>,
    update: (index: StoredIndex, rule: IndexRule) => void,
  ): void {
    for (const [rule, index] of indexes) {
      try {
        update(index, rule);
      } catch {
        indexes.delete(rule);
      }
    }
  }
}
