/** Pure changes of `cluster/config` for joining, removal and tokens. */
import {
  AppError,
  LIMITS,
  addLoss,
  changeVoters,
  planVoteHandover,
  type ClusterConfig,
  type LossReport,
  type VoterCandidate,
} from "../../domain/index.ts";
import type { PeerId } from "../ports/ports.ts";

type Tokens = ClusterConfig["tokens"];
type Token = Tokens[string];

const REMOVED_KEPT = 1_000;

const without = <T>(from: Readonly<Record<string, T>>, key: string): Record<string, T> =>
  Object.fromEntries(Object.entries(from).filter(([name]) => name !== key));

/** Node that requests admission, and its credentials. */
export interface Applicant {
  readonly clusterId: string;
  readonly peerId: PeerId;
  readonly nodeId: string;
  readonly addresses: readonly string[];
  readonly tokenId: string;
  readonly secretSha256: string;
}

/** What is recorded together with the removal of a member. */
export interface Removal {
  readonly at: string;
  readonly loss?: LossReport | undefined;
  /** The member is only absent, and may return with its disk. */
  readonly mayReturn?: boolean;
}

/** @throws AppError clock_skew with both times, in milliseconds since the epoch */
export function checkSkew(here: number, there: number): void {
  const skew = there - here;
  if (Math.abs(skew) <= LIMITS.clockSkewMs) return;
  const times = {
    here: new Date(here).toISOString(),
    there: new Date(there).toISOString(),
    difference_ms: skew,
  };
  throw new AppError("clock_skew", skewText(times), { meta: times });
}

const skewText = ({
  here,
  there,
  difference_ms,
}: {
  here: string;
  there: string;
  difference_ms: number;
}): string => {
  const seconds = Math.round(Math.abs(difference_ms) / 1_000);
  return `the clocks are ${seconds} s apart: it is ${here} at one node and ${there} at the other`;
};

/**
 * Adds the node to the configuration. Returns undefined if it is a member already.
 * @throws AppError when the token, the name or the identity does not allow it
 */
export function admit(
  config: ClusterConfig,
  applicant: Applicant,
  nowMs: number,
): ClusterConfig | undefined {
  const { peerId, nodeId, tokenId } = applicant;
  const token = requireToken(config, applicant);
  const named = config.members[nodeId];
  if (named !== undefined) {
    if (named.peer_id === peerId) return undefined;
    throw new AppError("node_name_taken", `the node name ${nodeId} is taken`);
  }
  const other = Object.values(config.members).find(({ peer_id }) => peer_id === peerId);
  if (other !== undefined) {
    throw new AppError("identity_copied", `this identity is already the node ${other.node_id}`);
  }
  if (config.voters.nodes.includes(nodeId)) {
    // A new node must not be taken for an earlier voter of the same name, whose promises it does
    // not know.
    throw new AppError(
      "node_name_taken",
      `the former ${nodeId} still counts as a voter: try again when it has been replaced`,
    );
  }
  assertGood(token, nowMs);
  const member = {
    node_id: nodeId,
    peer_id: peerId,
    addresses: [...applicant.addresses],
    joined_at: new Date(nowMs).toISOString(),
    drained: false,
  };
  return {
    ...forgetAbsent(config, nodeId),
    members: { ...config.members, [nodeId]: member },
    removed: without(config.removed, peerId),
    tokens: { ...config.tokens, [tokenId]: { ...token, uses_left: token.uses_left - 1 } },
  };
}

type Credentials = Pick<Applicant, "clusterId" | "tokenId" | "secretSha256">;

/** @throws AppError cluster_mismatch, join_token_invalid */
function requireToken(config: ClusterConfig, { clusterId, tokenId, secretSha256 }: Credentials) {
  if (config.cluster_id !== clusterId) throw new AppError("cluster_mismatch");
  const token = config.tokens[tokenId];
  if (token?.secret_sha256 === secretSha256) return token;
  throw new AppError("join_token_invalid", "the cluster does not know this join token");
}

/**
 * A used token passes, because its node repeats a join whose response was lost.
 * @throws AppError cluster_mismatch, join_token_invalid, join_token_revoked, join_token_expired
 */
export function assertMayCompare(
  config: ClusterConfig,
  credentials: Credentials,
  nowMs: number,
): void {
  assertGood({ ...requireToken(config, credentials), uses_left: 1 }, nowMs);
}

/** @throws AppError join_token_revoked, join_token_expired, join_token_used */
function assertGood(token: Token, nowMs: number): void {
  if (token.revoked_at !== undefined) {
    throw new AppError("join_token_revoked", `the join token was revoked at ${token.revoked_at}`);
  }
  if (Date.parse(token.expires_at) <= nowMs) {
    const now = new Date(nowMs).toISOString();
    throw new AppError(
      "join_token_expired",
      `the join token expired at ${token.expires_at}; it is ${now} here`,
    );
  }
  if (token.uses_left < 1) throw new AppError("join_token_used");
}

/** Names the survivors of the previous cluster that have not joined this one yet. */
export function awaitedSurvivors({
  took_over,
  members,
}: ClusterConfig): ClusterConfig["took_over"] {
  const nodes = took_over?.nodes.filter((node) => members[node] === undefined) ?? [];
  return took_over && nodes.length > 0 ? { ...took_over, nodes } : undefined;
}

