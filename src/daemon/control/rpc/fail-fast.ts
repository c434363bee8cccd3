/**
 * Refuses requests and connections to members that are known to be out of reach, which would only
 * run into their time limits. The failure detector keeps the plain transport, and probes a member
 * as soon as that member connects again.
 */
import { AppError, isAppError } from "../../../domain/index.ts";
import type { Liveness, Members, Transport } from "../../../gossip/index.ts";

export interface ReachDeps {
  readonly members: Pick<Members, "findNode" | "findPeer" | "others">;
  readonly liveness: Pick<Liveness, "isUp" | "isLinkBroken">;
}

class OutOfReach extends Error {}

/** Reports whether a failed request has certainly not arrived at its member. */
export const wasNeverSent = (error: unknown): boolean =>
  isAppError(error) && error.cause instanceof OutOfReach;

/** Returns a view of the transport. A copy would freeze getters such as `peerId`. */
export const overrideTransport = (transport: Transport, parts: Partial<Transport>): Transport =>
  Object.assign(Object.create(transport) as Transport, parts);

export function withFailFast(transport: Transport, { members, liveness }: ReachDeps): Transport {
  const assertInReach = (peer: string): void => {
    // `findNode` leaves out suspended members.
    const nodeId =
      members.findNode(peer) ?? members.others().find((other) => members.findPeer(other) === peer);
    if (nodeId === undefined) return;
    const isUp = liveness.isUp(nodeId);
    if (isUp && !liveness.isLinkBroken(nodeId)) return;
    throw new AppError("peer_unreachable", `node ${nodeId} does not respond`, {
      cause: new OutOfReach(isUp ? "the link to that node is broken" : "it seems to be down"),
      meta: { nodes: [nodeId] },
    });
  };
  const { pipes } = transport;
  return overrideTransport(transport, {
    async request(to, protocol, body, options) {
      assertInReach(to);
      return transport.request(to, protocol, body, options);
    },
    ...(pipes && {
      pipes: {
        async connect(to) {
          assertInReach(to);
          return pipes.connect(to);
        },
        accept: (onPipe) => pipes.accept(onPipe),
      },
    }),
  });
}
