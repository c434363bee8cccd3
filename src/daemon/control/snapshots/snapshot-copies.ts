/** Gives a snapshot its number of copies, by ordinary deliveries to the nodes that lack it. */
import {
  AppError,
  assertDeliverable,
  isActiveJob,
  isAppError,
  planCopies,
  timestampNow,
  type CallContext,
  type CopiesPlan,
} from "../../../domain/index.ts";
import { deliverSnapshot, toDeliveryState, type DeliveryDeps } from "./delivery-request.ts";
import { findSnapshot } from "./snapshot-reads.ts";
import { operationEnd, operationId } from "./snapshots.ts";

/** Facts about a new snapshot, and another node's delivery, reach this node a moment later. */
const RETRY_MS = 250;
const MAX_ATTEMPTS = 20;
const PASSING = [
  "template_has_no_ready_replica",
  "snapshot_operation_in_progress",
  "request_id_conflict",
] as const;

interface CopyOptions {
  /** Default: a holder that is down is replaced at once. */
  readonly isAwaited?: (nodeId: string) => boolean;
  readonly signal?: AbortSignal | undefined;
}

/** Nodes that act on one state find the same id, and so share one job. */
function nextRequestId({ records }: DeliveryDeps, id: string): string {
  for (let number = 1; ; number++) {
    const job = records.get("job", operationId(`copies-${id}-${number}`));
    if (job === undefined || isActiveJob(job)) return `copies-${id}-${number}`;
  }
}

/**
 * Resolves when the snapshot has its copies, or as many as the nodes can take now.
 * @throws AppError as `deliverSnapshot`
 */
export async function ensureCopies(
  deps: DeliveryDeps,
  id: string,
  { isAwaited = () => false, signal }: CopyOptions = {},
): Promise<Omit<CopiesPlan, "targets">> {
  const { records, clock } = deps;
  const context: CallContext = { requestId: "", actor: "system", ...(signal && { signal }) };
  for (let attempt = 1; ; attempt++) {
    try {
      const job = records.get("job", records.get("template", id)?.job_id ?? "");
      if (job?.operation === "SNAPSHOT_DELIVER" && isActiveJob(job)) {
        await operationEnd(deps, job, context).catch(() => signal?.throwIfAborted());
      }
      const snapshot = assertDeliverable(await records.read("template", id));
      const state = toDeliveryState(deps, snapshot);
      const { copies = 1 } = snapshot;
      const { targets, skipped, ...plan } = planCopies(state, copies, isAwaited);
      const request = { nodes: [...targets], request_id: nextRequestId(deps, id) };
      if (targets.length > 0) await deliverSnapshot(deps, id, request, context);
      const holders = [...plan.holders, ...targets].sort();
      return { holders, skipped: holders.length < copies ? skipped : [] };
    } catch (error) {
      if (attempt === MAX_ATTEMPTS || !PASSING.some((code) => isAppError(error, code))) throw error;
      await clock.sleep(RETRY_MS, signal && { signal });
    }
  }
}

/** @throws AppError snapshot_not_found, snapshot_deleting, wrong_status, no_quorum */
export async function setCopies(
  { records, clock }: DeliveryDeps,
  id: string,
  copies: number,
): Promise<void> {
  findSnapshot(records, id);
  const updated_at = timestampNow(clock);
  await records.update("template", id, (now) =>
    now?.copies === copies ? undefined : { ...assertDeliverable(now), copies, updated_at },
  );
}

/** Lists the snapshots on this node that no node has which is up and not drained. */
export function listStranded({ catalog, records, nodes }: DeliveryDeps): string[] {
  const open = nodes.all().filter(({ healthy, drained }) => healthy && !drained);
  return [...catalog.list("replica", { owner: nodes.self })].flatMap(({ id, value }) => {
    const record = records.get("template", id);
    if (record?.kind !== "snapshot" || record.status === "DELETING") return [];
    if (value?.status !== "READY" && value?.kept !== true) return [];
    const isHeld = ({ node_id }: { node_id: string }): boolean =>
      node_id !== nodes.self && catalog.get(node_id, "replica", id)?.value?.status === "READY";
    return open.some(isHeld) ? [] : [id];
  });
}

/** Copies a snapshot off this drained node. @throws AppError that names the snapshot */
export async function rescueSnapshot(
  deps: DeliveryDeps,
  id: string,
  signal: AbortSignal,
): Promise<undefined> {
  const what = `only ${deps.nodes.self} has the snapshot ${id}`;
  const { holders, skipped } = await ensureCopies(deps, id, { signal }).catch((error: unknown) => {
    throw isAppError(error) ? new AppError(error.code, `${what}: ${error.message}`) : error;
  });
  if (holders.length > 0) return;
  const others = skipped.filter(({ node_id }) => node_id !== deps.nodes.self);
  const why = others.map(({ reason }) => reason).join("; ") || "there is no other node";
  throw new AppError("snapshot_not_delivered", `${what}: ${why}`);
}
