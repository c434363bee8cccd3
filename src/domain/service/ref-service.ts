/** Runtime refs: which sandboxes use a template or snapshot. */
import type { CallContext } from "../access/call-context.ts";
import type { RuntimeRefList } from "../records/responses.ts";
import type { AcquireRefRequest, ObservedRefs, RuntimeRef } from "../records/runtime-ref.ts";

export interface RefService {
  /**
   * ACTIVE refs of a snapshot or template. Queries every node.
   * @throws AppError template_not_found
   */
  list(snapshotId: string): Promise<RuntimeRefList>;
  /** The sandbox's newest ACTIVE ref. @throws AppError runtime_ref_not_found */
  findBySandbox(sandboxId: string): Promise<RuntimeRef>;
  /**
   * Reports that a sandbox of a runtime outside of this daemon runs on that snapshot.
   * @throws AppError snapshot_not_found, snapshot_deleting, template_has_no_ready_replica,
   *   node_not_found, peer_unreachable
   */
  acquire(request: AcquireRefRequest, context: CallContext): Promise<RuntimeRef>;
  /** @throws AppError peer_unreachable */
  release(sandboxId: string, reason: string, context: CallContext): Promise<number>;
  /** Reports all sandboxes that such a runtime found on this node, or why its scan failed. */
  observe(observed: ObservedRefs, context: CallContext): Promise<void>;
}
