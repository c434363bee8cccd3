/** What the owner records in this node's catalog say about checkpoints and deletions. */
import {
  isSandboxSummary,
  itemKeys,
  ownerRecordId,
  volumeKey,
  findCarriedId,
  CLUSTER,
  parseCarrier,
  type Catalog,
  type InventoryItem,
  type OwnerRecord,
  type SavedMark,
  type ClusterConfig,
  type Entry,
} from "../../../domain/index.ts";

export type SubjectKind = "sandbox" | "volume";
export type SavedRecord = OwnerRecord & { readonly saved: SavedMark };

export const itemRecordId = (item: InventoryItem): string =>
  isSandboxSummary(item)
    ? ownerRecordId("sandbox", item.sandbox_id, item.created_at)
    : ownerRecordId("volume", volumeKey(item), item.created_at);

const hasSaved = (record: OwnerRecord | undefined): record is SavedRecord =>
  record?.saved !== undefined;

const toKeys = (record: OwnerRecord | undefined): string[] => {
  const item = record?.saved?.item;
  if (item === undefined) return [];
  return itemKeys(item).map((key) => `${isSandboxSummary(item) ? "sandbox" : "volume"} ${key}`);
};

export class SavedIndex {
  readonly stop: () => void;
  readonly #records = new Map<string, OwnerRecord>();
  /** Ids of the records that have a checkpoint, by kind and key of their subjects. */
  readonly #byKey = new Map<string, readonly string[]>();
  /** Ids of the records that name a deletion or an outdated copy. Mostly there are none. */
  readonly #superseding = new Set<string>();
  readonly #listeners = new Set<(recordId: string) => void>();

  constructor(catalog: Pick<Catalog, "list" | "subscribe">) {
    const follow = (entry: Entry): void => {
      const id = findCarriedId("owner", entry);
      if (id === undefined) return;
      // Every change of an unreadable record fails, so nothing is decided by its absence here.
      this.#set(id, parseCarrier("owner", entry.value as ClusterConfig | undefined));
      for (const listener of this.#listeners) listener(id);
    };
    for (const entry of catalog.list("cluster", { owner: CLUSTER })) follow(entry);
    this.stop = catalog.subscribe(follow);
  }

  get = (recordId: string): OwnerRecord | undefined => this.#records.get(recordId);

  /** Lists the records that have a checkpoint, with their ids. */
  *list(): Generator<readonly [string, SavedRecord]> {
    for (const [id, record] of this.#records) if (hasSaved(record)) yield [id, record];
  }

  /** Returns the ids of the records with a checkpoint whose subjects have that id or name. */
  find = (kind: SubjectKind, key: string): readonly string[] =>
    this.#byKey.get(`${kind} ${key}`) ?? [];

  /** Reports whether the item's subject was deleted, or was taken over from the item's node. */
  isSuperseded = (item: InventoryItem): boolean => {
    if (this.#superseding.size === 0) return false;
    const { deleted_by, superseded = [] } = this.get(itemRecordId(item)) ?? {};
    return (
      deleted_by !== undefined ||
      superseded.some(
        ({ node_id, epoch }) => node_id === item.node_id && epoch >= (item.move_count ?? 0),
      )
    );
  };

  /** Lists the ids of the records for which `isSuperseded` may be true. */
  listSuperseding = (): Iterable<string> => this.#superseding;

  /** Marks the items of a node whose present state another holder has. */
  markCopied<T extends InventoryItem>(
    nodeId: string,
    items: readonly T[],
  ): (T & { is_copied?: true })[] {
    const copied = new Set<string>();
    for (const [id, { node_id, saved }] of this.list()) {
      if (
        node_id !== nodeId ||
        !saved.is_current ||
        saved.holders.every((holder) => holder === nodeId)
      )
        continue;
      for (const key of [id, ...saved.volumes]) copied.add(key);
    }
    const isCopied = (item: T) =>
      copied.has(isSandboxSummary(item) ? itemRecordId(item) : volumeKey(item));
    return items.map((item) =>
      copied.size > 0 && isCopied(item) ? { ...item, is_copied: true } : item,
    );
  }

  onChange(listener: (recordId: string) => void): void {
    this.#listeners.add(listener);
  }

  #set(id: string, record: OwnerRecord | undefined): void {
    for (const key of toKeys(this.get(id))) {
      const others = (this.#byKey.get(key) ?? []).filter((other) => other !== id);
      if (others.length === 0) this.#byKey.delete(key);
      else this.#byKey.set(key, others);
    }
    this.#records.delete(id);
    this.#superseding.delete(id);
    if (record !== undefined) this.#records.set(id, record);
    if (record?.superseded?.length || record?.deleted_by !== undefined) this.#superseding.add(id);
    for (const key of toKeys(record)) this.#byKey.set(key, [...(this.#byKey.get(key) ?? []), id]);
  }
}
