/** The cluster's membership. */
import type { CallContext } from "../access/call-context.ts";
import type {
  ClusterView,
  CreatedToken,
  CreateTokenRequest,
  ConnectRequest,
  Connected,
  JoinRequest,
  LossReport,
  RefusedMessage,
} from "../cluster/cluster.ts";
import type { NodeContents } from "../sandbox/node-contents.ts";
import type { Loss } from "../loss/loss.ts";

export interface ClusterService {
  /** Members, quorum, leaders and the state of gossip, as this node sees them. */
  view(): ClusterView;
  /** Lists what the cluster loses with the node, apart from the node's `contents`. */
  onlyCopies(nodeId: string): Promise<readonly Loss[]>;
  /**
   * The sandboxes and volumes of a node, which the cluster loses with it too.
   * @param nodeId or `self`
   * @throws AppError node_not_found
   */
  contents(nodeId: string): Promise<NodeContents>;
  /** What was lost with members, oldest first. */
  losses(): readonly LossReport[];
  /** Ends these reports on all nodes, and returns them. @throws AppError no_quorum */
  acknowledgeLosses(context: CallContext): Promise<readonly LossReport[]>;
  /** The last malformed messages that this node refused, newest first. */
  refusedMessages(): readonly RefusedMessage[];
  /** Turns a standalone node into a cluster of one first. @throws AppError no_quorum */
  createJoinToken(request: CreateTokenRequest, context: CallContext): Promise<CreatedToken>;
  /** @throws AppError join_token_not_found, no_quorum, not_clustered */
  revokeJoinToken(tokenId: string, context: CallContext): Promise<void>;
  /**
   * Joins this node to the cluster that issued the token.
   * @throws AppError already_clustered, node_has_templates, data_would_be_lost, join_token_invalid,
   *   join_token_expired, join_token_used, cluster_mismatch, node_name_taken, clock_skew,
   *   peer_unreachable, no_quorum
   */
  join(request: JoinRequest, context: CallContext): Promise<ClusterView>;
  /**
   * Connects to a member at an address that this node does not know yet. If all members have moved,
   * one such connection from each is enough for them to find each other.
   * @throws AppError not_clustered, invalid_request, peer_unreachable, cluster_mismatch,
   *   not_a_member, node_removed
   */
  connectMember(request: ConnectRequest, context: CallContext): Promise<Connected>;
  /**
   * Hands over this node's duties and leaves. Afterwards it is a standalone node that keeps only
   * its snapshots of sandboxes. The last member keeps the records and everything it holds.
   * @param options.force also without a quorum, if the others are gone for good; keeps all data
   * @param options.accept_data_loss the others may lose data that only this node has
   * @throws AppError not_clustered, no_quorum, data_would_be_lost
   */
  leave(
    options: { force?: boolean; accept_data_loss?: boolean },
    context: CallContext,
  ): Promise<void>;
  /**
   * Drains this node, moves away all that only it has, and leaves. Retries until the timeout, also
   * if the caller has gone. Succeeds on a node that is in no cluster and has nothing to move.
   * @throws AppError leave_incomplete; not_clustered, data_would_be_lost without another member;
   *   wrong_status if somebody ends the drain; daemon_draining
   */
  moveAndLeave(options: { timeout_s: number }, context: CallContext): Promise<void>;
  /**
   * Removes a member, whether it is running or not, or keeps out one that was removed as absent.
   * @param options.accept_data_loss also if only that node has some data
   * @throws AppError node_not_found, no_quorum, data_would_be_lost
   */
  removeNode(
    nodeId: string,
    options: { accept_data_loss?: boolean },
    context: CallContext,
  ): Promise<void>;
  /**
   * Resolves when the node knows of it, unless it does not respond.
   * @throws AppError node_not_found, no_quorum
   */
  drainNode(nodeId: string, drained: boolean, context: CallContext): Promise<void>;
  /**
   * Drains the node, which then moves its sandboxes and volumes to other nodes. Resolves when it
   * has begun; `contents` has the progress.
   * @throws AppError as `drainNode`; peer_unreachable, driver_unsupported
   */
  evacuateNode(nodeId: string, context: CallContext): Promise<void>;
}
