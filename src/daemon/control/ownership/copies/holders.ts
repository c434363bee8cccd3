/** Reaches holders by their ids, and chooses the nodes that should hold a checkpoint. */
import {
  AppError,
  candidateOrder,
  errorText,
  findMoveObstacle,
  type Checkpoint,
} from "../../../../domain/index.ts";
import { filterNodes } from "../moves/choose-target.ts";
import type { MoveSubject } from "../moves/move-rpc.ts";
import { identify } from "../moves/move-subject.ts";
import type { CopyDeps } from "./deps.ts";
import type { CheckpointHolder, CheckpointRef, OpenedCheckpoint } from "./holder.ts";
import { pollUntilDone, toRemoteSource, type ChunkSource } from "../../transfer/transfer-rpc.ts";

/** Reads from the node that is saving the checkpoint, or from one that holds it. */
export function toNodeSource(
  { client, compress }: CopyDeps,
  nodeId: string,
  { record_id, checkpoint_id }: CheckpointRef,
  signal: AbortSignal,
): ChunkSource {
  return toRemoteSource(compress, (method, request) =>
    client.call(nodeId, method, { record_id, checkpoint_id, ...request }, { signal }),
  );
}

export const toNodeHolder = (deps: CopyDeps, id: string): CheckpointHolder => ({
  id,
  isUp: () => deps.outages.isUp(id),
  // The node fetches the chunks by its own requests.
  async store(saved, _source, signal) {
    const request = { saved, from: deps.nodes.self };
    await pollUntilDone(deps.clock, () => deps.client.call(id, "hold", request, { signal }));
  },
  async open(ref, signal) {
    const { client, clock } = deps;
    const { saved } = await client.call(id, "open", ref, { signal });
    const source = toNodeSource(deps, id, ref, signal);
    // The holder hashes its files first, which may take longer than one request.
    let verified: Promise<unknown> | undefined;
    const verify = () => pollUntilDone(clock, () => client.call(id, "verify", ref, { signal }));
    const manifest: ChunkSource["manifest"] = async (...request) => {
      await (verified ??= verify());
      return source.manifest(...request);
    };
    return { saved, source: { ...source, manifest } };
  },
});

/**
 * Runs work with the first holder for which it succeeds. This node comes first, and stores outside
 * the cluster last.
 * @throws AppError peer_unreachable if no holder is up, else the first failure
 */
export async function withAnyHolder<T>(
  deps: CopyDeps,
  { record_id, checkpoint_id }: CheckpointRef,
  holderIds: readonly string[],
  work: (opened: OpenedCheckpoint) => Promise<T>,
): Promise<T> {
  const { nodes, externalHolders, closing, log } = deps;
  const members = holderIds
    .filter((id) => nodes.isMember(id))
    .sort((a, b) => Number(b === nodes.self) - Number(a === nodes.self));
  const holders = [
    ...members.map((id) => toNodeHolder(deps, id)),
    ...externalHolders().filter(({ id }) => holderIds.includes(id)),
  ];
  const failures: unknown[] = [];
  for (const holder of holders.filter((holder) => holder.isUp())) {
    try {
      return await work(await holder.open({ record_id, checkpoint_id }, closing));
    } catch (error) {
      closing.throwIfAborted();
      const fields = { record_id, holder: holder.id, reason: errorText(error) };
      log.warn("a checkpoint could not be read from a holder", fields);
      failures.push(error);
    }
  }
  if (failures.length > 0) throw failures[0];
  const which = holderIds.length === 0 ? "there is none" : holderIds.join(", ");
  throw new AppError("peer_unreachable", `no holder of its checkpoint responds: ${which}`);
}

/**
 * Orders the nodes that can take a copy now. Those that could resume the subject come first, then
 * the present holders, which have most chunks, then nodes with the image.
 */
export function orderHolders(
  deps: CopyDeps,
  subject: MoveSubject,
  versions?: Checkpoint["versions"],
): { readonly nodeIds: readonly string[]; readonly obstacles: readonly string[] } {
  const { nodes, catalog, inventory } = deps;
  const { record_id } = identify(subject);
  const needs = { hasVolumes: false, labels: {}, scope: [] };
  const others = nodes.all().filter(({ node_id }) => node_id !== nodes.self);
  const judged = others.map((node) => [node.node_id, findMoveObstacle(node, needs)] as const);
  const able = judged.flatMap(([nodeId, obstacle]) => (obstacle === undefined ? [nodeId] : []));
  const fitting = new Set(
    filterNodes(deps, subject, {}, versions).fitting.map((node) => node.node_id),
  );
  const present = inventory.saved.get(record_id)?.saved?.holders ?? [];
  const templateId = subject.sandbox?.info.template_id ?? "";
  const rank = (nodeId: string): number =>
    4 * Number(fitting.has(nodeId)) +
    2 * Number(present.includes(nodeId)) +
    Number(catalog.get(nodeId, "replica", templateId)?.value?.status === "READY");
  return {
    nodeIds: candidateOrder(record_id, able).sort((a, b) => rank(b) - rank(a)),
    obstacles: judged.flatMap(([, obstacle]) => obstacle?.message ?? []),
  };
}
