/** Decides whether a waiting node may try to found a cluster, and otherwise says why not. */
import type { Attempt, Status } from "./messages.ts";
import type { ResolvedPeers } from "./ports.ts";
import { hostAndPort, type Survey } from "./survey.ts";

const MAX_LISTED = 3;

export const FOUND_BY_HAND =
  "run `templatecenter cluster leave --force` and then `templatecenter cluster token` on one node";

const list = (items: readonly string[]): string =>
  items.slice(0, MAX_LISTED).join(", ") +
  (items.length > MAX_LISTED ? ` and ${items.length - MAX_LISTED} more` : "");

const compare = (a: string, b: string): number => (a < b ? -1 : a > b ? 1 : 0);

export interface Situation extends Survey, Pick<ResolvedPeers, "unresolved"> {
  readonly own: Status;
  readonly bootstrapExpect: number;
}

/** Lists this node and the responders, each daemon once, although it may have many addresses. */
export function participantsOf({ own, responders }: Situation): readonly Status[] {
  const statuses = [...responders.map(({ status }) => status), own];
  const byDaemon = new Map(statuses.map((status) => [status.boot_id, status]));
  return [...byDaemon.values()].sort((a, b) => compare(a.node_id, b.node_id));
}

function describeSilence({ unresolved, failures }: Situation): string | undefined {
  const silent = [
    ...unresolved.map(({ peer, reason }) => `${peer} (${reason})`),
    ...failures.map(({ address, reason }) => `${hostAndPort(address)} (${reason})`),
  ];
  return silent.length === 0 ? undefined : list(silent.sort(compare));
}

/** Returns what this node waits for, or undefined if it should ask the others for promises. */
export function findObstacle(situation: Situation): string | undefined {
  const { own, bootstrapExpect } = situation;
  const nodes = participantsOf(situation);
  const silent = describeSilence(situation);
  const noResponse = silent === undefined ? "" : `; no response from ${silent}`;

  const left = nodes.find(({ state }) => state === "left");
  if (left !== undefined) {
    return `a member of a cluster: ${left.node_id} has left its cluster, and \`templatecenter cluster token\` there founds a new cluster`;
  }
  const witness = nodes.find(({ cluster_id }) => cluster_id !== undefined);
  if (witness !== undefined) {
    return `a member of the cluster ${String(witness.cluster_id)}, which ${witness.node_id} knows${noResponse}. If all members are gone for good, ${FOUND_BY_HAND}`;
  }
  if (!nodes.some(({ may_found }) => may_found)) {
    return `a member of a cluster, because no node that responds has bootstrap_expect${noResponse}`;
  }
  // A host that does not respond may be a member, however many empty nodes do respond.
  if (silent !== undefined) return `a member of a cluster, or else all peers${noResponse}`;

  const names = nodes.map(({ node_id }) => node_id);
  const repeated = names.find((name, index) => names[index + 1] === name);
  if (repeated !== undefined) {
    return `distinct names: several nodes have the name ${repeated}, so set node_id on each`;
  }
  if (names.length < bootstrapExpect) {
    return `${bootstrapExpect} nodes, of which peers leads to ${names.length}: ${list(names)}`;
  }
  // A node with templates cannot join without dropping them, so that node founds the cluster.
  const able = nodes.filter(({ may_found }) => may_found);
  const founder = able.find(({ has_records }) => has_records) ?? able[0];
  if (founder?.boot_id === own.boot_id) return undefined;
  return `${String(founder?.node_id)} to found the cluster`;
}

/**
 * Returns why a node with these promises must not agree to the attempt. An earlier attempt may
 * have succeeded, and only its participants can rule that out.
 */
export function findConflict(promises: readonly Attempt[], attempt: Attempt): string | undefined {
  for (const { founder, participants } of promises) {
    const missing = participants.filter((name) => !attempt.participants.includes(name));
    if (missing.length === 0) continue;
    return `${founder.node_id} may have founded a cluster, and peers does not lead to ${list(missing)}. If that cluster is gone for good, ${FOUND_BY_HAND}`;
  }
  return undefined;
}

/** Reports whether the founder's status, requested after the promise, shows a failed attempt. */
export const hasFailed = ({ id, founder }: Attempt, status: Status): boolean =>
  status.node_id === founder.node_id &&
  status.catalog_id === founder.catalog_id &&
  status.state === "waiting" &&
  status.cluster_id === undefined &&
  status.attempt !== id;
