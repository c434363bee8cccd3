/**
 * Joins and leaves clusters, and handles requests about the cluster itself. Joining or leaving
 * restarts everything inside the process, so that data of the previous cluster never mixes with
 * that of the next.
 */
import { createHash } from "node:crypto";
import {
  AppError,
  assertCanEvacuate,
  assertNoOnlyCopies,
  assertNotSelf,
  assertRemovable,
  hasContents,
  isAppError,
  timestampNow,
  type ClusterService,
  type ClusterView,
  type Connected,
  type JoinRequest,
  type NodeContents,
} from "../../../domain/index.ts";
import {
  addressToDial,
  decodeJoinToken,
  salvageOthers,
  type JoinToken,
  type MembershipActions,
  type Salvage,
  type Cluster,
  type Transport,
} from "../../../gossip/index.ts";
import type { NodeDeps } from "../deps/node-deps.ts";
import type { ClusterFileStore } from "./cluster-file.ts";
import { refusedMessages } from "./cluster-view.ts";
import type { FormationState } from "./formation-state.ts";
import { assertJoinLosesNothing } from "./join-check.ts";
import { inheritance, leftBehind } from "./left-behind.ts";
import type { MemberRemovals } from "./member-removals.ts";
import type { NodeLosses } from "./node-losses.ts";
import { hasOwnRecords, listOwnRecords } from "./own-records.ts";

export interface ClusterServiceDeps extends NodeDeps<
  "nodeId" | "clock" | "random" | "log" | "catalog" | "records" | "nodes"
> {
  readonly clusterFile: ClusterFileStore;
  readonly nodeLosses: Pick<NodeLosses, "listOnlyCopies">;
  /** @throws AppError node_not_found */
  readonly contents: (nodeId: string) => Promise<NodeContents>;
  readonly removals: Pick<MemberRemovals, "remove" | "replace">;
  /** Serializes joining, returning and leaving. */
  readonly withMembershipLock: <T>(work: () => Promise<T>) => Promise<T>;
  /** Tells a drained node to move everything away. */
  readonly evacuate: (nodeId: string) => Promise<void>;
  readonly cluster: Cluster;
  readonly formation: Pick<FormationState, "waitingFor" | "hasLeft" | "noteLeft">;
  /** Id of this node's catalog, see cluster-file.ts. */
  readonly catalogId: string;
  /** See `Membership`. */
  readonly renewIdentity: (clusterId: string) => Promise<void>;
  /** Starts libp2p with that key. @throws AppError config_invalid, identity_copied */
  readonly connect: (
    presharedKey: string,
    options?: { isAnonymous: boolean },
  ) => Promise<Transport>;
  /** Restarts everything in the process, soon after the response was sent. */
  readonly restart: (reason: string) => void;
  readonly view: () => ClusterView;
}

const CONNECT_TIMEOUT_MS = 10_000;
/** A node that has proved the secret uses its token at once. */
const INTERNAL_TOKEN = { ttlSeconds: 120, uses: 1, isInternal: true } as const;
const DRAIN_KNOWN = { waitMs: 3_000, pollMs: 50 } as const;

const sha256Hex = (text: string): string => createHash("sha256").update(text).digest("hex");
const hex = (bytes: Uint8Array): string => Buffer.from(bytes).toString("hex");
const readPresharedKey = ({ psk }: JoinToken): string => hex(Buffer.from(psk, "base64url"));

/** Adds recovery advice for users who wait for voters that never come back. */
const withWayOut = (error: AppError): AppError =>
  new AppError(
    "no_quorum",
    `${error.message}; if the other voters are gone for good, \`templatecenter cluster leave --force\` ` +
      "lets this node continue alone with its templates, replicas and artifacts",
    { cause: error, meta: error.meta },
  );

