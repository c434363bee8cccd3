/** Creates a volume on a node that takes it. The sandboxes that use it will start there. */
import {
  ANY_NODE,
  AppError,
  isAppError,
  isDiskFull,
  isWritable,
  lacksKvm,
  nodeCapabilities,
  ownReference,
  refusesGuestsOf,
  type CallContext,
  type CreateVolumeRequest,
  type ErrorCode,
  type NodeFact,
  type VolumeInfo,
} from "../../../domain/index.ts";
import type { Nodes } from "../records/nodes.ts";

export interface PlaceVolumeDeps {
  readonly nodes: Pick<Nodes, "self" | "all" | "get">;
  readonly find: (key: string) => Promise<VolumeInfo>;
  readonly createOn: (
    nodeId: string,
    request: CreateVolumeRequest,
    context: CallContext,
  ) => Promise<VolumeInfo>;
}

/** Errors of a node that has created nothing, after which another node may succeed. */
const REFUSALS: ReadonlySet<ErrorCode> = new Set<ErrorCode>([
  "no_capacity",
  "driver_unsupported",
  "storage_not_writable",
  "disk_space_low",
  "daemon_draining",
  "peer_unreachable",
]);

const MAX_FULL_NODES = 3;

const takesVolumes = (node: NodeFact): boolean =>
  node.healthy && !node.drained && nodeCapabilities(node).volumes;

/** @throws AppError node_not_found, peer_unreachable */
function assertReachable(nodeId: string, node: NodeFact | undefined): void {
  if (node === undefined) throw new AppError("node_not_found", `node "${nodeId}" not found`);
  if (!node.healthy) throw new AppError("peer_unreachable", `node ${nodeId} is down`);
}

/**
 * Lists the nodes to try: this node unless the request says otherwise, then those with KVM, then by
 * free disk space. Nodes that have reported a full disk come late, because they may free space.
 * Nodes that would not run the sandboxes of the caller's project come last.
 */
function chooseNodes(
  { nodes }: PlaceVolumeDeps,
  wanted: string | undefined,
  { caller }: CallContext,
): string[] {
  if (wanted === "self" || wanted === nodes.self) return [nodes.self];
  if (wanted !== undefined && wanted !== ANY_NODE) {
    assertReachable(wanted, nodes.get(wanted));
    return [wanted];
  }
  const able = nodes
    .all()
    .filter(takesVolumes)
    .sort((a, b) => b.storage.free_bytes - a.storage.free_bytes)
    .sort((a, b) => Number(lacksKvm(a)) - Number(lacksKvm(b)));
  const toIds = (some: NodeFact[]) => some.map(({ node_id }) => node_id);
  const open = toIds(able.filter(({ storage }) => isWritable(storage.mode)));
  const full = toIds(able.filter(({ storage }) => isDiskFull(storage))).slice(0, MAX_FULL_NODES);
  // When no node takes it, this node's error says why.
  const first = wanted === undefined ? [nodes.self, ...open] : [...open, nodes.self];
  const refusing = toIds(nodes.all().filter((node) => refusesGuestsOf(node, caller ?? {})));
  const rank = (nodeId: string) => Number(refusing.includes(nodeId));
  return [...new Set([...first, ...full])].sort((a, b) => rank(a) - rank(b));
}

/** Returns the node of the snapshot in `from`. @throws AppError volume_elsewhere */
async function findSourceNode(
  { nodes, find }: PlaceVolumeDeps,
  from: string,
  wanted: string | undefined,
  { caller }: CallContext,
): Promise<string> {
  const [name = ""] = from.split(":");
  const { node_id } = await find(ownReference(caller?.project, name));
  const named = wanted === "self" ? nodes.self : wanted;
  if (named === undefined || named === ANY_NODE || named === node_id) return node_id;
  const what = `the volume ${name} is on node ${node_id}: create the new one there, and move it`;
  throw new AppError("volume_elsewhere", what, { meta: { node_id } });
}

/** @throws AppError as `VolumeService.create` */
export async function placeVolume(
  deps: PlaceVolumeDeps,
  { node, ...request }: CreateVolumeRequest,
  context: CallContext,
): Promise<VolumeInfo> {
  let refusal: unknown;
  const { from } = request;
  const wanted = from === undefined ? node : await findSourceNode(deps, from, node, context);
  for (const nodeId of chooseNodes(deps, wanted, context)) {
    try {
      return await deps.createOn(nodeId, request, context);
    } catch (error) {
      if (!isAppError(error) || !REFUSALS.has(error.code)) throw error;
      refusal ??= error;
    }
  }
  throw refusal;
}
