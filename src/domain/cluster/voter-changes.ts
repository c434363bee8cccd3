/**
 * Chooses the voters. Every change goes through `changeVoters`, which refuses a change that would
 * cost the quorum. gossip/registers/voters.ts carries the registers over to the new voters.
 */
import { AppError } from "../base/errors.ts";
import { candidateOrder } from "../base/rendezvous.ts";
import type { ClusterConfig } from "./cluster.ts";
import { majoritySize } from "./quorum.ts";

/** More voters make each update slower without making it safer in practice. */
const MAX_VOTERS = 7;
/** The fewest voters that tolerate a failure. */
const MIN_TOLERANT_VOTERS = 3;

/** Number of voters for a cluster size. Always odd above two: an even number tolerates no more. */
export const voterTarget = (members: number): number =>
  members >= 9 ? MAX_VOTERS : members >= 5 ? 5 : members === 4 ? 3 : Math.max(1, members);

export interface VoterCandidate {
  readonly nodeId: string;
  /** Responds, and is able to vote. */
  readonly isUp: boolean;
  /** Down for so long that it should be replaced. */
  readonly isLost: boolean;
  readonly isDrained: boolean;
  /** The members at the other ends of its broken links. Both ends list each other. */
  readonly unreachable?: readonly string[];
}

type Candidates = readonly VoterCandidate[];
type Voters = readonly string[];

const withVoter = (voters: Voters, nodeId: string): Voters => [...voters, nodeId].sort();
const withoutVoter = (voters: Voters, nodeId: string): Voters =>
  voters.filter((voter) => voter !== nodeId);

const reaches = (from: VoterCandidate, to: VoterCandidate): boolean =>
  from.unreachable?.includes(to.nodeId) !== true;

const countBrokenLinks = ({ unreachable = [] }: VoterCandidate, voters: Voters): number =>
  unreachable.filter((nodeId) => voters.includes(nodeId)).length;

/** Reports whether `size` of these members all reach each other. */
const hasConnectedGroup = (members: Candidates, size: number): boolean =>
  size === 0 ||
  members.some((first, index) => {
    const reached = members.slice(index + 1).filter((other) => reaches(first, other));
    return hasConnectedGroup(reached, size - 1);
  });

/**
 * The rule for every change: one voter goes or one that is up comes, and a majority of the next
 * voters is up and connected. Each voter of that majority must also reach a majority of the current
 * voters, because it votes only after it has read their registers.
 */
export function keepsQuorum(members: Candidates, current: Voters, next: Voters): boolean {
  const listUp = (voters: Voters) =>
    members.filter(({ nodeId, isUp }) => isUp && voters.includes(nodeId));
  const added = next.filter((nodeId) => !current.includes(nodeId));
  const removed = current.filter((nodeId) => !next.includes(nodeId));
  if (added.length + removed.length !== 1 || next.length > MAX_VOTERS) return false;
  if (listUp(added).length < added.length) return false;
  const sources = listUp(current);
  const active = listUp(next).filter(
    (voter) =>
      sources.filter((source) => reaches(voter, source)).length >= majoritySize(current.length),
  );
  return hasConnectedGroup(active, majoritySize(next.length));
}

/** Says what a refused change waits for. */
function describeAwaited(members: Candidates, voters: Voters): string {
  const up = members.filter(({ nodeId, isUp }) => isUp && voters.includes(nodeId));
  const silent = voters.filter((voter) => !up.some(({ nodeId }) => nodeId === voter));
  const cutOff = up.filter((voter) => countBrokenLinks(voter, voters) > 0);
  if (cutOff.length > 0)
    return `${cutOff.map(({ nodeId }) => nodeId).join(" and ")} reach each other`;
  return silent.length > 0 ? `${silent.join(" or ")} responds` : "another member can vote";
}

/** Begins the next configuration of voters. @throws AppError no_quorum unless `keepsQuorum` */
export function changeVoters(
  config: ClusterConfig,
  members: Candidates,
  next: Voters,
): ClusterConfig {
  const { number, nodes: previous } = config.voters;
  if (keepsQuorum(members, previous, next))
    return { ...config, voters: { number: number + 1, nodes: [...next], previous } };
  const leaving = previous.find((nodeId) => !next.includes(nodeId));
  const what = leaving === undefined ? "cannot add a voter" : `needs the vote of ${leaving}`;
  const isAwaited = members.some(
    (member) => next.includes(member.nodeId) && !member.isUp && !member.isLost,
  );
  const hint = isAwaited
    ? "try again in half a minute: a voter that stays dead is then no obstacle"
    : "`templatecenter cluster status` shows dead members and broken links: repair or remove them";
  throw new AppError("no_quorum", `the cluster ${what} until ${describeAwaited(members, next)}`, {
    meta: { refused_voters: next, hint },
  });
}

