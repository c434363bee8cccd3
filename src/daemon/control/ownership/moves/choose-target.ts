/** Orders the nodes to which a sandbox or a volume may move. */
import {
  ANY_NODE,
  AppError,
  type CallContext,
  type Checkpoint,
  type MoveNeeds,
  type MoveRequest,
  type NodeFact,
  type NodeLoad,
  candidateOrder,
  findMoveObstacle,
  getArchitecture,
  lacksKvm,
  leastLoaded,
  templateScope,
  findCommonestNode,
  qualifiedName,
  toSandboxMoveNeeds,
} from "../../../../domain/index.ts";
import type { MovesDeps } from "./deps.ts";
import type { MoveSubject } from "./move-rpc.ts";
import { identify } from "./move-subject.ts";

type Deps = Pick<MovesDeps, "nodes" | "records" | "catalog" | "driver" | "fetchLoad">;

/** Nodes whose load is requested. The others follow them in a fixed order. */
const MAX_COMPARED = 8;

export interface MoveOrder extends MoveRequest {
  readonly caller?: CallContext["caller"];
  /** The named node has asked for the volume. */
  readonly isWanted?: boolean;
  /** In a drain: the node of the volumes and sandboxes that belong with the subject. */
  readonly groupNode?: string | undefined;
}

export const namedNode = ({ node }: MoveOrder): string | undefined =>
  node === ANY_NODE ? undefined : node;

function toNeeds(deps: Deps, { sandbox, volumes }: MoveSubject, order: MoveOrder): MoveNeeds {
  const { info } = sandbox ?? {};
  const namedBy = namedNode(order) === undefined ? undefined : (order.caller?.role ?? "admin");
  const scope = templateScope(deps.records.get("template", info?.template_id ?? ""));
  return {
    driver: sandbox && deps.driver.name,
    ...(info ? toSandboxMoveNeeds(info, scope, namedBy) : { labels: {}, scope }),
    hasVolumes: volumes.length > 0,
    isWanted: order.isWanted,
  };
}

/**
 * Judges the nodes by their facts, which may be outdated: the chosen node can still refuse.
 * @param options.includesSelf this node is a candidate too, as in a takeover
 * @throws AppError node_not_found
 */
export function filterNodes(
  deps: Deps,
  subject: MoveSubject,
  order: MoveOrder,
  versions?: Checkpoint["versions"],
  { includesSelf = false } = {},
): { readonly fitting: readonly NodeFact[]; readonly obstacles: readonly AppError[] } {
  const { nodes } = deps;
  const { volumes = [] } = subject.sandbox?.info ?? {};
  // Readers with `volumes` can run at the same time only on one node.
  const isReader = volumes.some(({ read_only }) => read_only === true);
  const named = namedNode(order) ?? (isReader ? order.groupNode : undefined);
  const candidates = nodes
    .all()
    .filter(
      ({ node_id }) => (includesSelf || node_id !== nodes.self) && node_id === (named ?? node_id),
    );
  if (named !== undefined && candidates.length === 0) {
    throw new AppError("node_not_found", `node ${JSON.stringify(named)} not found`);
  }
  const needs = { ...toNeeds(deps, subject, order), versions };
  const judged = candidates.map((node) => ({ node, obstacle: findMoveObstacle(node, needs) }));
  return {
    fitting: judged.flatMap(({ node, obstacle }) => (obstacle === undefined ? [node] : [])),
    obstacles: judged.flatMap(({ obstacle }) => obstacle ?? []),
  };
}

/** Sorts nodes that would run the subject with KVM before the others. */
export function compareByKvm({ nodes }: Pick<Deps, "nodes">, { sandbox }: MoveSubject) {
  const architecture = sandbox && getArchitecture(sandbox.info);
  const rank = (nodeId: string) => Number(lacksKvm(nodes.get(nodeId) ?? {}, architecture));
  return (a: string, b: string): number => rank(a) - rank(b);
}

/**
 * Nodes with KVM come first. Among them, those with a replica do, because they have the image, and
 * mostly the full memory.
 */
export async function orderNodes(
  deps: Deps,
  subject: MoveSubject,
  fitting: readonly NodeFact[],
): Promise<string[]> {
  const { catalog, fetchLoad } = deps;
  const { info } = subject.sandbox ?? {};
  const byKvm = compareByKvm(deps, subject);
  const ids = (nodes: readonly NodeFact[]) => nodes.map(({ node_id }) => node_id);
  if (info === undefined || fitting.length === 1) {
    return ids(fitting.toSorted((a, b) => b.storage.free_bytes - a.storage.free_bytes)).sort(byKvm);
  }
  const lacks = (nodeId: string): number =>
    Number(catalog.get(nodeId, "replica", info.template_id)?.value?.status !== "READY");
  const byReplica = (a: string, b: string): number => lacks(a) - lacks(b);
  const all = candidateOrder(identify(subject).record_id, ids(fitting)).sort(byReplica).sort(byKvm);
  const loads = new Map<string, NodeLoad>();
  for (const entry of await Promise.all(
    all.slice(0, MAX_COMPARED).map(async (nodeId) => {
      const load = await fetchLoad(nodeId, info.template_id).catch(() => undefined);
      return load && ([nodeId, load] as const);
    }),
  )) {
    if (entry !== undefined) loads.set(...entry);
  }
  const ranked: string[] = [];
  for (let best; (best = leastLoaded(loads)) !== undefined; loads.delete(best)) ranked.push(best);
  return [...new Set([...ranked.sort(byReplica), ...all])].sort(byKvm);
}

/**
 * Finds the node to which a drain sends sandboxes and volumes that belong together. Returns the
 * open node with most of the volumes, or else with most of their sandboxes.
 */
export function findGroupNode(
  { nodes, inventory }: Pick<MovesDeps, "nodes" | "inventory">,
  keys: readonly string[],
): string | undefined {
  if (keys.length === 0) return undefined;
  const open = nodes
    .all()
    .flatMap(({ node_id, healthy, drained }) =>
      healthy && !drained && node_id !== nodes.self ? node_id : [],
    );
  const volumes = keys
    .flatMap((key) => inventory.findVolumes(key))
    .filter(({ node_id }) => open.includes(node_id));
  const listSandboxes = () =>
    open
      .flatMap((nodeId) => inventory.sandboxes(nodeId))
      .filter(({ project, needed_volumes = [] }) =>
        needed_volumes.some(({ name }) => keys.includes(qualifiedName(project, name))),
      );
  return findCommonestNode(
    (volumes.length > 0 ? volumes : listSandboxes()).map(({ node_id }) => node_id),
  );
}
