/** Texts about the cluster: its health, running distributions, and the effects of a removal. */
import { setImmediate } from "node:timers/promises";
import {
  differingOn,
  type ClusterView,
  isReadyOnlyAt,
  type Services,
  type SwarmView,
  type TemplateInfo,
} from "../../domain/index.ts";
import { count, formatSize, formatRate } from "../frame/format.ts";
import { status, type Status } from "../frame/status.ts";
import { templateName } from "./templates.ts";

/** Summarises which nodes are up, and whether changes are possible. */
export function clusterSentence(view: ClusterView): string {
  if (view.waiting_for !== undefined) return "This node waits for its cluster.";
  if (!view.clustered) return "This node is not in a cluster.";
  const alive = view.members.filter((member) => member.liveness === "alive").length;
  const quorum = view.quorum.available ? "changes are possible" : "changes are refused: no quorum";
  return `${alive} of ${count(view.members.length, "node")} alive, ${quorum}.`;
}

/** Returns why the cluster's record cannot be changed now. */
export function findQuorumObstacle({
  node_id,
  waiting_for,
  quorum,
}: ClusterView): string | undefined {
  if (waiting_for !== undefined)
    return `${node_id} is in no cluster yet, and waits for ${waiting_for}`;
  return quorum.available ? undefined : `there is no quorum: ${quorum.note}`;
}

/* ---- health ---------------------------------------------------------------------------------- */

export interface HealthItem {
  readonly name: string;
  readonly state: Status;
  readonly detail: string;
  /** Time when the state began, if it is known. */
  readonly since?: string;
}

const as = (of: string, word: string): Status => ({ ...status(of), word });

/** Health of members, quorum and synchronisation, each with details. */
export const healthItems = (view: ClusterView): readonly HealthItem[] => [
  membersHealth(view),
  quorumHealth(view),
  agreementHealth(view),
];

function membersHealth({ members }: ClusterView): HealthItem {
  const down = members.filter((member) => member.liveness !== "alive");
  const dead = down.some((member) => member.liveness === "dead");
  const word = `${members.length - down.length} of ${members.length} up`;
  const detail = down.map((member) => `${member.node_id} is ${member.liveness}`).join(", ");
  return {
    name: "Members",
    state: as(dead ? "DEAD" : down.length > 0 ? "SUSPECT" : "OK", word),
    detail: detail === "" ? "all respond" : detail,
  };
}

function quorumHealth({ quorum }: ClusterView): HealthItem {
  const { voters, alive, available } = quorum;
  const spare = alive.length - (Math.floor(voters.length / 2) + 1);
  const may = spare <= 0 ? "none may fail" : `${spare} more may fail`;
  const both = voters.length === 2 ? "both voters are needed" : may;
  return {
    name: "Quorum",
    state: as(
      !available ? "NO_QUORUM" : alive.length < voters.length ? "WARN" : "OK",
      yes(available),
    ),
    detail: `${alive.length} of ${count(voters.length, "voter")} alive, ${
      available ? both : "changes are refused"
    }`,
  };
}

const yes = (is: boolean): string => (is ? "Yes" : "No");

function agreementHealth({ divergence, members }: ClusterView): HealthItem {
  const name = "State";
  const first = divergence[0];
  if (first !== undefined) {
    const more = divergence.length - 1;
    const others = more > 0 ? `, and ${count(more, "node")} more` : "";
    const detail = `${first.node_id} ${differingOn(first)}${others}`;
    return { name, state: as("BEHIND", "Differs"), detail, since: first.since };
  }
  const others = members.filter((member) => !member.self);
  const behind = others.filter((member) => member.in_sync === false);
  if (behind.length > 0) {
    const detail = `${behind.map((member) => member.node_id).join(", ")} lacked data at the last comparison`;
    return { name, state: as("WARMING", "Catching up"), detail };
  }
  const equal = others.filter((member) => member.in_sync === true).length;
  if (equal < others.length) {
    const detail = `${others.length - equal} of ${count(others.length, "other node")} not compared`;
    return { name, state: as("PENDING", equal === 0 ? "Not compared" : "In sync"), detail };
  }
  const detail = others.length === 0 ? "no other nodes" : "all nodes are in sync";
  return { name, state: as("IN_SYNC", "In sync"), detail };
}

/* ---- distribution ---------------------------------------------------------------------------- */

/** Reports whether a node still lacks parts of the artifact. */
export const isSpreading = (swarm: SwarmView): boolean =>
  swarm.nodes.some((node) => !node.complete);

export interface ShareView {
  readonly nodeId: string;
  readonly isBuilder: boolean;
  readonly complete: boolean;
  /** Share of the chunks in whole percent. */
  readonly percent: number;
  readonly text: string;
}

/**
 * Share of each node, including nodes of `wanted` without any chunks. Sources and rates are only
 * known for this node.
 */
export function shareViews(
  swarm: SwarmView,
  wanted: readonly string[],
  builder: string | undefined,
): readonly ShareView[] {
  const held = new Map(swarm.nodes.map((node) => [node.node_id, node]));
  const ids = [...new Set([...held.keys(), ...wanted])].sort();
  return ids.map((nodeId) => {
    const node = held.get(nodeId);
    const have = node?.have_chunks ?? 0;
    const complete = node?.complete === true;
    return {
      nodeId,
      isBuilder: nodeId === builder,
      complete,
      percent: complete ? 100 : partPercent(have, swarm.chunk_count),
      text: node === undefined ? "waiting for the first chunk" : shareText(swarm, node),
    };
  });
}

