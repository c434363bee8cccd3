/**
 * Says which sandboxes and volumes each member has, without a request and also while the member is
 * down. This node's part is exact. The other parts are as old as the last gossip.
 */
import {
  INVENTORY_PREFIX,
  describeExpiry,
  isInventoryId,
  isSandboxSummary,
  readInventoryFact,
  summarizeSandbox,
  summarizeVolume,
  timestampNow,
  toSandboxInfo,
  volumeKey,
  withoutMoved,
  type ChangeEvent,
  type Entry,
  type InventoryItem,
  type ListPosition,
  type Quota,
  type RefsFact,
  type SandboxEnd,
  type SandboxInfo,
  type SandboxSummary,
  type VolumeSummary,
} from "../../../domain/index.ts";
import type { NodeDeps } from "../deps/node-deps.ts";
import {
  InventoryFacts,
  isDeleted,
  isSameItem,
  itemKey,
  type InventoryFactDeps,
} from "./inventory-facts.ts";
import { InventoryIndex } from "./inventory-index.ts";
import { SavedIndex, itemRecordId } from "./saved-index.ts";

export type InventoryDeps = InventoryFactDeps & NodeDeps<"catalog" | "hub" | "members">;

/** What this node has now. */
export interface OwnObjects {
  sandboxes(): readonly SandboxInfo[];
  volumes(): readonly Omit<VolumeSummary, "node_id">[];
  /** Absent where there are no projects. */
  limits?(project: string | undefined): Quota;
}

/** The end of a sandbox that has expired while its node was down. */
export const toExpiredEnd = (nodeId: string, at: string): SandboxEnd => ({
  reason: "timed_out",
  detail: `while its node ${nodeId} was down`,
  at,
});

export class Inventory {
  readonly saved: SavedIndex;
  readonly #deps: InventoryDeps;
  readonly #index = new InventoryIndex();
  /** Only this node's items. */
  readonly #ownIndex = new InventoryIndex();
  readonly #facts: InventoryFacts;
  /** This node's items by key. */
  readonly #own = new Map<string, InventoryItem>();
  /** By node. A newer fact gives a new item, which is judged anew. */
  readonly #expired = new Map<string, WeakSet<InventoryItem>>();
  /** Results of `goneSandboxes`, which a pass over all templates needs for each template. */
  readonly #gone = new Map<string, readonly SandboxSummary[]>();
  readonly #listeners = new Set<(item: InventoryItem) => void>();
  readonly #unsubscribe: readonly (() => void)[];
  #others: ReadonlySet<string> = new Set();
  #source: OwnObjects | undefined;

