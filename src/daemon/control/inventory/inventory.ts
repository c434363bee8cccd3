/**
 * Says which sandboxes and volumes each member has, without a request and also while the member is
 * down. This node's part is exact. The other parts are as old as the last gossip.
 */
import {
  INVENTORY_PREFIX,
  isInventoryId,
  isSandboxSummary,
  readInventoryFact,
  summarizeSandbox,
  summarizeVolume,
  toSandboxInfo,
  volumeKey,
  withoutMoved,
  type ChangeEvent,
  type Entry,
  type InventoryItem,
  type ListPosition,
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
import { SavedIndex } from "./saved-index.ts";

export type InventoryDeps = InventoryFactDeps & NodeDeps<"catalog" | "hub" | "members">;

/** What this node has now. */
export interface OwnObjects {
  sandboxes(): readonly SandboxInfo[];
  volumes(): readonly Omit<VolumeSummary, "node_id">[];
}

export class Inventory {
  readonly saved: SavedIndex;
  readonly #deps: InventoryDeps;
  readonly #index = new InventoryIndex();
  /** Only this node's items. */
  readonly #ownIndex = new InventoryIndex();
  readonly #facts: InventoryFacts;
  /** This node's items by key. */
  readonly #own = new Map<string, InventoryItem>();
  readonly #listeners = new Set<(item: InventoryItem) => void>();
  readonly #unsubscribe: readonly (() => void)[];
  #others: ReadonlySet<string> = new Set();
  #source: OwnObjects | undefined;

  constructor(deps: InventoryDeps) {
    this.#deps = deps;
    this.#facts = new InventoryFacts(deps);
    this.saved = new SavedIndex(deps.catalog);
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
  countSandboxes = (nodeId: string): number => this.#index.sandboxesByNode.count(nodeId);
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
    this.#index.inOrder(after, oldestFirst);
  ownInOrder: Inventory["inOrder"] = (after, oldestFirst) =>
    this.#ownIndex.inOrder(after, oldestFirst);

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
      // A row may have the name that the host had earlier.
      ...this.#source.sandboxes().map((info) => summarizeSandbox({ ...info, node_id: self })),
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

  /** A node that is down still reports what other nodes have taken over from it. */
  #live<T extends InventoryItem>(items: readonly T[]): readonly T[] {
    const isGone = (item: T) =>
      item.node_id !== this.#deps.members.self && this.saved.isSuperseded(item);
    return items.some(isGone) ? items.filter((item) => !isGone(item)) : items;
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
    const { self } = this.#deps.members;
    const key = `sandbox/${subject}`;
    const before = this.#own.get(key) as SandboxSummary | undefined;
    const item =
      data["deleted"] === true || data["moved_to"] !== undefined
        ? before && { ...before, status: "DELETED" as const, ...endField(data) }
        : summarizeSandbox({ ...(data as SandboxInfo), node_id: self });
    if (item === undefined || !this.#setOwn(key, isDeleted(item) ? undefined : item)) return;
    if (this.#isPublishing()) void this.#facts.publish(item);
  }

  #onEntry({ kind, id, owner, value }: Entry): void {
    if (kind !== "refs" || !isInventoryId(id) || !this.#others.has(owner)) return;
    const item = value && readInventoryFact(value as RefsFact, owner);
    const before = this.#index.set(owner, id, item);
    const isReplaced = before !== undefined && (item && itemKey(item)) !== itemKey(before);
    // The fact of its deletion was overtaken by a later one.
    if (isReplaced && isSandboxSummary(before) && !isDeleted(before)) this.#announceEnd(before);
    if (item === undefined) return;
    for (const listener of this.#listeners) listener(item);
    if (!isSandboxSummary(item) || isSameItem(before, item)) return;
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
    const before = this.#others;
    this.#others = new Set(this.#deps.members.others());
    for (const nodeId of before) if (!this.#others.has(nodeId)) this.#index.dropNode(nodeId);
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
