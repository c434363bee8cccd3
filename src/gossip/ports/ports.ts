/**
 * Interfaces between the parts of this folder, and to the outside. Only `libp2p/` knows libp2p;
 * everything else runs against these interfaces, in the simulator as in the daemon.
 */
import type { Socket } from "node:net";
import type { Duplex } from "node:stream";
import type {
  ArtifactRecord,
  Catalog,
  ChunkFetcher,
  ChunkManifest,
  PreparedImage,
  ClusterConfig,
  Clock,
  Divergence,
  Entry,
  FactKind,
  LivenessState,
  Log,
  Random,
  RecordKind,
  RecordValues,
  StartListExchange,
  SwarmView,
  VoterConfig,
} from "../../domain/index.ts";

/** libp2p peer id in its text form. */
export type PeerId = string;

/* ---- transport ------------------------------------------------------------------------------- */

/** Decision about a received message: forward it, drop it, or drop it and blame the sender. */
export type Verdict = "accept" | "ignore" | "reject";

export type Topic = "changes" | "liveness";

/**
 * One protocol id each. A request is one message in each direction, on a stream that stays open.
 */
export type Protocol =
  /** Join and hello. Peers that are not members get responses, too. */
  | "join"
  /** Failure detector. */
  | "probe"
  /** Registers: prepare, accept, dump. */
  | "register"
  /** Change feed and divergence. */
  | "feed"
  /** Published messages that a third member takes across a broken link. */
  | "relay"
  /** Swarm: have-maps, manifests and chunks. */
  | "swarm"
  /** Invitations to data channels, on which chunks travel. */
  | "lane"
  /** Requests of the daemon: logs, credentials, details that only one node has. */
  | "ask"
  /** Runtime refs, which live on the sandbox's node. */
  | "refs"
  /** Sandboxes, which only their node knows. */
  | "sandboxes"
  /** Quick requests of a scheduler, such as for a node's load. */
  | "scheduler"
  /** Starts of sandboxes that another node has scheduled. */
  | "start"
  /** Deletions of the anonymous volumes of another node's sandboxes. */
  | "volume-cleanup"
  /** Requests to turn folders on a container's own disk into volumes. */
  | "folder-volumes"
  /** Quick requests about private networks. */
  | "network"
  /** The keys that encrypt secrets. */
  | "secret-keys"
  | "secret-users"
  /** Pauses and forks of the members of a private network. */
  | "environment"
  /** The requests that have come through a load balancer with an Idempotency-Key. */
  | "idempotency"
  /** Claims of the names of access tokens and projects. */
  | "names"
  /** Reservations under the limits of a kind of record. */
  | "limits"
  /** Which members may have the id or name of a sandbox or volume. */
  | "name-directory"
  /** Facts that wait for their batch, which voters keep for the case that their node dies. */
  | "deposits"
  /** What a project has, and is about to get, on a node. */
  | "quotas"
  /** How far a node is with the suspension or the resume of a project. */
  | "project-suspension"
  /** What projects have consumed on a node. */
  | "usage"
  /** What a node, its projects and its sandboxes have used in the last day. */
  | "history"
  /** The sandboxes and volumes of a node that is drained or removed. */
  | "contents"
  /** What a leaving node gives to the others, besides its sandboxes and volumes. */
  | "handover"
  /** Moves of sandboxes and volumes, with the chunks of their checkpoints. */
  | "move"
  /** Copies of checkpoints for the loss of a node, and takeovers. */
  | "copies"
  | "layers"
  /** The saved states from which conversions of images continue. */
  | "layer-states"
  /** Asks the node that has booted a template to publish its memory. */
  | "base"
  | "base-snapshots"
  /** Scans and baselines of compat, which each node writes itself. */
  | "compat"
  /** Disk usage of a node. */
  | "storage"
  | "uploads"
  /** Exports that another node forwards, piece by piece. */
  | "bundle"
  /** Volumes that another node writes into a backup. */
  | "volume-export"
  /** Sandboxes that another node writes into a backup. */
  | "sandbox-export"
  /** Events that wait for webhooks on a node, and those that it has dropped. */
  | "webhooks"
  /** Requests for a third member, to which the sender has no link. */
  | "forward"
  /** Audit trails, which stay on their nodes. */
  | "audit";

/** Traffic of one topic or protocol in one direction, since the transport started. */
export interface Traffic {
  readonly channel: Topic | Protocol;
  readonly direction: "sent" | "received";
  readonly messages: number;
  /** Size of the bodies, without frames, encryption, and copies to several neighbours. */
  readonly bytes: number;
}

