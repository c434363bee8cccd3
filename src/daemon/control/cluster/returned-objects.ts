/**
 * Takes the objects that this node has out of the reports of losses. Each node judges only its own
 * objects, because what it knows about another node may be from before that node's loss.
 */
import {
  CONFIG_ID,
  qualifiedName,
  withoutReturned,
  type ClusterConfig,
  type InventoryItem,
  type LossReport,
  type LostItem,
} from "../../../domain/index.ts";
import type { Cluster } from "../../../gossip/index.ts";
import type { NodeDeps } from "../deps/node-deps.ts";
import type { Inventory } from "../inventory/inventory.ts";
import { RESYNC_MS, RETRY, type WorkQueue } from "../../../system/work/work-queue.ts";

export interface ReturnedObjectDeps extends NodeDeps<"queues" | "members" | "records" | "facts"> {
  readonly cluster: Pick<Cluster, "registers">;
  readonly inventory: Pick<Inventory, "findSandboxes" | "findVolumes">;
}

export function createReturnedObjects(deps: ReturnedObjectDeps): WorkQueue {
  const { members, records, facts, inventory } = deps;

  const isHere = ({ kind, id, project, copied_at }: LostItem, { at }: LossReport): boolean => {
    // An object that continues from its copy still lacks its latest changes.
    if (copied_at !== undefined) return false;
    // A later object may have the same id or name.
    const isOriginal = (item: InventoryItem) =>
      item.node_id === members.self && item.created_at <= at;
    if (kind === "sandbox") return inventory.findSandboxes(id).some(isOriginal);
    if (kind === "volume")
      return inventory.findVolumes(qualifiedName(project, id)).some(isOriginal);
    if (kind === "snapshot") return facts.get("replica", id)?.status === "READY";
    return facts.get("holding", records.get("template", id)?.artifact_id ?? "")?.complete === true;
  };

  /** Returns undefined if nothing has returned. */
  const correct = (config: ClusterConfig | undefined): ClusterConfig | undefined => {
    if (config?.losses === undefined || config.members[members.self] === undefined)
      return undefined;
    // A member that returns with its disk is taken off the list of removed nodes.
    const isUndone = ({ node_id, at, cause }: LossReport) =>
      cause === "absent" &&
      node_id === members.self &&
      !Object.values(config.removed).some(
        (removal) => removal.node_id === node_id && removal.at === at,
      );
    const losses = config.losses.flatMap((report) =>
      isUndone(report) ? [] : (withoutReturned(report, (item) => isHere(item, report)) ?? []),
    );
    const isSame = config.losses.every((report, index) => report === losses[index]);
    return isSame ? undefined : { ...config, losses };
  };

  const queue: WorkQueue = deps.queues.create({
    name: "returned-objects",
    resyncMs: RESYNC_MS,
    retry: RETRY.bulk,
    list: () => [""],
    watch: () => [members.onChange(() => queue.add())],
    isDue: () => correct(members.config()) !== undefined,
    run: () => deps.cluster.registers.update("cluster", CONFIG_ID, correct),
  });
  return queue;
}