/** Sorts the members, best voter first. All nodes break ties in the same way. */
function rank(members: Candidates, voters: Voters): Candidates {
  const names = members.map(({ nodeId }) => nodeId);
  const places = new Map(candidateOrder("@voters", names).map((name, place) => [name, place]));
  return [...members].sort(
    (a, b) =>
      Number(b.isUp) - Number(a.isUp) ||
      Number(a.isDrained) - Number(b.isDrained) ||
      countBrokenLinks(a, voters) - countBrokenLinks(b, voters) ||
      (places.get(a.nodeId) ?? 0) - (places.get(b.nodeId) ?? 0),
  );
}

/** Finds the best member that could become a voter now. */
const findSpare = (members: Candidates, voters: Voters): VoterCandidate | undefined =>
  rank(members, voters).find(
    ({ nodeId, isDrained }) =>
      !isDrained &&
      !voters.includes(nodeId) &&
      keepsQuorum(members, voters, withVoter(voters, nodeId)),
  );

/** Yields the changes that would improve the voters, the most urgent first. */
function* proposeChanges(members: Candidates, current: Voters): Generator<Voters> {
  // A lost voter goes before its successor comes, because it would only raise the majority. Without
  // a successor the third voter stays: two tolerate no failure either, and the third may return.
  for (const voter of current) {
    const member = members.find(({ nodeId }) => nodeId === voter);
    if (member?.isLost === false) continue;
    const rest = withoutVoter(current, voter);
    if (!member || rest.length >= MIN_TOLERANT_VOTERS || findSpare(members, rest)) yield rest;
  }
  const present = members.filter(({ isLost }) => !isLost);
  const voters = present.filter(({ nodeId }) => current.includes(nodeId));
  const worst = rank(voters, current).at(-1);
  if (worst === undefined) return;
  // Nodes must not undo each other's changes. A node that has just started knows of no lost member,
  // so only members that are up raise the number.
  const most = voterTarget(present.length);
  const fewest = voterTarget(
    present.filter((candidate) => candidate.isUp || voters.includes(candidate)).length,
  );
  if (voters.length > most) {
    yield withoutVoter(current, worst.nodeId);
    return;
  }
  // A working voter goes after its successor has come. Only at the limit it goes first, which costs
  // nothing: a majority is four of six as well as of seven.
  const isFull = current.length >= MAX_VOTERS;
  const kept = isFull ? withoutVoter(current, worst.nodeId) : current;
  const spare = findSpare(members, kept);
  if (spare === undefined || spare === worst) return;
  const isWorse = (voter: VoterCandidate): boolean =>
    voter.isDrained ||
    (countBrokenLinks(voter, current) > 0 && countBrokenLinks(spare, current) === 0);
  if (voters.length < fewest || voters.some(isWorse))
    yield isFull ? kept : withVoter(current, spare.nodeId);
}

/** Gives the next voters, with one added or removed; undefined if no change is needed and safe. */
export function nextVoters(members: Candidates, current: Voters): Voters | undefined {
  for (const next of proposeChanges(members, current)) {
    if (keepsQuorum(members, current, next)) return next;
  }
  return undefined;
}

/**
 * Plans the changes that end a member's vote. Lost voters go first, and so do drained voters that
 * are silent, because they may have been switched off while they were leaving. Other members become
 * voters if the rest would have no quorum otherwise.
 * @returns the voters after each change, or undefined if the cluster needs that vote
 */
export function planVoteHandover(
  members: Candidates,
  current: Voters,
  leaving: string,
): readonly Voters[] | undefined {
  if (!current.includes(leaving)) return [];
  const find = (voter: string) => members.find(({ nodeId }) => nodeId === voter);
  const isGone = (voter: string): boolean => {
    const member = find(voter);
    return member === undefined || member.isLost || (member.isDrained && !member.isUp);
  };
  const gone = find(leaving)?.isUp === true ? current.filter(isGone) : [];
  const spare = findSpare(members, current);
  const next =
    [...gone, leaving]
      .map((voter) => withoutVoter(current, voter))
      .find((rest) => keepsQuorum(members, current, rest)) ??
    (spare && withVoter(current, spare.nodeId));
  if (next === undefined) return undefined;
  const later = planVoteHandover(members, next, leaving);
  return later && [next, ...later];
}
