/**
 * Lists the sandboxes of all nodes. Each node's own response decides what it has, so a page misses
 * nothing however old the gossip is. The inventory says where the page probably ends, so that all
 * nodes together send about one page. It also stands in for nodes that do not respond.
 */
import {
  LIMITS,
  errorText,
  formatPosition,
  isBehind,
  pageSize,
  parsePosition,
  sandboxMatcher,
  selectSandboxes,
  toPosition,
  toSandboxInfo,
  AppError,
  withoutMoved,
  type SandboxFilter,
  type SandboxInfo,
  type SandboxPage,
} from "../../../domain/index.ts";
import type { Members } from "../../../gossip/index.ts";
import type { Inventory } from "../inventory/inventory.ts";

export interface ClusterListDeps {
  readonly members: Pick<Members, "self" | "nodes">;
  readonly inventory: Pick<Inventory, "inOrder" | "sandboxes">;
  /** Returns one page of a node, this one included. */
  readonly pageOf: (nodeId: string, filter: SandboxFilter) => Promise<SandboxPage>;
}

/** The search for a page's end gives up after this many sandboxes for each one that it needs. */
const MAX_SKIPPED = 50;

/** Returns the position of the sandbox that the inventory expects as number `count`. */
function estimateEnd(deps: ClusterListDeps, filter: SandboxFilter, count: number) {
  if (count === Infinity || filter.node !== undefined) return undefined;
  const matches = sandboxMatcher(filter);
  const after = filter.next_token === undefined ? undefined : parsePosition(filter.next_token);
  let [found, seen] = [0, 0];
  for (const one of deps.inventory.inOrder(after, filter.oldest_first === true)) {
    if (matches(one) && ++found === count) return formatPosition(toPosition(one));
    if (++seen > count * MAX_SKIPPED) break;
  }
  return undefined;
}

/** Returns the ids of this node's sandboxes between the filter's two positions. */
export function ownIdsInRange(
  inventory: Pick<Inventory, "ownInOrder">,
  filter: SandboxFilter,
): string[] {
  const { next_token, until, oldest_first = false } = filter;
  const isInRange = sandboxMatcher(until === undefined ? {} : { until, oldest_first });
  const after = next_token === undefined ? undefined : parsePosition(next_token);
  const ids: string[] = [];
  for (const one of inventory.ownInOrder(after, oldest_first)) {
    if (!isInRange(one)) break;
    ids.push(one.sandbox_id);
  }
  return ids;
}

/** Reads a node's first `count` sandboxes that fit. Earlier releases know only some filters. */
async function readNode(
  { pageOf }: ClusterListDeps,
  nodeId: string,
  filter: SandboxFilter,
  count: number,
): Promise<SandboxInfo[]> {
  const matches = sandboxMatcher(filter);
  const limit = Math.min(count, LIMITS.pageMax);
  const items: SandboxInfo[] = [];
  for (let request: SandboxFilter = { ...filter, limit }; ;) {
    const { items: more, next_token } = await pageOf(nodeId, request);
    items.push(...more.filter(matches));
    if (next_token === undefined || items.length >= count) return items;
    if (filter.until !== undefined && isBehind(next_token, filter.until, filter)) return items;
    request = { ...request, next_token };
  }
}

const listUnreachable = ({ inventory }: ClusterListDeps, nodeId: string, filter: SandboxFilter) =>
  inventory
    .sandboxes(nodeId)
    .filter(sandboxMatcher(filter))
    .map((one): SandboxInfo => {
      const note = `its node ${nodeId} does not respond; it was ${one.status}`;
      return { ...toSandboxInfo(one), unreachable: true, note };
    });

/** @throws AppError invalid_request, node_not_found */
export async function listCluster(
  deps: ClusterListDeps,
  { cluster: _cluster, ...filter }: SandboxFilter,
): Promise<SandboxPage> {
  const { members } = deps;
  const nodeIds = members.nodes().filter((nodeId) => nodeId === (filter.node ?? nodeId));
  if (nodeIds.length === 0) {
    throw new AppError("node_not_found", `node ${JSON.stringify(filter.node)} not found`);
  }
  const reasons = new Map<string, string>();
  const read = async (part: SandboxFilter, count: number): Promise<SandboxInfo[]> => {
    const lists = nodeIds.map(async (nodeId) => {
      try {
        if (!reasons.has(nodeId)) return await readNode(deps, nodeId, part, count);
      } catch (error) {
        if (nodeId === members.self) throw error;
        reasons.set(nodeId, errorText(error));
      }
      return listUnreachable(deps, nodeId, part);
    });
    return (await Promise.all(lists)).flat();
  };
  // One more than the page, which shows whether there is a next one.
  const count = pageSize(filter) + 1;
  const until = estimateEnd(deps, filter, count);
  const first = await read(until === undefined ? filter : { ...filter, until }, count);
  const isShort = until !== undefined && first.length < count;
  const rest = isShort ? await read({ ...filter, next_token: until }, count - first.length) : [];
  const page = selectSandboxes(
    withoutMoved([...first, ...rest], (one) => one.sandbox_id),
    filter,
  );
  const unanswered = [...reasons].sort().map(([node_id, reason]) => ({ node_id, reason }));
  return unanswered.length === 0 ? page : { ...page, unanswered };
}