/** An invalid message from a peer that was refused. Equal messages from a peer share one entry. */
export interface QuarantinedMessage {
  /** Wall-clock milliseconds of the latest message. */
  readonly at: number;
  readonly peer: PeerId;
  /** `messages`: a message of a topic, of which only the length was read. */
  readonly channel: Topic | Protocol | "messages";
  readonly reason: string;
  readonly count: number;
  readonly sizeBytes: number;
  /** The beginning of the message; empty for channels that carry secrets. */
  readonly content: Uint8Array;
}

export interface RequestOptions {
  readonly timeoutMs: number;
  readonly signal?: AbortSignal;
}

export interface PeerRequestOptions extends RequestOptions {
  /** Restricts the request to one of `connectionsTo`. */
  readonly connection?: string;
}

/** Another protocol on the transport's port, which listens there while no transport does. */
export interface SharedPort {
  /** The transport is about to listen. */
  release(): void;
  /** The transport has stopped, or has failed to start. */
  reclaim(): void;
  /** Gets each incoming connection first, and passes on those of the transport. */
  accept(socket: Socket, passOn: (socket: Socket) => void): void;
}

/** What the failure detector knows, by peer id. */
export interface PeerLiveness {
  isUp(peer: PeerId): boolean;
  isLinkBroken(peer: PeerId): boolean;
}

/** Connections that carry any bytes in both directions, with backpressure. */
export interface Pipes {
  /** @throws AppError peer_unreachable, also when that member does not know pipes */
  connect(to: PeerId): Promise<Duplex>;
  /** Sets the one handler for connections that members open. */
  accept(onPipe: (pipe: Duplex, from: PeerId) => void): void;
}

/**
 * Messages are bytes; sender and handler agree on their schemas. Never delivers a message from a
 * peer that is not a member, except on "join".
 */
export interface Transport {
  readonly peerId: PeerId;
  /** Absent in the simulation. */
  readonly pipes?: Pipes;
  /** Multiaddrs at which others reach this node, without the peer id. */
  addresses(): readonly string[];
  /** Sends to all members, best effort. Resolves when the network has taken the message. */
  publish(topic: Topic, body: Uint8Array): Promise<void>;
  /** Lets the transport spend little on dead members, and avoid broken links. Absent in the simulation. */
  followLiveness?(liveness: PeerLiveness): void;
  /**
   * One handler per topic. `from` published the message; another neighbour may have forwarded it.
   */
  subscribe(topic: Topic, handler: (from: PeerId, body: Uint8Array) => Verdict): void;
  /**
   * @throws AppError peer_unreachable (no connection, no response in time, connection cut),
   * not_a_member, node_removed, wire_invalid (too large, no frame); and what the peer's handler
   * threw, with its code.
   */
  request(
    to: PeerId,
    protocol: Protocol,
    body: Uint8Array,
    options: PeerRequestOptions,
  ): Promise<Uint8Array>;
  /** One handler per protocol. What it throws is thrown at the requesting side. */
  handle(
    protocol: Protocol,
    handler: (from: PeerId, body: Uint8Array) => Promise<Uint8Array>,
  ): void;
  /** Sets which peers are members, and their addresses; disconnects all other peers. */
  setMembers(
    members: ReadonlyMap<PeerId, readonly string[]>,
    removed: ReadonlyMap<PeerId, string>,
  ): void;
  /** Connects to an address, for joining. @throws AppError peer_unreachable */
  dial(addresses: readonly string[], options: RequestOptions): Promise<PeerId>;
  /** Also works for a connected peer that is not a member. @throws AppError peer_unreachable */
  hasProtocol(peer: PeerId, protocol: Protocol): Promise<boolean>;
  /**
   * Closes the connections to a member that is believed dead, so that the next request dials again
   * instead of waiting for TCP to give up. Requests that wait for a connection fail too. Does
   * nothing if something has just arrived from the member.
   */
  hangUp(peer: PeerId): void;
  connections(): readonly PeerId[];
  /** Ids of the open connections to a peer, oldest first. Each may lead to another process. */
  connectionsTo(peer: PeerId): readonly string[];
  onConnection(listener: (peer: PeerId, connected: boolean) => void): () => void;
  /**
   * Counts a response that does not fit its schema, and keeps it for the operator. The transport
   * itself does so for requests and messages that their handler refuses.
   */
  refuse(from: PeerId, protocol: Protocol, response: Uint8Array, why: unknown): void;
  /** The latest invalid messages, newest first. */
  quarantinedMessages(): readonly QuarantinedMessage[];
  /** Since start, by outcome: `changes:accepted`, `wire_invalid:feed`, `request:feed`, … */
  counters(): Readonly<Record<string, number>>;
  /** Requests and responses count alike, as one message each. */
  traffic(): readonly Traffic[];
  close(): Promise<void>;
}

/* ---- members --------------------------------------------------------------------------------- */

