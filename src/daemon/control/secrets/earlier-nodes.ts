/** Refuses the rules that a member of the previous release would not apply. */
import { AppError, type HttpRule, hasInnerWildcard } from "../../../domain/index.ts";
import type { Nodes } from "../records/nodes.ts";

/** Members that are down count too, because sandboxes and records reach them later. */
function assertUpgraded(nodes: Pick<Nodes, "all">, subject: string): void {
  const behind = nodes
    .all()
    .filter(({ features }) => features?.includes("secret_rules") !== true)
    .map(({ node_id }) => node_id);
  if (behind.length === 0) return;
  const text = `${subject} need this release on every node; not upgraded: ${behind.join(", ")}`;
  throw new AppError("upgrade_incomplete", text, { meta: { nodes: behind } });
}

/** @throws AppError upgrade_incomplete */
export function assertNodesKnowSecretRules(
  nodes: Pick<Nodes, "all">,
  rules: readonly HttpRule[],
): void {
  if (rules.length > 0) assertUpgraded(nodes, "the rules of a secret");
}

/** @throws AppError upgrade_incomplete */
export function assertNodesKnowPaths(
  nodes: Pick<Nodes, "all">,
  rules: readonly HttpRule[] = [],
): void {
  if (rules.some(hasInnerWildcard)) assertUpgraded(nodes, "rules with * inside a path");
}
