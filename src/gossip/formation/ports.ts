/** What the forming of clusters needs from the network and from the daemon, and what it offers. */
import type { Catalog, Clock, Log, Random } from "../../domain/index.ts";
import type { Warnings } from "../members/warnings.ts";
import type { Liveness, Members, PeerId, RequestOptions, Transport } from "../ports/ports.ts";

export interface ResolvedPeers {
  /** One multiaddr for each IP address and port, such as `/ip4/10.0.0.1/tcp/7331`. */
  readonly addresses: readonly string[];
  /** The entries of `peers` that have no address at the moment, each with the reason. */
  readonly unresolved: readonly { readonly peer: string; readonly reason: string }[];
}

/** Encrypted requests between nodes that have the cluster's secret, whether members or not. */
export interface Discovery {
  /** Looks up the configured peers anew. */
  resolve(): Promise<ResolvedPeers>;
  /**
   * The address may be this node's own, or an address that a member has published.
   * @throws AppError peer_unreachable; cluster_mismatch if the other side has another secret or
   * none; and what the other side's handler threw, with its code
   */
  request(address: string, body: Uint8Array, options: RequestOptions): Promise<Uint8Array>;
  /** Sets the one handler. It gets only requests of nodes that have proved to know the secret. */
  handle(handler: (body: Uint8Array) => Promise<Uint8Array>): void;
}

/** The changes of membership that the daemon carries out. */
export interface MembershipActions {
  /** Reports whether this node has templates or jobs of its own, which a join would drop. */
  hasRecords(): boolean;
  /** Makes this node the only member of a new cluster, durably. */
  found(): Promise<void>;
  /** On a member: creates a join token for one use. */
  issueToken(): Promise<string>;
  /**
   * Joins durably. The daemon then restarts as a member.
   * @throws AppError node_name_taken, node_has_templates, and the other errors of a join
   */
  join(token: string): Promise<void>;
  /**
   * On a member: removes the former member of that name, so that a new node can have the name.
   * @throws AppError node_name_taken while the former member is not known to be down
   */
  replaceMember(nodeId: string): Promise<void>;
}

export interface Formation {
  /** Says what this node waits for. Undefined once it has a cluster, or if it has left one. */
  waitingFor(): string | undefined;
  start(): Promise<void>;
  stop(): Promise<void>;
}

export interface FormationDeps {
  readonly nodeId: string;
  /** Distinguishes this node from an earlier or later host with its name and another disk. */
  readonly catalogId: string;
  /** The fewest nodes that found a cluster. With 0, this node only joins. */
  readonly bootstrapExpect: number;
  /** True if the node has left a cluster since its process started. The node then stays alone. */
  readonly hasLeft: boolean;
  readonly discovery: Discovery;
  readonly actions: MembershipActions;
  /** Called after each round of a waiting node, with what the node waits for. */
  readonly onObstacle?: (obstacle: string) => void;
  /** Called when this member lacks a quorum, and has connected to a later member that has a quorum. */
  readonly onLaterMember?: (peer: PeerId) => void;
  readonly cluster: {
    readonly members: Members;
    readonly liveness: Pick<Liveness, "isUp">;
    readonly transport: Pick<Transport, "connections" | "onConnection" | "dial">;
    readonly warnings: Pick<Warnings, "raise" | "clear">;
  };
  readonly catalog: Pick<Catalog, "table">;
  readonly clock: Clock;
  readonly random: Random;
  readonly log: Log;
}
