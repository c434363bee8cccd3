/** Replaces the lost copies of those snapshots on this node that have a number of copies. */
import { planCopies, type TemplateRecord } from "../../../domain/index.ts";
import type { NodeDeps } from "../deps/node-deps.ts";
import { HolderSights, type HolderSightDeps } from "../replicas/holder-sight.ts";
import { RESYNC_MS, RETRY, type WorkQueue } from "../../../system/work/work-queue.ts";
import { toDeliveryState, type DeliveryDeps } from "./delivery-request.ts";
import { ensureCopies } from "./snapshot-copies.ts";

export interface CopyRepairDeps
  extends DeliveryDeps, NodeDeps<"log" | "queues">, Pick<HolderSightDeps, "isInBucket"> {
  /** Lists the snapshots of sandboxes whose files are on this node. */
  readonly listOwn: () => Iterable<string>;
  /** A holder that is down for this long is replaced. */
  readonly repairAfterMs: number;
  /** False while this node may lack the facts about other nodes' copies. */
  readonly isInTouch: () => boolean;
}

/** Period in which a repair checks whether this node is in touch again. */
const OUT_OF_TOUCH_MS = 500;

export function startCopyRepair(deps: CopyRepairDeps): WorkQueue {
  const { catalog, records, nodes, log } = deps;
  const sights = new HolderSights(deps, () => queue.addAll());
  const onNode = (nodeId: string): void => {
    sights.see(nodeId);
    queue.addAll();
  };
  const queue: WorkQueue = deps.queues.start({
    name: "snapshot-copies",
    settleMs: 500,
    resyncMs: RESYNC_MS,
    concurrency: 2,
    findProject: (id) => records.get("template", id)?.project,
    retry: RETRY.transfer,
    watch: () => [
      nodes.onChange(onNode),
      catalog.subscribe(({ kind, id, owner }) => {
        if (kind === "node") onNode(owner);
        const isAbout = kind === "template" || kind === "replica";
        if (isAbout && wantsCopies(records.get("template", id))) queue.add(id);
      }),
      () => sights.stop(),
    ],
    list: deps.listOwn,
    // Of the nodes that are up and have the snapshot, the first one repairs it.
    isDue(id) {
      const snapshot = records.get("template", id);
      if (!wantsCopies(snapshot) || snapshot.status !== "READY") return false;
      const state = toDeliveryState(deps, snapshot);
      const [first] = state.replicas
        .filter(({ node_id, status }) => status === "READY" && nodes.get(node_id)?.healthy === true)
        .map(({ node_id }) => node_id)
        .sort();
      // Also the other holders plan, because that begins the wait for a node that is down.
      const { targets } = planCopies(state, snapshot.copies ?? 1, sights.isAwaited);
      return first === nodes.self && targets.length > 0;
    },
    async run(id, signal) {
      if (!deps.isInTouch()) return queue.addAfter(OUT_OF_TOUCH_MS, id);
      const { holders } = await ensureCopies(deps, id, { isAwaited: sights.isAwaited, signal });
      log.info("a snapshot has got its copies", { snapshot_id: id, nodes: holders });
      queue.add(id);
    },
  });
  return queue;
}

const wantsCopies = (record: TemplateRecord | undefined): record is TemplateRecord =>
  record?.kind === "snapshot" && record.copies !== undefined;
