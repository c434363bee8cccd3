/** Applies a sandbox's networks to its start: the way out, and the choice of its node. */
import {
  AppError,
  type CallContext,
  type RunSandboxRequest,
  candidateOrder,
  ownReference,
  withoutFields,
} from "../../../domain/index.ts";
import type { NodeDeps } from "../deps/node-deps.ts";
import { assertMayUseNetwork } from "./network-members.ts";
import { readNetwork } from "./network-service.ts";

const CLOSED = { allow_internet_access: false };

const readNetworks = (
  deps: NodeDeps<"records">,
  { networks = [] }: RunSandboxRequest,
  { caller }: CallContext,
) =>
  Promise.all(networks.map(({ name }) => readNetwork(deps, ownReference(caller?.project, name))));

/** @throws AppError network_not_found, forbidden, invalid_request */
export async function planNetworks(
  deps: NodeDeps<"records" | "nodes">,
  request: RunSandboxRequest,
  context: CallContext,
): Promise<{ request: RunSandboxRequest; preferredNode?: string }> {
  const networks = await readNetworks(deps, request, context);
  const [first] = networks;
  if (first === undefined) return { request: withoutFields(request, "networks") };
  for (const network of networks) assertMayUseNetwork(context, network);
  // With `default_network`, the node derives the way out, and keeps the rules apart from it.
  const isClosed =
    request.default_network === undefined && networks.every(({ internal }) => internal);
  if (isClosed && (request.network?.allow_out?.length ?? 0) > 0)
    throw new AppError("invalid_request", `network ${first.name} is internal: leave out allow_out`);
  const open = deps.nodes
    .all()
    .filter(({ healthy, drained }) => healthy && !drained)
    .map(({ node_id }) => node_id);
  const members = networks.flatMap((network) => network.members);
  const countOn = (nodeId: string) => members.filter(({ node_id }) => node_id === nodeId).length;
  // Members that start at the same time get the same order.
  const [preferredNode] = candidateOrder(first.network_id, open).toSorted(
    (a, b) => countOn(b) - countOn(a),
  );
  return {
    request: isClosed ? { ...request, network: CLOSED } : request,
    preferredNode,
  };
}