/** The member list of the record `cluster/config`, by node id and by peer id. */
export interface Members {
  readonly self: string;
  config(): ClusterConfig | undefined;
  /** Node ids of all members, sorted; only this node when it is not in a cluster. */
  nodes(): readonly string[];
  others(): readonly string[];
  has(nodeId: string): boolean;
  findPeer(nodeId: string): PeerId | undefined;
  findNode(peer: PeerId): string | undefined;
  isDrained(nodeId: string): boolean;
  voters(): VoterConfig | undefined;
  onChange(listener: () => void): () => void;
}

/** The state of a catalog at one moment. */
export interface StateMark {
  /** State hash. */
  readonly h: string;
  /** Identifies the feed; it changes when the node starts another catalog. */
  readonly feed: string;
  /** Sequence of its newest change. */
  readonly seq: number;
  /** Wall clock of the catalog's node at that moment. */
  readonly now?: number | undefined;
}

/** Data that probes and their responses carry along. */
export interface ProbeLoad {
  /** The current state of this node's catalog; undefined when there is nothing to send. */
  report(): StateMark | undefined;
  hear(peer: PeerId, mark: StateMark): void;
}

/** This node's view of the others, from its failure detector. */
export interface Liveness {
  getState(nodeId: string): LivenessState;
  /** Wall-clock milliseconds. */
  since(nodeId: string): number;
  /** Alive, or only suspected. Always true for this node itself. */
  isUp(nodeId: string): boolean;
  /** The member is up and other members reach it, but this node has not for several seconds. */
  isLinkBroken(nodeId: string): boolean;
  onChange(listener: (nodeId: string, state: LivenessState) => void): () => void;
  /** Adds data to probes. Nodes exchange them every few seconds anyway, so it costs no messages. */
  carry(load: ProbeLoad): void;
}

/* ---- records --------------------------------------------------------------------------------- */

export type Change<K extends RecordKind> = (
  current: RecordValues[K] | undefined,
) => RecordValues[K] | null | undefined;

export interface RegisterCounts {
  /** Updates and reads by this node: `written`, `unchanged`, `no_quorum`, `refused`. */
  readonly updates: Readonly<Record<string, number>>;
  /**
   * Counts actions of this node as a voter: `prepare:ok`, `accept:refused`, `accept:not_served`, …
   */
  readonly served: Readonly<Record<string, number>>;
}

export interface Registers {
  /**
   * One CASPaxos round trip pair: reads the latest accepted value from a majority of voters,
   * applies `change` (the new value, `null` for a tombstone, `undefined` to leave it), has a
   * majority accept the result, merges it into the catalog, and returns the entry as it is then.
   * `change` may be called several times. When it throws, the error is thrown here and nothing is
   * written.
   * @param options.isNew the caller has just made the id at random: it is written without reading
   * first
   * @param options.everywhere a value that stays is accepted again. Otherwise an earlier change
   * that only a minority has accepted can still replace it.
   * @throws AppError no_quorum when no majority responded in time: the change may have happened
   */
  update<K extends RecordKind>(
    kind: K,
    id: string,
    change: Change<K>,
    options?: { timeoutMs?: number; signal?: AbortSignal; isNew?: boolean; everywhere?: boolean },
  ): Promise<Entry<K> | undefined>;
  /** The latest chosen value, confirmed by a majority. @throws AppError no_quorum */
  read<K extends RecordKind>(
    kind: K,
    id: string,
    options?: { timeoutMs?: number; signal?: AbortSignal },
  ): Promise<Entry<K> | undefined>;
  /** The newest configuration that this voter knows, and whether it is active in it. */
  status(): { readonly number: number; readonly active: boolean };
  /** Since start. */
  counts(): RegisterCounts;
}

/* ---- sessions and leaders -------------------------------------------------------------------- */

export interface Leadership {
  readonly templateId: string;
  readonly epoch: number;
  /** Judged by this node's own monotonic clock, with a safety margin. */
  isValid(): boolean;
  /** Aborts when the leadership has ended. */
  readonly signal: AbortSignal;
}

export interface Elections {
  /**
   * Returns the leadership that this node has, or claims the template if this node is the first
   * live candidate and there is no valid leader. Undefined: another node leads or should lead.
   * @throws AppError no_quorum
   */
  acquire(templateId: string): Promise<Leadership | undefined>;
  /** The leadership when this node leads the template now. */
  findLeadership(templateId: string): Leadership | undefined;
  release(templateId: string): Promise<void>;
  /** Hands over all leaderships: for draining, and when the daemon stops. */
  releaseAll(): Promise<void>;
  /**
   * Calls the listener with each template that has become free, or that has lost a leader whom this
   * node could succeed.
   */
  onOpportunity(listener: (templateId: string) => void): () => void;
}

