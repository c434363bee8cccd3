/** Decides which further nodes get a snapshot that should have a number of copies. Pure. */
import { z } from "zod";
import { MAX_COPIES } from "../records/request-schema.ts";
import { chooseHolders } from "../template/holders.ts";
import { assertDeliverable, findDeliveryObstacle, type DeliveryState } from "./delivery.ts";

export const copiesSchema = z.number().int().min(1).max(MAX_COPIES);

export const snapshotCopiesSchema = z.strictObject({
  copies: copiesSchema.describe(
    "number of nodes that should store the snapshot; lowering the number removes no existing copy",
  ),
});
export type SnapshotCopiesRequest = z.infer<typeof snapshotCopiesSchema>;

export interface CopiesPlan {
  /** Nodes that have the snapshot, are up and are not drained; sorted. */
  readonly holders: readonly string[];
  /** Nodes that should get it now. */
  readonly targets: readonly string[];
  /** Why the remaining nodes cannot get it. */
  readonly skipped: readonly { readonly node_id: string; readonly reason: string }[];
}

/**
 * Chooses the nodes that get a copy, using `chooseHolders`.
 * @param isAwaited reports whether a holder that is down has been away too briefly to be replaced
 * @throws AppError snapshot_not_found, snapshot_deleting, wrong_status
 */
export function planCopies(
  state: DeliveryState,
  copies: number,
  isAwaited: (nodeId: string) => boolean,
): CopiesPlan {
  const { template_id, desired_nodes, request } = assertDeliverable(state.snapshot);
  const findReplica = (id: string) => state.replicas.find(({ node_id }) => node_id === id);
  const isWhole = (id: string): boolean => findReplica(id)?.status === "READY";
  const skipped = state.nodes.flatMap((node) => {
    const { node_id, healthy, drained } = node;
    if (isWhole(node_id) && healthy && !drained) return [];
    const replica = findReplica(node_id);
    // A node whose attempt has failed retries by itself, and may never succeed.
    const failure = replica?.phase === "FAILED" ? (replica.error_message ?? "failed") : undefined;
    const reason =
      findDeliveryObstacle(state, node)?.message ?? (failure && `node ${node_id}: ${failure}`);
    return reason ? [{ node_id, reason }] : [];
  });
  const isOpen = (id: string): boolean => !skipped.some(({ node_id }) => node_id === id);
  const findNode = (id: string) => state.nodes.find(({ node_id }) => node_id === id);
  const chosen = chooseHolders(
    { copies, desired_nodes, request },
    {
      nodes: state.nodes.filter(({ node_id, healthy }) => !healthy || isOpen(node_id)),
      artifact: { build_key: template_id },
      isMember: (id) => findNode(id) !== undefined,
      isWhole,
      isAwaited: (id) => findNode(id)?.healthy === false && isWhole(id) && isAwaited(id),
    },
  );
  const open = state.nodes.map(({ node_id }) => node_id).filter(isOpen);
  return {
    holders: open.filter(isWhole).sort(),
    targets: chosen.filter((id) => isOpen(id) && !isWhole(id)),
    skipped,
  };
}