  constructor(deps: InventoryDeps) {
    this.#deps = deps;
    this.#facts = new InventoryFacts(deps);
    this.saved = new SavedIndex(deps.catalog);
    this.saved.onChange(() => this.#gone.clear());
    this.#followMembers();
    this.#unsubscribe = [
      this.saved.stop,
      deps.catalog.subscribe((entry) => this.#onEntry(entry)),
      deps.hub.subscribe((event) => this.#onEvent(event)),
      deps.members.onChange(() => this.#followMembers()),
    ];
  }

  /** The node's sandboxes in any status but DELETED, in no particular order. */
  sandboxes = (nodeId: string): readonly SandboxSummary[] =>
    this.#live(this.#index.sandboxesByNode.get(nodeId));
  countSandboxes = (nodeId: string): number =>
    this.#index.sandboxesByNode.count(nodeId) - this.goneSandboxes(nodeId).length;
  volumes = (nodeId: string): readonly VolumeSummary[] =>
    this.#live(this.#index.volumesByNode.get(nodeId));
  /** The project's sandboxes on all nodes. */
  projectSandboxes = (project: string): readonly SandboxSummary[] =>
    withoutMoved(this.#live(this.#index.sandboxesByProject.get(project)), toSandboxId);
  projectVolumes = (project: string): readonly VolumeSummary[] =>
    withoutMoved(this.#live(this.#index.volumesByProject.get(project)), volumeKey);
  /** The sandboxes of all nodes that have this id or qualified name. */
  findSandboxes = (idOrName: string): readonly SandboxSummary[] =>
    this.#live(this.#index.sandboxesByName.get(idOrName));
  /** The volumes of all nodes that have this qualified name. */
  findVolumes = (name: string): readonly VolumeSummary[] =>
    this.#live(this.#index.volumesByName.get(name));
  /** The sandboxes of all nodes in the order of a list. Do not wait during the iteration. */
  inOrder = (after: ListPosition | undefined, oldestFirst: boolean): Iterable<SandboxSummary> =>
    this.#skipGone(this.#index.inOrder(after, oldestFirst));
  ownInOrder: Inventory["inOrder"] = (after, oldestFirst) =>
    this.#ownIndex.inOrder(after, oldestFirst);

  /**
   * Reports whether an item no longer counts, although its absent node still reports it: the item
   * was taken over, was deleted, or has expired. The queries above leave such items out.
   */
  isGone = (item: InventoryItem): boolean =>
    item.node_id !== this.#deps.members.self &&
    (this.saved.isSuperseded(item) ||
      // A checkpoint exists for this very failure, and its next owner applies the timeout.
      (this.hasExpired(item) && this.saved.get(itemRecordId(item))?.saved === undefined));
  /** Reports whether the item's node is down, and would have deleted the item by now. */
  hasExpired = (item: InventoryItem): boolean =>
    this.#expired.get(item.node_id)?.has(item) === true;
  goneSandboxes = (nodeId: string): readonly SandboxSummary[] => {
    const gone =
      this.#gone.get(nodeId) ?? this.#index.sandboxesByNode.get(nodeId).filter(this.isGone);
    this.#gone.set(nodeId, gone);
    return gone;
  };
  /** The node's sandboxes that are gone only because they have expired. */
  expiredSandboxes = (nodeId: string): readonly SandboxSummary[] =>
    this.goneSandboxes(nodeId).filter((item) => !this.saved.isSuperseded(item));

  markExpired(item: InventoryItem): void {
    const { node_id } = item;
    this.#expired.set(node_id, (this.#expired.get(node_id) ?? new WeakSet()).add(item));
    this.#gone.delete(node_id);
    if (!isSandboxSummary(item) || !this.isGone(item)) return;
    this.#announceEnd({ ...item, end: toExpiredEnd(node_id, timestampNow(this.#deps.clock)) });
  }

  /** Call this when the node is up, and so decides about its timeouts itself. */
  clearExpired(nodeId: string): void {
    if (!this.#expired.has(nodeId)) return;
    const sandboxes = this.expiredSandboxes(nodeId);
    this.#expired.delete(nodeId);
    this.#gone.delete(nodeId);
    for (const item of sandboxes)
      this.#deps.hub.publish("sandbox", item.sandbox_id, toSandboxInfo(item), nodeId);
  }

  /** False until this node has found the sandboxes of its last run. */
  get isStarted(): boolean {
    return this.#source !== undefined;
  }

  /** Calls the listener with each new or changed item of another node. */
  onRemoteChange(listener: (item: InventoryItem) => void): void {
    this.#listeners.add(listener);
  }

  /** Call this when the node has found the sandboxes of its last run. */
  start(source: OwnObjects): Promise<void> {
    const { members } = this.#deps;
    for (const { id, owner, value } of this.#listFacts(members.self)) {
      this.#facts.adopt(id, value && readInventoryFact(value, owner));
    }
    this.#source = source;
    return this.reconcile();
  }

  /** Publishes changes that had no event, and repeats writes that have failed. */
  async reconcile(): Promise<void> {
    if (this.#source === undefined) return;
    const { self } = this.#deps.members;
    const items = [
      ...this.#source.sandboxes().map((info) => this.#summarize(info)),
      ...this.#source.volumes().map((volume) => summarizeVolume(volume, self)),
    ];
    const keys = new Set(items.map(itemKey));
    for (const key of [...this.#own.keys()]) if (!keys.has(key)) this.#setOwn(key, undefined);
    for (const item of items) this.#setOwn(itemKey(item), item);
    await this.#facts.reconcile(this.#others.size === 0 ? new Map() : this.#own);
  }

  /** Call this when a volume of this node was created or deleted. Never rejects. */
  async updateVolume(volume: Omit<VolumeSummary, "node_id">, exists: boolean): Promise<void> {
    const item = summarizeVolume(volume, this.#deps.members.self);
    const key = itemKey(item);
    if (!this.#setOwn(key, exists ? item : undefined) || !this.#isPublishing()) return;
    await (exists ? this.#facts.publish(item) : this.#facts.withdraw(key));
  }

  stop(): void {
    void this.#facts.retries.stop();
    for (const unsubscribe of this.#unsubscribe) unsubscribe();
  }

  #live<T extends InventoryItem>(items: readonly T[]): readonly T[] {
    return items.some(this.isGone) ? items.filter((item) => !this.isGone(item)) : items;
  }

  *#skipGone(items: Iterable<SandboxSummary>): Generator<SandboxSummary> {
    for (const item of items) if (!this.isGone(item)) yield item;
  }

  #summarize(info: SandboxInfo): SandboxSummary {
    const { members, clock } = this.#deps;
    const before = this.#own.get(`sandbox/${info.sandbox_id}`) as SandboxSummary | undefined;
    const limits = this.#source?.limits?.(info.project) ?? {};
    // A later deadline after a pause or a resume is not a renewal.
    const published = before?.status === info.status ? before.expiry : undefined;
    const expiry = describeExpiry(info, limits, clock.now(), published);
    // A row may have the name that the host had earlier.
    return summarizeSandbox({ ...info, node_id: members.self }, expiry);
  }

  /** A node without other members spends no writes on the inventory. */
  #isPublishing(): boolean {
    return this.isStarted && this.#others.size > 0;
  }

  /** @returns false if nothing has changed */
  #setOwn(key: string, item: InventoryItem | undefined): boolean {
    const before = this.#own.get(key);
    if (getStatus(before) === getStatus(item) && isSameItem(before, item)) return false;
    if (item === undefined) this.#own.delete(key);
    else this.#own.set(key, item);
    for (const index of [this.#index, this.#ownIndex])
      index.set(this.#deps.members.self, key, item);
    return true;
  }

  #onEvent({ type, subject, data, node_id }: ChangeEvent): void {
    if (type !== "sandbox" || node_id !== undefined) return;
    const key = `sandbox/${subject}`;
    const before = this.#own.get(key) as SandboxSummary | undefined;
    const item =
      data["deleted"] === true || data["moved_to"] !== undefined
        ? before && { ...before, status: "DELETED" as const, ...endField(data) }
        : this.#summarize(data as SandboxInfo);
    if (item === undefined || !this.#setOwn(key, isDeleted(item) ? undefined : item)) return;
    if (this.#isPublishing()) void this.#facts.publish(item);
  }

  #onEntry({ kind, id, owner, value }: Entry): void {
    if (kind !== "refs" || !isInventoryId(id) || !this.#others.has(owner)) return;
    const item = value && readInventoryFact(value as RefsFact, owner);
    const before = this.#index.set(owner, id, item);
    this.#gone.delete(owner);
    const isReplaced = before !== undefined && (item && itemKey(item)) !== itemKey(before);
    // The fact of its deletion was overtaken by a later one.
    if (isReplaced && isSandboxSummary(before) && !isDeleted(before)) this.#announceEnd(before);
    if (item === undefined) return;
    for (const listener of this.#listeners) listener(item);
    const isKnown = before !== undefined && isSameItem(before, item) && !this.hasExpired(before);
    if (!isSandboxSummary(item) || isKnown) return;
    if (isDeleted(item)) this.#announceEnd(item);
    else this.#deps.hub.publish("sandbox", item.sandbox_id, toSandboxInfo(item), owner);
  }

  #announceEnd(item: SandboxSummary): void {
    const { sandbox_id, node_id, project, end } = item;
    const copies = withoutMoved([item, ...this.findSandboxes(sandbox_id)], toSandboxId);
    // It lives on at another node, whose event follows or has come.
    if (item.moved_to !== undefined || !copies.includes(item)) return;
    const data = { sandbox_id, deleted: true, project, end };
    this.#deps.hub.publish("sandbox", sandbox_id, data, node_id);
  }

  /** The catalog drops the facts of a removed member without a notice. */
  #followMembers(): void {
    this.#gone.clear();
    const before = this.#others;
    this.#others = new Set(this.#deps.members.others());
    for (const nodeId of before) {
      if (this.#others.has(nodeId)) continue;
      this.#index.dropNode(nodeId);
      this.#expired.delete(nodeId);
    }
    for (const nodeId of this.#others) {
      if (before.has(nodeId)) continue;
      for (const { id, value } of this.#listFacts(nodeId)) {
        this.#index.set(nodeId, id, value && readInventoryFact(value, nodeId));
      }
    }
    if (before.size === 0 && this.#others.size > 0) void this.reconcile();
  }

  *#listFacts(owner: string): Generator<Entry<"refs">> {
    for (const entry of this.#deps.catalog.list("refs", { owner, after: INVENTORY_PREFIX })) {
      if (!isInventoryId(entry.id)) return;
      yield entry;
    }
  }
}

const getStatus = (item: InventoryItem | undefined) =>
  item !== undefined && isSandboxSummary(item) ? item.status : undefined;

const toSandboxId = ({ sandbox_id }: SandboxSummary): string => sandbox_id;

const endField = ({ end, moved_to }: ChangeEvent["data"]) => ({
  ...(end === undefined ? {} : { end: end as SandboxEnd }),
  ...(typeof moved_to === "string" ? { moved_to } : {}),
});
