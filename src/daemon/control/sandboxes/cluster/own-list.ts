/** Lists this node's sandboxes. A page reads only the sandboxes up to its end. */
import {
  pageSize,
  parsePosition,
  sandboxMatcher,
  selectSandboxes,
  type SandboxFilter,
  type SandboxPage,
} from "../../../../domain/index.ts";
import type { Inventory } from "../../inventory/inventory.ts";
import type { Sandboxes } from "../sandboxes.ts";

export interface OwnListDeps {
  readonly inventory: Pick<Inventory, "ownInOrder">;
  readonly sandboxes: Pick<Sandboxes, "list" | "startingIds" | "ended">;
}

/** Finds the ids of a page and of its successor. Undefined if all sandboxes are read. */
function findPageIds({ inventory, sandboxes }: OwnListDeps, filter: SandboxFilter) {
  const { next_token, until, oldest_first = false } = filter;
  const isInRange = sandboxMatcher(until === undefined ? {} : { until, oldest_first });
  const [matches, size] = [sandboxMatcher(filter), pageSize(filter)];
  if (size === Infinity && until === undefined) return undefined;
  const after = next_token === undefined ? undefined : parsePosition(next_token);
  const ids: string[] = [];
  for (const summary of inventory.ownInOrder(after, oldest_first)) {
    if (ids.length > size || !isInRange(summary)) return ids;
    // A summary lacks long labels.
    if (sandboxes.list([summary.sandbox_id]).some(matches)) ids.push(summary.sandbox_id);
  }
  return until === undefined ? undefined : ids;
}

/** @throws AppError invalid_request */
export function listOwn(deps: OwnListDeps, filter: SandboxFilter): SandboxPage {
  const { sandboxes } = deps;
  const found = filter.ids ?? findPageIds(deps, filter);
  // The inventory learns of a sandbox only when its first row is written.
  const ids = found && [...new Set([...found, ...sandboxes.startingIds()])];
  const ended = filter.all === true ? sandboxes.ended() : [];
  return selectSandboxes([...sandboxes.list(ids), ...ended], filter);
}
