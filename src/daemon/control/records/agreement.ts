/**
 * Decides whether this node may know less than the other nodes. Records that it has not received,
 * could not read or had to quarantine may be references, so until then it removes nothing.
 */
import type { Cluster } from "../../../gossip/index.ts";

export interface AgreementDeps {
  readonly cluster: Pick<Cluster, "members" | "replication" | "liveness" | "transport">;
  /** Reason why the data folders are no longer those of this node's start, or undefined. */
  readonly mounts?: { changed(): string | undefined };
}

/** Reports whether this node is alone, or has the same replicated state as another member. */
export const isInSync = ({ cluster: { members, replication } }: AgreementDeps): boolean =>
  members.others().length === 0 || replication.peers().some((peer) => peer.inSync === true);

/** Reason why this node may lack records that other nodes have; blank if it is up to date. */
export function whyOutOfTouch(deps: AgreementDeps): string {
  const moved = deps.mounts?.changed();
  if (moved !== undefined) return moved;
  const { members, replication, liveness, transport } = deps.cluster;
  const refused = replication.refused();
  const [first] = refused;
  if (first !== undefined) {
    const what = refused.length === 1 ? "an entry" : `${refused.length} entries`;
    return (
      `${what} of other members cannot be read by this node, for example ${first.kind}/${first.id} of ` +
      `${first.from}: a newer release wrote it`
    );
  }
  if (!isInSync(deps)) return "this node is not in sync with another node yet";
  if (replication.isCatchingUp()) return "this node is still fetching changes that it has missed";
  const connected = new Set(transport.connections());
  const reached = replication.peers().filter(({ nodeId }) => {
    const peer = members.findPeer(nodeId);
    return peer !== undefined && connected.has(peer) && liveness.isUp(nodeId);
  });
  const apart = reached.find((peer) => peer.isApart);
  if (apart !== undefined) return `this node and ${apart.nodeId} do not hold the same records`;
  const unknown = reached.find(({ inSync }) => inSync === null);
  return unknown === undefined
    ? ""
    : `this node has not compared records with ${unknown.nodeId} yet`;
}

/** Warning that clocks differ too much to judge ages; blank if there is none. */
export function clockWarning({ cluster }: { cluster: Pick<Cluster, "warnings"> }): string {
  const skewed = cluster.warnings.list().find(({ code }) => code === "clock_skew");
  return skewed === undefined ? "" : `the clocks of this node and ${skewed.node_id} differ`;
}
