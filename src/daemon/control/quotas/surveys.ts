/** Asks other members what a project has there. The inventory stands in for a silent member. */
import type { NodeDeps } from "../deps/node-deps.ts";
import type { FactDeposits } from "../inventory/fact-deposits.ts";
import type { Inventory } from "../inventory/inventory.ts";
import type { RpcClient } from "../rpc/rpc.ts";
import { reportHoldings } from "./claims.ts";
import { sandboxHolding, volumeHolding } from "./holdings.ts";
import type { NodeReport, Reports, quotaProtocol } from "./quota-rpc.ts";

export interface SurveyDeps extends NodeDeps<"members"> {
  readonly inventory: Pick<Inventory, "projectSandboxes" | "projectVolumes">;
  readonly factDeposits: Pick<FactDeposits, "collect">;
}

export interface SurveyOptions {
  /** Default: all other members. */
  readonly nodeIds?: readonly string[];
  /** The reports of the members that are not asked, or do not respond. */
  readonly known?: Reports["byNode"];
  /** Members for which this node has just waited in vain. */
  readonly silent?: readonly string[];
  readonly timeoutMs?: number;
}

/** Never rejects. */
export async function askMembers(
  deps: SurveyDeps,
  client: RpcClient<typeof quotaProtocol.methods>,
  request: { readonly project: string; readonly ticket: number },
  { nodeIds = deps.members.others(), known, silent = [], ...limit }: SurveyOptions,
): Promise<Reports> {
  const byNode = new Map(known);
  const unanswered: string[] = [];
  await Promise.all(
    nodeIds.map(async (nodeId) => {
      const report = silent.includes(nodeId)
        ? undefined
        : await client.call(nodeId, "report", request, limit).catch(() => undefined);
      if (report === undefined) unanswered.push(nodeId);
      byNode.set(
        nodeId,
        report ?? known?.get(nodeId) ?? (await findLastKnown(deps, request.project, nodeId)),
      );
    }),
  );
  return { byNode, unanswered: unanswered.sort() };
}

async function findLastKnown(
  { inventory, factDeposits }: SurveyDeps,
  project: string,
  nodeId: string,
): Promise<NodeReport> {
  await factDeposits.collect(nodeId);
  const isThere = ({ node_id }: { readonly node_id: string }) => node_id === nodeId;
  return reportHoldings([
    ...inventory
      .projectSandboxes(project)
      .filter(isThere)
      .map((sandbox) => sandboxHolding(sandbox)),
    ...inventory.projectVolumes(project).filter(isThere).map(volumeHolding),
  ]);
}
