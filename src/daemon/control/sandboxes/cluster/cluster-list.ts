/**
 * Lists the sandboxes of all nodes. Each node's own response decides what it has, so a page misses
 * nothing however old the gossip is. The inventory says where the page probably ends, so that all
 * nodes together send about one page. It also stands in for nodes that do not respond.
 */
import {
  LIMITS,
  errorText,
  formatPosition,
  isSandboxSummary,
  mayTakeOver,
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
  type SandboxSummary,
  type SummaryFilter,
} from "../../../../domain/index.ts";
import type { Members } from "../../../../gossip/index.ts";
import type { Inventory } from "../../inventory/inventory.ts";
import { itemRecordId } from "../../inventory/saved-index.ts";

export interface ClusterListDeps {
  readonly members: Pick<Members, "self" | "nodes">;
  readonly inventory: Pick<Inventory, "inOrder" | "sandboxes" | "findSandboxes" | "saved">;
  /** Explains why no other node may take the sandbox, if that is so. */
  readonly whyBound: (sandbox: SandboxSummary) => string | undefined;
  /** Returns one page of a node, this one included. */
  readonly pageOf: (nodeId: string, filter: SandboxFilter) => Promise<SandboxPage>;
}

/** The search for a page's end skips at most this many sandboxes for each entry of the page. */
const MAX_SKIPPED = 50;

/** Returns the position of the sandbox that the inventory expects as number `count`. */
function estimateEnd(deps: ClusterListDeps, filter: SandboxFilter, count: number) {
  if (count === Infinity || filter.node !== undefined) return undefined;
  const matches = sandboxMatcher(filter);
  const after = filter.next_token === undefined ? undefined : parsePosition(filter.next_token);
  let [found, seen] = [0, 0];
  for (const summary of deps.inventory.inOrder(after, filter.oldest_first === true)) {
    if (matches(summary) && ++found === count) return formatPosition(toPosition(summary));
    if (++seen > count * MAX_SKIPPED) break;
  }
  return undefined;
}

/** Counts the later sandboxes in the inventory, which lacks deleted sandboxes and long labels. */
function withCount(
  deps: ClusterListDeps,
  page: SandboxPage,
  filter: SandboxFilter,
  max: number,
): SandboxPage {
  if (page.next_token === undefined || filter.all === true || filter.labels !== undefined)
    return page;
  const matches = sandboxMatcher(filter);
  const later = deps.inventory.inOrder(
    parsePosition(page.next_token),
    filter.oldest_first === true,
  );
  let following = 0;
  for (const summary of later) {
    const isListed =
      summary.status !== "DELETED" && summary.node_id === (filter.node ?? summary.node_id);
    if (isListed && matches(summary) && ++following === max) break;
  }
  return { ...page, following };
}

/** Reads a node's first `count` sandboxes that fit. */
async function readNode(
  { pageOf }: ClusterListDeps,
  nodeId: string,
  filter: SandboxFilter,
  count: number,
): Promise<SandboxInfo[]> {
  const limit = Math.min(count, LIMITS.pageMax);
  const items: SandboxInfo[] = [];
  for (let request: SandboxFilter = { ...filter, limit }; ;) {
    const { items: more, next_token } = await pageOf(nodeId, request);
    items.push(...more);
    if (next_token === undefined || items.length >= count) return items;
    request = { ...request, next_token };
  }
}

/** Describes a sandbox of a lost node, and says what its checkpoint allows. */
function toLost(deps: ClusterListDeps, sandbox: SandboxSummary, why: string): SandboxInfo {
  const info = {
    ...toSandboxInfo(sandbox),
    unreachable: true,
    note: `${why}; it was ${sandbox.status}`,
  };
  const record = deps.inventory.saved.get(itemRecordId(sandbox));
  if (record?.saved === undefined) return info;
  const { taken_at, is_current, holders } = record.saved;
  const recover = `templatecenter sandbox recover ${sandbox.sandbox_id} --accept-data-loss`;
  const next = mayTakeOver(record)
    ? "its next use continues it on another node that fits"
    : `\`${recover}\` continues it from its checkpoint of ${taken_at}`;
  const bound = deps.whyBound(sandbox);
  const advice = bound === undefined ? next : `it cannot continue on another node: ${bound}`;
  return {
    ...info,
    note: `${info.note}; ${advice}`,
    checkpoint: { taken_at, is_current, holders },
  };
}

const listUnreachable = (deps: ClusterListDeps, nodeId: string, filter: SandboxFilter) =>
  deps.inventory
    .sandboxes(nodeId)
    .filter(sandboxMatcher(filter))
    .map((sandbox) => toLost(deps, sandbox, `its node ${nodeId} does not respond`));

/** Lists the sandboxes of which only checkpoints are left, and which no inventory has. */
function listOwnerless(deps: ClusterListDeps, filter: SandboxFilter): SandboxInfo[] {
  const { inventory, members } = deps;
  if (filter.node !== undefined) return [];
  const [nodeIds, matches] = [new Set(members.nodes()), sandboxMatcher(filter)];
  return [...inventory.saved.list()].flatMap(([, { node_id, saved }]) => {
    const { item } = saved;
    if (nodeIds.has(node_id) || !isSandboxSummary(item) || !matches(item)) return [];
    const isKnown = inventory.findSandboxes(item.sandbox_id).length > 0;
    return isKnown ? [] : toLost(deps, item, "its node is gone");
  });
}

/** Lists the sandboxes from the inventory alone. */
export function listSummaries(
  deps: ClusterListDeps,
  filter: SummaryFilter,
): readonly SandboxSummary[] {
  const { inventory } = deps;
  const matches = sandboxMatcher(filter);
  const candidates = filter.ids?.flatMap((id) => inventory.findSandboxes(id)) ?? [
    ...inventory.inOrder(undefined, false),
    ...listOwnerless(deps, filter),
  ];
  const existing = candidates.filter(({ status }) => status !== "DELETED");
  return withoutMoved(existing, (summary) => summary.sandbox_id).filter(
    (summary) => summary.node_id === (filter.node ?? summary.node_id) && matches(summary),
  );
}

/** @throws AppError invalid_request, node_not_found */
export async function listCluster(
  deps: ClusterListDeps,
  { cluster: _cluster, count_up_to, ...filter }: SandboxFilter,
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
    return [...(await Promise.all(lists)).flat(), ...listOwnerless(deps, part)];
  };
  // The additional sandbox shows whether there is a next page.
  const count = pageSize(filter) + 1;
  const until = estimateEnd(deps, filter, count);
  const first = await read(until === undefined ? filter : { ...filter, until }, count);
  const isShort = until !== undefined && first.length < count;
  const rest = isShort ? await read({ ...filter, next_token: until }, count - first.length) : [];
  const found = selectSandboxes(
    withoutMoved([...first, ...rest], (sandbox) => sandbox.sandbox_id),
    filter,
  );
  const page = count_up_to === undefined ? found : withCount(deps, found, filter, count_up_to);
  const unanswered = [...reasons].sort().map(([node_id, reason]) => ({ node_id, reason }));
  return unanswered.length === 0 ? page : { ...page, unanswered };
}