/** Only complete copies are shown as 100 %. */
const partPercent = (have: number, all: number): number =>
  all === 0 ? 0 : Math.min(99, Math.floor((have * 100) / all));

function shareText(swarm: SwarmView, node: SwarmView["nodes"][number]): string {
  const from = Object.keys(node.sources).length;
  return [
    node.complete ? "has all" : `${node.have_chunks} of ${count(swarm.chunk_count, "chunk")}`,
    from === 0 ? "" : `from ${count(from, "node")}`,
    node.reused_chunks === 0 ? "" : `${node.reused_chunks} reused`,
    node.complete || node.down_bps === 0 ? "" : `receives ${formatRate(node.down_bps)}`,
    node.up_bps === 0 ? "" : `sends ${formatRate(node.up_bps)}`,
    node.sent_bytes === 0 ? "" : `sent ${formatSize(node.sent_bytes)}`,
  ]
    .filter((part) => part !== "")
    .join(" · ");
}

/** `2 of 5 nodes have all of 128 MiB.` */
export function swarmSentence(swarm: SwarmView, shares: readonly ShareView[]): string {
  const complete = shares.filter((share) => share.complete).length;
  return `${complete} of ${count(shares.length, "node")} have all of ${formatSize(swarm.size_bytes)}.`;
}

/* ---- sessions and messages ------------------------------------------------------------------- */

/** The templates of an ended session may get another leader. */
export const sessionStatus = (session: { readonly ended: boolean }): Status =>
  session.ended ? as("STOPPED", "Ended") : as("OK", "Runs");

/** `812 messages accepted, 1 refused since the daemon started`. */
export function messagesSentence({ messages }: ClusterView): string {
  const entries = Object.entries(messages);
  const total = (wanted: (outcome: string) => boolean): number =>
    entries.reduce((all, [name, number]) => all + (wanted(name) ? number : 0), 0);
  const refused = total((name) => name.includes("rejected"));
  const accepted = total((name) => name.includes("accepted"));
  return `${count(accepted, "message")} accepted, ${refused} refused since the daemon started`;
}

/* ---- leaders --------------------------------------------------------------------------------- */

export type LeaderView = ClusterView["leaders"][number];

/** Returns the template's leader, or undefined. */
export const findLeader = (view: ClusterView, template: TemplateInfo): LeaderView | undefined =>
  view.leaders.find((leader) => leader.template_id === template.template_id && leader.valid);

/* ---- join tokens ----------------------------------------------------------------------------- */

/** Warns if other hosts can't join, even with a token. Blank if they can. */
export function reachWarning(view: ClusterView): string {
  const isLocal = (address: string) => /^\/ip4\/127\.|^\/ip6\/::1\//.test(address);
  if (view.addresses.length === 0 || !view.addresses.every(isLocal)) return "";
  return (
    `This node listens for peers on ${view.addresses.join(", ")} only. Daemons on this host can ` +
    "join, but other hosts cannot. Start it with --p2p-listen and an address that they can reach."
  );
}

/* ---- removal --------------------------------------------------------------------------------- */

/** Returns the templates that are ready only at a node. Views of all would take much memory. */
export async function listReadyOnlyAt(services: Services, nodeId: string): Promise<TemplateInfo[]> {
  const all: TemplateInfo[] = [];
  for (let next_token: string | undefined; ; await setImmediate()) {
    const page = services.templates.list({ limit: 100, kind: "template", next_token });
    all.push(...page.items.filter((template) => isReadyOnlyAt(nodeId, template)));
    next_token = page.next_token;
    if (next_token === undefined) return all;
  }
}

/** Lists the effects of removing that member. */
export function removalEffects(
  nodeId: string,
  view: ClusterView,
  onlyReplicas: readonly TemplateInfo[],
): string[] {
  const member = view.members.find((member) => member.node_id === nodeId);
  const effects = [
    member?.liveness === "alive"
      ? "The node is notified, and takes no part in the cluster until it joins again."
      : "The node does not respond. When it returns, it is refused until it leaves and joins again.",
    "Other nodes take over its jobs.",
  ];
  if (onlyReplicas.length > 0) {
    const names = nameSome(onlyReplicas.map(templateName));
    const many = count(onlyReplicas.length, "template");
    effects.push(
      `${many} not ready on any other node: ${names}. No sandbox can start from them until another replica exists.`,
    );
  }
  effects.push(quorumAfter(view.members.length - 1));
  return effects;
}

const NAMED = 5;

const nameSome = (names: readonly string[]): string =>
  names.length <= NAMED
    ? names.join(", ")
    : `${names.slice(0, NAMED).join(", ")} and ${names.length - NAMED} more`;

function quorumAfter(left: number): string {
  if (left === 1) return "One node is left, so there are no further copies of anything.";
  if (left === 2) return "Two nodes are left. Changes are then only possible while both are up.";
  return `${left} nodes are left.`;
}
