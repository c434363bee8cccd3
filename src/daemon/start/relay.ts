/** Finds the nodes of sandboxes, and connects to the API of those nodes. */
import { AppError, isAppError } from "../../domain/index.ts";
import type { Members, Transport } from "../../gossip/index.ts";
import { placeOfSandbox } from "../control/snapshots/snapshots.ts";
import type { NodeVolumes } from "../control/volumes/volume-service.ts";
import type { SandboxRelay } from "../http/kit/ports.ts";

export type RelayDeps = Parameters<typeof placeOfSandbox>[0] & {
  readonly transport: Transport;
  readonly members: Members;
  readonly volumeService: Pick<NodeVolumes, "nodeOf">;
};

export function createRelay(deps: RelayDeps): SandboxRelay {
  const { nodes, members, transport } = deps;
  return {
    async nodeOf(sandboxId) {
      try {
        const { nodeId } = await placeOfSandbox(deps, sandboxId);
        return nodeId === nodes.self ? undefined : nodeId;
      } catch (error) {
        if (isAppError(error, "sandbox_not_found")) return undefined;
        throw error;
      }
    },
    signerOf: async (signed) => deps.sandboxRpc?.signerOf(signed),
    nodeOfVolume: (name) => deps.volumeService.nodeOf(name),
    async connect(nodeId) {
      const peer = members.peerOf(nodeId);
      if (peer === undefined || transport.pipes === undefined) {
        throw new AppError("peer_unreachable", `node ${nodeId} is not a member of this cluster`);
      }
      return transport.pipes.connect(peer);
    },
  };
}