export function createClusterService(
  deps: ClusterServiceDeps,
): Omit<ClusterService, "moveAndLeave"> & { readonly membershipActions: MembershipActions } {
  const { records, cluster, formation, clusterFile, nodeId, log } = deps;
  const withLock = deps.withMembershipLock;

  const assertAlone = async (): Promise<void> => {
    if (cluster.members.config() !== undefined || (await clusterFile.read()) !== undefined) {
      throw new AppError("already_clustered", `${nodeId} is in a cluster already: leave it first`);
    }
  };

  const found = async (): Promise<void> => {
    await assertAlone();
    const file = {
      format: 1,
      state: "member",
      cluster_id: deps.random.uuid(),
      preshared_key: hex(deps.random.bytes(32)),
      catalog_id: deps.catalogId,
    } as const;
    const transport = await deps.connect(file.preshared_key);
    cluster.attach(transport);
    try {
      await clusterFile.write({ ...file, founding: true });
      await cluster.admission.bootstrap({
        clusterId: file.cluster_id,
        inherited: await inheritance(deps.catalog, timestampNow(deps.clock)),
        nodeId,
        peerId: transport.peerId,
        addresses: transport.addresses(),
      });
    } catch (error) {
      await cluster.transport.detach();
      await clusterFile.remove();
      throw error;
    }
    // The next start completes the file, if this fails.
    await clusterFile.write(file).catch(() => undefined);
    log.info("this node is now a cluster of its own", { cluster_id: file.cluster_id });
  };

  /**
   * Connects anonymously. A member from the same machine image may have this node's identity, and a
   * refused join must leave this node the key that has signed its artifacts.
   */
  const compareRecords = async (token: JoinToken, fingerprints: readonly string[]) => {
    cluster.attach(await deps.connect(readPresharedKey(token), { isAnonymous: true }));
    try {
      return await cluster.admission.compareRecords(token, fingerprints);
    } finally {
      await cluster.transport.detach();
    }
  };

  const assertMayJoin = async (
    token: JoinToken,
    request: JoinRequest,
    mayDropTokens: boolean,
  ): Promise<void> => {
    await assertAlone();
    const known = await leftBehind(deps.catalog, token, nodeId);
    if (request.discard === true) {
      if (request.accept_data_loss === true) return;
      // Snapshots of sandboxes move to the new cluster. Only the records of templates are dropped.
      const copies = await deps.nodeLosses.listOnlyCopies(nodeId);
      const dropped = copies.filter(({ kind, id }) => kind === "template" && !known.has(id));
      return assertNoOnlyCopies(nodeId, dropped);
    }
    await assertJoinLosesNothing({
      ...deps,
      listDropped: () =>
        listOwnRecords(records).filter(
          ({ kind, name, templateId }) =>
            !known.has(templateId ?? name) && !(kind === "token" && mayDropTokens),
        ),
      compare: (fingerprints) => compareRecords(token, fingerprints),
    });
  };

  const join = async (
    request: JoinRequest,
    { mayDropTokens }: { mayDropTokens: boolean },
  ): Promise<void> => {
    const { token } = request;
    const wanted = decodeJoinToken(token, sha256Hex);
    const presharedKey = readPresharedKey(wanted);
    await assertMayJoin(wanted, request, mayDropTokens);
    await deps.renewIdentity(wanted.cluster_id);
    const transport = await deps.connect(presharedKey);
    cluster.attach(transport);
    try {
      const admission = await cluster.admission.join(token, {
        nodeId,
        peerId: transport.peerId,
        addresses: transport.addresses(),
      });
      await clusterFile.write({
        format: 1,
        state: "entering",
        cluster_id: wanted.cluster_id,
        preshared_key: presharedKey,
        catalog_id: "",
        admission,
      });
    } finally {
      await cluster.transport.detach();
    }
    log.info("admitted to the cluster", { cluster_id: wanted.cluster_id });
    deps.restart("this node has joined a cluster");
  };

  /** Reports whether a member says that this node was removed. */
  const wasRemoved = async (): Promise<boolean> => {
    // To a removed node, all members soon look dead.
    const { available } = deps.view().quorum;
    const asked = cluster.members
      .others()
      .filter((other) => !available || cluster.liveness.isUp(other));
    const checks = asked.map(async (other) => {
      const peer = cluster.members.findPeer(other);
      if (peer === undefined) return false;
      try {
        await cluster.admission.hello(peer);
        return false;
      } catch (error) {
        return isAppError(error, "node_removed");
      }
    });
    return (await Promise.all(checks)).includes(true);
  };

  const stopWaiting = (isForced: boolean): void => {
    const isWaiting = formation.waitingFor() !== undefined;
    if (!isWaiting || !isForced) {
      const hint = isWaiting ? "; `templatecenter cluster leave --force` ends its waiting" : "";
      throw new AppError("not_clustered", `${nodeId} is in no cluster${hint}`);
    }
    formation.noteLeft();
    deps.restart("this node no longer waits for a cluster");
  };

  const leave: ClusterService["leave"] = async ({ force, accept_data_loss }) => {
    const file = await clusterFile.read();
    if (file === undefined) return stopWaiting(force === true);
    const hasOthers = cluster.members.others().length > 0;
    const isChecked = hasOthers && accept_data_loss !== true;
    const copies = isChecked ? await deps.nodeLosses.listOnlyCopies(nodeId) : [];
    const contents = await deps.contents(nodeId);
    const isLoss = copies.length > 0 || (isChecked && hasContents(contents));
    // Without a quorum, or if the node was removed and may not know it, it keeps everything.
    if (isLoss && deps.view().quorum.available && !(await wasRemoved())) {
      assertRemovable(contents, copies);
    }
    // A leadership that can't be handed over ends with this node's session.
    await cluster.elections.releaseAll().catch(() => undefined);
    // Data that only this node has stays with it.
    let state: "leaving" | "surviving" = hasOthers && !isLoss ? "leaving" : "surviving";
    let salvage: Salvage | undefined;
    try {
      if (hasOthers) await cluster.admission.leave({ force });
    } catch (error) {
      if (!isAppError(error, "no_quorum")) throw error;
      // The cluster has removed this node already, so it only has to forget the cluster.
      if (!(await wasRemoved())) {
        // A cluster that has refused the change still has its quorum, and needs no recovery.
        if (force !== true) throw "refused_voters" in error.meta ? error : withWayOut(error);
        state = "surviving";
        salvage = await salvageOthers({ ...cluster, catalog: deps.catalog });
        log.info("took over the records of the members that respond", { nodes: salvage.nodes });
      }
    }
    await clusterFile.write({ ...file, state, salvage, admission: undefined });
    formation.noteLeft();
    log.info("this node has left the cluster", { cluster_id: file.cluster_id, state });
    deps.restart("this node has left its cluster");
  };

  const losses = () => cluster.members.config()?.losses ?? [];

  const assertClustered = () => {
    if (cluster.members.config() === undefined) {
      throw new AppError("not_clustered", `${nodeId} is in no cluster`);
    }
  };

  const connectMember = async (address: string): Promise<Connected> => {
    assertClustered();
    const multiaddr = addressToDial(address);
    const peer = await cluster.transport.dial([multiaddr], { timeoutMs: CONNECT_TIMEOUT_MS });
    const node_id = cluster.members.findNode(peer);
    if (node_id === undefined) {
      throw new AppError("not_a_member", `the node at ${address} is not a member of this cluster`);
    }
    try {
      await cluster.admission.hello(peer);
    } catch (error) {
      // The members stay connected. The cluster's warnings report the clock.
      if (!isAppError(error, "clock_skew")) throw error;
    }
    log.info("connected to a member by address", { node_id, address: multiaddr });
    return { node_id };
  };

  /** The node starts sandboxes until it has heard of its drain, and refuses them until the end. */
  const untilKnown = async (wanted: string, drained: boolean): Promise<void> => {
    const deadline = deps.clock.monotonic() + DRAIN_KNOWN.waitMs;
    while (deps.clock.monotonic() < deadline) {
      const contents = await deps.contents(wanted);
      if (!contents.responds || contents.drained === drained) return;
      await deps.clock.sleep(DRAIN_KNOWN.pollMs);
    }
  };

  const drainNode = async (wanted: string, drained: boolean): Promise<void> => {
    assertClustered();
    await cluster.admission.setDrained(wanted, drained);
    if (wanted === nodeId && drained) await cluster.elections.releaseAll();
    await untilKnown(wanted, drained);
  };

  /** Behind a load balancer, a request for a token would otherwise found a second cluster. */
  const foundByHand = async (): Promise<void> => {
    if (cluster.members.config() !== undefined) return;
    const obstacle = formation.waitingFor();
    if (obstacle === undefined) return found();
    throw new AppError(
      "waiting_for_cluster",
      `${nodeId} is in no cluster yet, and waits for ${obstacle}`,
      {
        meta: {
          hint: "to found a cluster by hand, run `templatecenter cluster leave --force` first",
        },
      },
    );
  };

  /** An operator may have ended the waiting while the work waited for the lock. */
  const whileWaiting = (work: () => Promise<void>): Promise<void> =>
    withLock(async () => {
      if (formation.hasLeft) throw new AppError("not_clustered", `${nodeId} has left`);
      await work();
    });

  const membershipActions: MembershipActions = {
    hasRecords: () => hasOwnRecords(records),
    found: () => whileWaiting(found),
    issueToken: async () => (await cluster.admission.createToken(INTERNAL_TOKEN)).token,
    // Nobody has requested this join, so it must not even drop access tokens.
    join: (token) => whileWaiting(() => join({ token }, { mayDropTokens: false })),
    replaceMember: (former) => deps.removals.replace(former),
  };

  return {
    membershipActions,
    view: deps.view,
    onlyCopies: (wanted) => deps.nodeLosses.listOnlyCopies(wanted),
    contents: (wanted) => deps.contents(wanted === "self" ? nodeId : wanted),
    losses,
    async acknowledgeLosses() {
      const ended = losses();
      if (ended.length > 0) await cluster.admission.endLossReports(ended);
      return ended;
    },
    refusedMessages: () => refusedMessages(cluster),
    connectMember: ({ address }) => connectMember(address),
    createJoinToken: (request) =>
      withLock(async () => {
        await foundByHand();
        return cluster.admission.createToken({
          ttlSeconds: request.ttl_seconds ?? 3_600,
          uses: request.uses ?? 1,
        });
      }),
    async revokeJoinToken(tokenId) {
      assertClustered();
      await cluster.admission.revokeToken(tokenId);
    },
    join: (request) =>
      withLock(async () => {
        // Access tokens are no obstacle, because the caller may have needed one for this request.
        await join(request, { mayDropTokens: true });
        return deps.view();
      }),
    leave: (options, context) => withLock(() => leave(options, context)),
    async removeNode(wanted, { accept_data_loss }) {
      assertClustered();
      assertNotSelf(wanted, nodeId);
      if (accept_data_loss !== true && cluster.members.has(wanted)) {
        const copies = await deps.nodeLosses.listOnlyCopies(wanted);
        assertRemovable(await deps.contents(wanted), copies);
      }
      await deps.removals.remove(wanted);
    },
    drainNode,
    async evacuateNode(wanted) {
      assertClustered();
      assertCanEvacuate(deps.nodes.get(wanted));
      const wasDrained = cluster.members.isDrained(wanted);
      await drainNode(wanted, true);
      try {
        await deps.evacuate(wanted);
      } catch (error) {
        // A refused request changes nothing. The node may have died too recently to be known as dead.
        if (!wasDrained) await cluster.admission.setDrained(wanted, false);
        throw error;
      }
    },
  };
}
