/** Finds the nodes of sandboxes, and connects to the API of those nodes. */
import { AppError, isAppError, type Clock } from "../../domain/index.ts";
import type { Liveness, Members, Transport } from "../../gossip/index.ts";
import type { Durability } from "../control/ownership/copies/durability.ts";
import type { Inventory } from "../control/inventory/inventory.ts";
import type { Nodes } from "../control/records/nodes.ts";
import { locateOnBusyNodes, type LocateDeps } from "../control/sandboxes/cluster/locate.ts";
import type { Sandboxes } from "../control/sandboxes/sandboxes.ts";
import type { NodeVolumes } from "../control/volumes/volume-service.ts";
import type { SandboxRelay } from "../http/kit/ports.ts";

export type RelayDeps = LocateDeps & {
  readonly nodes: Pick<Nodes, "get">;
  readonly sandboxes: Pick<Sandboxes, "gate">;
  readonly durability: Pick<Durability, "lostSandboxes" | "lostVolumes" | "absentDeletions">;
  readonly inventory: Pick<Inventory, "findSandboxes">;
  readonly clock: Clock;
  readonly transport: Transport;
  readonly members: Members;
  readonly liveness: Liveness;
  readonly volumeService: Pick<NodeVolumes, "find" | "findNode">;
};

export function createRelay(deps: RelayDeps): SandboxRelay {
  const { nodes, sandboxes, sandboxRpc, clock, liveness } = deps;
  return {
    gate: sandboxes.gate,
    async findNode(sandboxId) {
      // Nearly every request is for a sandbox of this node that has no duplicate.
      const known = deps.inventory.findSandboxes(sandboxId);
      if (known.length === 1 && known[0]?.node_id === nodes.self) return undefined;
      try {
        const locate = () =>
          locateOnBusyNodes({ nodes, sandboxes, sandboxRpc, clock, liveness }, sandboxId);
        const nodeId = await deps.durability.lostSandboxes.findNode(sandboxId, locate);
        return nodeId === nodes.self ? undefined : nodeId;
      } catch (error) {
        if (isAppError(error, "sandbox_not_found")) return undefined;
        throw error;
      }
    },
    deletesHere(kind, reference) {
      const { findSandbox, findVolume } = deps.durability.absentDeletions;
      return (kind === "sandbox" ? findSandbox : findVolume)(reference) !== undefined;
    },
    findOwner: (sandboxId) => deps.inventory.findSandboxes(sandboxId)[0],
    findSigner: async (signed) => sandboxRpc?.findSigner(signed),
    async findVolumeNode(name) {
      const nodeId = await deps.durability.lostVolumes.findNode(deps.volumeService, name);
      if (nodeId === undefined || nodes.get(nodeId)?.healthy !== false) return nodeId;
      const what = `volume ${name} is on ${nodeId}, which does not respond`;
      throw new AppError("peer_unreachable", what, { meta: { nodes: [nodeId] } });
    },
    servesPage: (nodeId) => nodes.get(nodeId)?.healthy === true,
    connect: (nodeId) => connectToMember(deps, nodeId),
  };
}

/** Opens a connection to a member's API. @throws AppError peer_unreachable */
export async function connectToMember(
  { members, transport }: Pick<RelayDeps, "members" | "transport">,
  nodeId: string,
): ReturnType<SandboxRelay["connect"]> {
  const peer = members.findPeer(nodeId);
  if (peer === undefined || transport.pipes === undefined) {
    throw new AppError("peer_unreachable", `node ${nodeId} is not a member of this cluster`);
  }
  return transport.pipes.connect(peer);
}
