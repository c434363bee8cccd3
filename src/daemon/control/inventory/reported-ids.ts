/**
 * Remembers which sandboxes other nodes have reported. An id that the inventory lacks belongs
 * either to a deleted sandbox, or to a sandbox whose fact has not left its node yet.
 */
import { isSandboxSummary } from "../../../domain/index.ts";
import type { Inventory } from "./inventory.ts";

/** Two generations take about two megabytes. */
const IDS_PER_GENERATION = 10_000;

/** @returns a test whether a node is known to have reported a sandbox */
export function trackReportedIds(
  inventory: Pick<Inventory, "onRemoteChange" | "goneSandboxes">,
): (nodeId: string, sandboxId: string) => boolean {
  let [older, newer] = [new Set<string>(), new Set<string>()];
  inventory.onRemoteChange((item) => {
    if (!isSandboxSummary(item)) return;
    if (newer.size === IDS_PER_GENERATION) [older, newer] = [newer, new Set()];
    newer.add(item.sandbox_id);
  });
  return (nodeId, sandboxId) =>
    newer.has(sandboxId) ||
    older.has(sandboxId) ||
    inventory.goneSandboxes(nodeId).some(({ sandbox_id }) => sandbox_id === sandboxId);
}