/* ---- replication ----------------------------------------------------------------------------- */

export interface PeerSync {
  readonly nodeId: string;
  /** Null before the first comparison. */
  readonly inSync: boolean | null;
  /** Wall-clock milliseconds of the last comparison; 0 before it. */
  readonly comparedAt: number;
  /** Since when the hashes have differed, wall clock; 0 while they agree. */
  readonly divergedSince: number;
  /**
   * The hashes differ by more than changes in transit explain: for long, or ever since this node
   * started.
   */
  readonly isApart: boolean;
  /** Milliseconds from a change on that node to its arrival in this catalog, moving median. */
  readonly lagMs: number | undefined;
}

/** An entry that a member holds and this node could not read. */
export interface RefusedEntry {
  readonly owner: string;
  readonly kind: string;
  readonly id: string;
  readonly version: number;
  readonly from: string;
}

export interface ReplicationCounts {
  /** Entries received from others: `merged`, or the reason why they were refused. */
  readonly entries: Readonly<Record<string, number>>;
  /**
   * Comparisons that this node began: `in_sync`, `differs`, `failed`; `moving` when one of the two
   * catalogs changed meanwhile, so that the result says nothing.
   */
  readonly comparisons: Readonly<Record<string, number>>;
  /** Number of tombstones dropped. */
  readonly purged: number;
}

export interface Replication {
  peers(): readonly PeerSync[];
  /** Since start. */
  counts(): ReplicationCounts;
  divergence(): readonly Divergence[];
  /** Entries that members hold now and this node lacks, because it cannot read them. */
  refused(): readonly RefusedEntry[];
  /** Reports whether this node has fetched only a part of the changes that it had missed. */
  isCatchingUp(): boolean;
  /**
   * Resolves when everything that the peer had at the time of the call is here. For joining and for
   * tests.
   */
  syncWith(nodeId: string, options: RequestOptions): Promise<void>;
  /**
   * Merges facts that a member has sent only to this node, like fetched facts: they are checked,
   * and the other members fetch them from here.
   */
  adopt(
    nodeId: string,
    kind: FactKind,
    facts: readonly { id: string; version: number; value?: unknown }[],
  ): Promise<void>;
}

/* ---- swarm ----------------------------------------------------------------------------------- */

export interface Swarm {
  /**
   * Fetches the artifact's bytes from the nodes that hold chunks of it, and publishes them in the
   * store. Returns at once when the store has them. Resumes a fetch that was interrupted.
   * @throws AppError fetch_failed when no holder is left, disk_space_low, and the signal's reason
   */
  fetch(
    artifact: ArtifactRecord,
    options: { signal: AbortSignal; onProgress?: (done: number, total: number) => void },
  ): Promise<void>;
  /** @throws AppError artifact_not_ready, fetch_failed; the signal's reason */
  fetchManifest(artifact: ArtifactRecord, signal: AbortSignal): Promise<ChunkManifest>;
  /**
   * Serves chunks of the chunk store that are no artifact, until they have not been requested for a
   * while. @returns the manifest's digest
   */
  offerChunks(manifest: ChunkManifest): string;
  /**
   * Fetches the chunks of another node's offer that the chunk store lacks.
   * @param options.onComplete must make the chunks a root of the store, or they are collected
   * @throws as `fetch`
   */
  fetchOffered(
    offer: { nodeId: string; digest: string; sizeBytes: number },
    options: {
      signal: AbortSignal;
      onProgress: () => void;
      onComplete: (manifest: ChunkManifest) => Promise<void>;
    },
  ): Promise<void>;
  /** Lets the caller fetch single chunks into the chunk cache, until it closes the result. */
  openFetcher(image: PreparedImage): ChunkFetcher;
  readonly startLists: StartListExchange;
  /**
   * Calls the listener with a digest whose bytes on this disk are damaged, after a peer got a wrong
   * chunk from here.
   */
  onDamaged(listener: (digest: string) => void): () => void;
  /** Tells the listeners of `onDamaged` that a held artifact lacks a chunk. */
  reportDamage(digest: string): void;
  /** Resolves when `upload_limit` allows that many bytes of another transfer to the receiver. */
  paceUpload(receiver: string, bytes: number): Promise<void>;
  views(artifactId?: string): readonly SwarmView[];
  /** Since start: `sent_bytes`, `received_bytes`, `chunk_mismatch`, `wire_invalid`. */
  counters(): Readonly<Record<string, number>>;
}

/* ---- common parts ---------------------------------------------------------------------------- */

export interface Deps {
  readonly transport: Transport;
  readonly members: Members;
  readonly catalog: Catalog;
  readonly clock: Clock;
  readonly random: Random;
  readonly log: Log;
}
