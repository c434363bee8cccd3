/**
 * The entrance of replicated records. Members must agree on the value of each version, so a stored
 * record keeps its form until its next write, and replication and consensus pass it on as it is.
 * All other code reads and writes through these two wrappers, and sees only the present form.
 */
import type { Catalog, Entry, EntryKind, RecordKind, RecordValues } from "../../domain/index.ts";
import { hasOlderForms, toPreviousRecord, upgradeRecord } from "./record-forms.ts";

/** Readers tell changes by the identity of values, so each stored entry is converted only once. */
const upgraded = new WeakMap<Entry, Entry>();

function upgradeEntry<K extends EntryKind>(stored: Entry<K>): Entry<K> {
  if (!hasOlderForms(stored.kind)) return stored;
  const known = upgraded.get(stored);
  if (known !== undefined) return known as Entry<K>;
  const { owner, kind, id, version, value } = stored as Entry as Entry<RecordKind>;
  const present = value && upgradeRecord(kind, value);
  if (present === value) return stored;
  const entry: Entry = { owner, kind, id, version, value: present };
  upgraded.set(stored, entry);
  return entry as Entry<K>;
}

function* upgradeEntries<K extends EntryKind>(entries: Iterable<Entry<K>>): Iterable<Entry<K>> {
  for (const entry of entries) yield upgradeEntry(entry);
}

/** Returns a view of the catalog whose `get`, `list`, `index` and `subscribe` have the present forms. */
export function toPresentCatalog(stored: Catalog): Catalog {
  const present: Catalog = {
    get(owner, kind, id) {
      const entry = stored.get(owner, kind, id);
      return entry && upgradeEntry(entry);
    },
    list(kind, options) {
      const entries = stored.list(kind, options);
      return hasOlderForms(kind) ? upgradeEntries(entries) : entries;
    },
    index: (rule, view = present) => stored.index(rule, view),
    subscribe: (listener) =>
      stored.subscribe((entry, previous) =>
        listener(upgradeEntry(entry), previous && upgradeEntry(previous)),
      ),
    merge: (entries, options) => stored.merge(entries, options),
    purge: (entries, options) => stored.purge(entries, options),
    tombstones: (sequence, limit) => stored.tombstones(sequence, limit),
    changes: (since, limit) => stored.changes(since, limit),
    sequence: () => stored.sequence(),
    countByStatus: (kind) => stored.countByStatus(kind),
    stateHash: () => stored.stateHash(),
    table: (name) => stored.table(name),
    quarantinedRow: (kind, id) => stored.quarantinedRow(kind, id),
    quarantinedRows: () => stored.quarantinedRows(),
    dropQuarantined: (kind, id) => stored.dropQuarantined(kind, id),
    health: () => stored.health(),
    retryWrites: async () => stored.retryWrites?.(),
    close: () => stored.close(),
  };
  return present;
}

/** The part of the cluster's registers that changes records. */
interface RecordRegisters<Options> {
  update<K extends RecordKind>(
    kind: K,
    id: string,
    change: (current: RecordValues[K] | undefined) => RecordValues[K] | null | undefined,
    options?: Options,
  ): Promise<Entry<K> | undefined>;
}

/**
 * Gives each change the present form, and stores its result in 0.5.0's form while a member may run
 * that release. The result is upgraded too, because it may come from a bundle.
 */
export const toPresentRegisters = <Options>(
  registers: RecordRegisters<Options>,
  areAllUpgraded: () => boolean,
): RecordRegisters<Options> => ({
  async update(kind, id, change, options) {
    if (!hasOlderForms(kind)) return registers.update(kind, id, change, options);
    const changeStored: typeof change = (stored) => {
      const next = change(stored && upgradeRecord(kind, stored));
      if (next === undefined || next === null) return next;
      const present = upgradeRecord(kind, next);
      return areAllUpgraded() ? present : toPreviousRecord(kind, present);
    };
    const entry = await registers.update(kind, id, changeStored, options);
    return entry && upgradeEntry(entry);
  },
});
