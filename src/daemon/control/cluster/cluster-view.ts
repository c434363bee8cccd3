/** Describes the cluster as this node sees it: members, quorum, leaders, gossip health. */
import {
  CLUSTER,
  groupByGuests,
  type ClusterView,
  type ClusterWarning,
  type MemberView,
  type RefusedMessage,
} from "../../../domain/index.ts";
import type { Cluster } from "../../../gossip/index.ts";
import type { NodeDeps } from "../deps/node-deps.ts";
import type { Coverage } from "../replicas/coverage.ts";
import type { FormationState } from "./formation-state.ts";

export interface ClusterViewDeps extends NodeDeps<"clock" | "catalog" | "nodes"> {
  readonly cluster: Cluster;
  readonly formation?: Pick<FormationState, "waitingFor" | "secretWarning">;
  readonly coverage: () => ReadonlyMap<string, Coverage>;
}

const iso = (milliseconds: number): string => new Date(milliseconds).toISOString();

export function clusterView(deps: ClusterViewDeps): ClusterView {
  const { catalog, cluster, formation } = deps;
  const { transport, members, replication } = cluster;
  const config = members.config();
  const leaders = [...catalog.list("leader", { owner: CLUSTER })].flatMap(({ value }) =>
    value === undefined || value.released ? [] : [value],
  );
  const sessions = [...catalog.list("session", { owner: CLUSTER })].flatMap(({ value }) =>
    value === undefined ? [] : [value],
  );
  const live = new Map(
    sessions.filter(({ ended }) => !ended).map((session) => [session.node_id, session.incarnation]),
  );
  const isValid = (leader: (typeof leaders)[number]) =>
    live.get(leader.node_id) === leader.incarnation;
  const waiting_for = formation?.waitingFor();
  return {
    clustered: config !== undefined,
    ...(waiting_for !== undefined && { waiting_for }),
    cluster_id: config?.cluster_id ?? "",
    node_id: members.self,
    peer_id: transport.peerId,
    addresses: [...transport.addresses()],
    state_hash: catalog.stateHash(),
    quorum: quorumView(deps),
    members: memberViews(deps, leaders.filter(isValid)),
    guests: groupByGuests(deps.nodes.all()),
    leaders: leaders.map((leader) => ({
      template_id: leader.template_id,
      node_id: leader.node_id,
      epoch: leader.epoch,
      since: leader.since,
      valid: isValid(leader),
    })),
    sessions,
    ...(config?.losses?.length ? { losses: config.losses } : {}),
    divergence: [...replication.divergence()],
    warnings: [
      ...cluster.warnings.list(),
      ...linkWarnings(cluster),
      ...(formation?.secretWarning ? [formation.secretWarning] : []),
    ],
    tokens: Object.values(config?.tokens ?? {})
      .filter(({ internal }) => internal !== true)
      .map(({ secret_sha256: _secret, ...token }) => token),
    messages: { ...transport.counters() },
  };
}

/** The node of a warning is an end of the link that is not this node. */
const linkWarnings = ({ liveness, members }: Cluster): ClusterWarning[] =>
  liveness.listBrokenLinks().map(({ nodes: [a, b], since }) => ({
    code: "peer_unreachable",
    node_id: a === members.self ? b : a,
    detail: `the link between ${a} and ${b} is broken: both are up, but only other members reach both`,
    advice:
      "check the firewalls and routes between the two hosts: each must reach the other's `p2p_listen` port",
    since: iso(since),
  }));

export const refusedMessages = ({
  transport,
  members,
}: Pick<Cluster, "transport" | "members">): RefusedMessage[] =>
  transport
    .quarantinedMessages()
    .map(({ at, peer, channel, reason, count, sizeBytes, content }) => ({
      at: iso(at),
      count,
      peer_id: peer,
      node_id: members.findNode(peer) ?? "",
      channel,
      reason,
      size_bytes: sizeBytes,
      content: Buffer.from(content).toString("base64"),
    }));

export function quorumView({ cluster }: Pick<ClusterViewDeps, "cluster">): ClusterView["quorum"] {
  const { members, liveness, registers, warnings } = cluster;
  const voters = members.voters();
  const isOut =
    members.config()?.members[members.self] === undefined ||
    warnings.list().some(({ code }) => code === "node_removed");
  if (voters === undefined) {
    return {
      available: true,
      note: "this node is not in a cluster and needs no quorum",
      number: 0,
      voters: [members.self],
      alive: [members.self],
      changing: false,
    };
  }
  const restored = warnings.list().filter(({ code }) => code === "voter_restored");
  const alive = voters.nodes.filter((node) => liveness.isUp(node));
  const voting = alive.filter((node) => !restored.some(({ node_id }) => node_id === node));
  const needed = Math.floor(voters.nodes.length / 2) + 1;
  const available = voting.length >= needed && !isOut;
  const missing = voters.nodes.filter((node) => !alive.includes(node));
  const note = isOut
    ? "this node was removed from the cluster: it cannot change anything; " +
      "`templatecenter cluster leave` lets it continue alone"
    : !available
      ? `${voting.length} of ${voters.nodes.length} voters are up and ${needed} are needed: ` +
        "sandboxes continue to work, changes are refused (no_quorum)" +
        (missing.length > 0 ? ` until ${missing.join(" or ")} is back` : "") +
        restored.map(({ detail }) => `; ${detail}`).join("")
      : voters.nodes.length === 2
        ? "with two voters both are needed for changes; add a third node"
        : missing.length > 0
          ? `voter ${missing.join(", ")} is down; ${alive.length - needed} more may fail`
          : "";
  const { number, active } = registers.status();
  const changing = number !== voters.number || (voters.nodes.includes(members.self) && !active);
  return { available, note, number: voters.number, voters: voters.nodes, alive, changing };
}

function memberViews(
  { cluster, nodes, coverage }: ClusterViewDeps,
  led: readonly { readonly node_id: string }[],
): MemberView[] {
  const { transport, members, liveness, replication } = cluster;
  const config = members.config();
  if (config === undefined) return [];
  const covered = coverage();
  const connected = new Set(transport.connections());
  const synced = new Map(replication.peers().map((peer) => [peer.nodeId, peer]));
  return Object.values(config.members)
    .sort((a, b) => (a.node_id < b.node_id ? -1 : 1))
    .map((member) => {
      const id = member.node_id;
      const self = id === members.self;
      const { wanted, ready } = covered.get(id) ?? { wanted: 0, ready: 0 };
      // The last state of a member that is out of reach says nothing about the present.
      const sync = liveness.isUp(id) && !liveness.isLinkBroken(id) ? synced.get(id) : undefined;
      const node = nodes.get(id);
      return {
        ...member,
        self,
        voter: config.voters.nodes.includes(id),
        liveness: liveness.getState(id),
        liveness_since: iso(liveness.since(id)),
        connected: self || (connected.has(member.peer_id) && !liveness.isLinkBroken(id)),
        wanted,
        ready,
        coverage_pct: wanted === 0 ? 100 : Math.floor((ready * 100) / wanted),
        warm: node?.warm === true,
        in_sync: self ? true : (sync?.inSync ?? null),
        ...(sync === undefined || sync.comparedAt === 0
          ? {}
          : { compared_at: iso(sync.comparedAt) }),
        ...(sync?.lagMs === undefined ? {} : { lag_ms: sync.lagMs }),
        leads: led.filter((leader) => leader.node_id === id).length,
        version: node?.version ?? "",
      };
    });
}
