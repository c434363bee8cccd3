/** Finds what the cluster would lose with a member, from what the member has last published. */
import {
  LOST_KINDS,
  isNodeHolder,
  isSandboxSummary,
  toLostKind,
  volumeKey,
  withoutMoved,
  withoutUndefined,
  type InventoryItem,
  type LostItem,
  type OnlyCopy,
  type SandboxSummary,
  type SavedMark,
} from "../../../domain/index.ts";
import type { NodeDeps } from "../deps/node-deps.ts";
import type { Inventory } from "../inventory/inventory.ts";
import { itemRecordId } from "../inventory/saved-index.ts";
import type { OnlyCopyOptions } from "../replicas/only-copies.ts";

export interface NodeLossDeps extends NodeDeps<"records" | "nodes"> {
  readonly inventory: Pick<
    Inventory,
    | "saved"
    | "sandboxes"
    | "volumes"
    | "findSandboxes"
    | "findVolumes"
    | "hasExpired"
    | "expiredSandboxes"
  >;
  readonly onlyCopies: (nodeId: string, options: OnlyCopyOptions) => readonly OnlyCopy[];
}

export interface NodeLosses {
  readonly items: readonly LostItem[];
  /** The sandboxes of which nothing is left. */
  readonly sandboxes: readonly SandboxSummary[];
  /** The sandboxes that have timed out since the node is down, which are no loss. */
  readonly expired?: readonly SandboxSummary[];
}

const describe = (item: InventoryItem, copied_at: string | undefined): LostItem =>
  withoutUndefined(
    isSandboxSummary(item)
      ? { kind: "sandbox", id: item.sandbox_id, name: item.name, project: item.project, copied_at }
      : { kind: "volume", id: item.name, project: item.project, copied_at },
  );

const isBetter = (mark: SavedMark, other: SavedMark | undefined): boolean =>
  other === undefined || (!other.is_current && (mark.is_current || mark.taken_at > other.taken_at));

/** @param isCounted reports whether the copies of another member count */
export function findNodeLosses(
  { inventory, records, nodes, onlyCopies }: NodeLossDeps,
  nodeId: string,
  isCounted: (nodeId: string) => boolean = () => true,
): NodeLosses {
  const stays = (id: string) => id !== nodeId && nodes.isMember(id) && isCounted(id);
  const hasLeft = (item: InventoryItem): boolean => {
    const all: readonly InventoryItem[] = isSandboxSummary(item)
      ? inventory.findSandboxes(item.sandbox_id)
      : inventory.findVolumes(volumeKey(item));
    return !withoutMoved([...new Set([...all, item])], itemRecordId).includes(item);
  };
  // Nothing is lost with a temporary guest.
  const matters = (item: InventoryItem) =>
    !hasLeft(item) && !(isSandboxSummary(item) && item.purpose !== undefined);
  const own = [...inventory.sandboxes(nodeId), ...inventory.volumes(nodeId)].filter(
    (item) => matters(item) && !inventory.hasExpired(item),
  );
  const atRisk = new Map(own.map((item) => [itemRecordId(item), item]));
  /** By the id of an owner record, and by the qualified name of a volume. */
  const copies = new Map<string, SavedMark>();
  for (const [id, { node_id: owner, saved }] of inventory.saved.list()) {
    if (!saved.holders.some((holder) => !isNodeHolder(holder) || stays(holder))) {
      // The node has the last copy of something whose owner is gone as well.
      if (saved.holders.includes(nodeId) && !stays(owner)) atRisk.set(id, saved.item);
    } else if (owner === nodeId) {
      for (const key of [id, ...saved.volumes]) {
        if (isBetter(saved, copies.get(key))) copies.set(key, saved);
      }
    }
  }
  const items = onlyCopies(nodeId, { isCounted, includesRebuildable: true }).map(
    ({ kind, template_id: id, display_name }): LostItem => {
      const { project } = records.get("template", id) ?? {};
      return withoutUndefined({ kind, id, name: display_name || undefined, project });
    },
  );
  const sandboxes: SandboxSummary[] = [];
  for (const [id, item] of atRisk) {
    const copy = copies.get(isSandboxSummary(item) ? id : volumeKey(item));
    if (copy?.is_current !== true) items.push(describe(item, copy?.taken_at));
    if (copy === undefined && isSandboxSummary(item)) sandboxes.push(item);
  }
  const rank = (item: LostItem) => LOST_KINDS.indexOf(toLostKind(item));
  const expired = inventory.expiredSandboxes(nodeId).filter(matters);
  return { items: items.sort((a, b) => rank(a) - rank(b)), sandboxes, expired };
}