/** Removes the member from the configuration. @throws AppError node_not_found */
export function removeMember(
  config: ClusterConfig,
  nodeId: string,
  { at, loss, mayReturn = false }: Removal,
): ClusterConfig {
  const member = config.members[nodeId];
  if (member === undefined) throw new AppError("node_not_found", `node ${nodeId} not found`);
  const removed = [
    ...Object.entries(without(config.removed, member.peer_id)),
    [member.peer_id, { node_id: nodeId, at }] as const,
  ]
    .sort(([, a], [, b]) => (a.at < b.at ? -1 : a.at > b.at ? 1 : 0))
    .slice(-REMOVED_KEPT);
  const absent = [
    ...Object.entries(config.absent ?? {}).filter(([peer]) => removed.some(([id]) => id === peer)),
    ...(mayReturn ? [[member.peer_id, { drained: member.drained }] as const] : []),
  ];
  return {
    ...config,
    members: without(config.members, nodeId),
    removed: Object.fromEntries(removed),
    ...((mayReturn || config.absent) && { absent: Object.fromEntries(absent) }),
    ...(loss && { losses: addLoss(config.losses ?? [], loss) }),
  };
}

/** Changes nothing if the node does not vote. @throws AppError no_quorum if its vote is needed */
export function removeVoter(
  config: ClusterConfig,
  candidates: readonly VoterCandidate[],
  nodeId: string,
): ClusterConfig {
  const { nodes } = config.voters;
  const rest = nodes.filter((node) => node !== nodeId);
  return rest.length === nodes.length ? config : changeVoters(config, candidates, rest);
}

/** Returns the name of a node that was removed for its absence, while that name is still free. */
export function findAbsent(config: ClusterConfig, peerId: PeerId): string | undefined {
  const nodeId = config.removed[peerId]?.node_id;
  const isAbsent = nodeId !== undefined && config.absent?.[peerId] !== undefined;
  return isAbsent && config.members[nodeId] === undefined ? nodeId : undefined;
}

/** Makes the removal of the absent nodes of that name final. */
export function forgetAbsent(config: ClusterConfig, nodeId: string): ClusterConfig {
  const all = Object.entries(config.absent ?? {});
  const others = all.filter(([peer]) => config.removed[peer]?.node_id !== nodeId);
  return others.length === all.length ? config : { ...config, absent: Object.fromEntries(others) };
}

/**
 * Adds a node again that was removed for its absence. Returns undefined if it is a member already.
 * @throws AppError node_removed if its removal is final
 */
export function readmit(
  config: ClusterConfig,
  { peerId, addresses }: Pick<Applicant, "peerId" | "addresses">,
  at: string,
): ClusterConfig | undefined {
  if (Object.values(config.members).some(({ peer_id }) => peer_id === peerId)) return undefined;
  const nodeId = findAbsent(config, peerId);
  if (nodeId === undefined) throw new AppError("node_removed");
  const member = {
    node_id: nodeId,
    peer_id: peerId,
    addresses: [...addresses],
    joined_at: at,
    drained: config.absent?.[peerId]?.drained === true,
  };
  return {
    ...forgetAbsent(config, nodeId),
    members: { ...config.members, [nodeId]: member },
    removed: without(config.removed, peerId),
  };
}

/**
 * Takes one step towards voters without a leaving member, but only if all steps are possible.
 * @throws AppError no_quorum if the other voters could not decide without that member now
 */
export function handOverVote(
  config: ClusterConfig,
  candidates: readonly VoterCandidate[],
  nodeId: string,
): ClusterConfig {
  const [next] = planVoteHandover(candidates, config.voters.nodes, nodeId) ?? [];
  // Without a plan, the attempt to remove the voter gives the reason.
  return next ? changeVoters(config, candidates, next) : removeVoter(config, candidates, nodeId);
}

/** Returns undefined if the token was already revoked. @throws AppError join_token_not_found */
export function revokeToken(
  config: ClusterConfig,
  tokenId: string,
  at: string,
): ClusterConfig | undefined {
  const token = config.tokens[tokenId];
  if (token === undefined) throw new AppError("join_token_not_found");
  if (token.revoked_at !== undefined) return undefined;
  return { ...config, tokens: { ...config.tokens, [tokenId]: { ...token, revoked_at: at } } };
}

/**
 * Keeps valid tokens, and expired tokens for some time, so that a node that joins with an expired
 * token learns why it was refused. Their number is limited to keep the record small. Internal
 * tokens stay until they expire, and displace none of an operator's.
 */
export function keptTokens(tokens: Tokens, nowMs: number): Tokens {
  const isDead = ({ revoked_at, uses_left, expires_at }: Token) =>
    revoked_at !== undefined || uses_left < 1 || Date.parse(expires_at) <= nowMs;
  const all = Object.entries(tokens).filter(([, token]) => token.internal !== true);
  const internal = Object.entries(tokens).filter(
    ([, token]) => token.internal === true && Date.parse(token.expires_at) > nowMs,
  );
  const dead = all
    .filter(([, token]) => isDead(token))
    .filter(([, { expires_at }]) => Date.parse(expires_at) + LIMITS.joinTokenKeptMs > nowMs)
    .sort(([, a], [, b]) => (a.expires_at < b.expires_at ? -1 : 1))
    .slice(-LIMITS.deadJoinTokensKept);
  return Object.fromEntries([...dead, ...all.filter(([, token]) => !isDead(token)), ...internal]);
}
