import { expect, test } from "vitest";
import {
  changeVoters,
  keepsQuorum,
  nextVoters,
  planVoteHandover,
  voterTarget,
  type ClusterConfig,
  type VoterCandidate,
} from "../../../../src/domain/index.ts";

type Voters = readonly string[];
type Members = readonly VoterCandidate[];

const UP = { isUp: true, isLost: false, isDrained: false };
const SILENT = { ...UP, isUp: false };
const LOST = { ...SILENT, isLost: true };
const STATES = [UP, SILENT, LOST, { ...UP, isDrained: true }, { ...SILENT, isDrained: true }];
type State = typeof UP;

const toMembers = (states: readonly State[]): Members =>
  states.map((state, index) => ({ nodeId: "abcdefghijkl"[index]!, ...state }));
const names = (members: Members): Voters => members.map(({ nodeId }) => nodeId);

/** Yields each combination of states once, in one order. */
function* combine(size: number, states = STATES): Generator<State[]> {
  if (size === 0) yield [];
  else
    for (const [index, state] of states.entries())
      for (const rest of combine(size - 1, states.slice(index))) yield [state, ...rest];
}

/** Up to seven voters and two other members, in all combinations of states. */
function* allClusters(): Generator<[Members, Voters]> {
  const others = [0, 1, 2].flatMap((size) => [...combine(size)]);
  for (let size = 1; size <= 7; size++)
    for (const voters of combine(size))
      for (const rest of others) yield [toMembers([...voters, ...rest]), names(toMembers(voters))];
}

const hasQuorum = (members: Members, voters: Voters): boolean =>
  2 * members.filter(({ nodeId, isUp }) => isUp && voters.includes(nodeId)).length > voters.length;

/** Much faster than `expect`, for the loops over all clusters. */
function check(isTrue: boolean, ...about: unknown[]): void {
  if (!isTrue) throw new Error(JSON.stringify(about));
}

/** Applies changes until none is due. Each must keep a quorum. */
function settle(members: Members, from: Voters): Voters {
  for (let voters = from, step = 0; ; step++) {
    const next = nextVoters(members, voters);
    if (next === undefined) return voters;
    check(step < 16 && next.length <= 7 && hasQuorum(members, next), members, from, next);
    voters = next;
  }
}

const withLinks = (members: Members, broken: readonly string[]): Members =>
  members.map((member) => ({
    ...member,
    unreachable: broken
      .filter((link) => link.includes(member.nodeId))
      .map((link) => link.replace(member.nodeId, "")),
  }));

test("voters are all members up to three, then odd numbers up to seven", () => {
  const sizes = [1, 2, 3, 4, 5, 8, 9, 12];
  const counts = sizes.map((size) => settle(toMembers(Array(size).fill(UP)), ["a"]).length);
  expect(counts).toEqual([1, 2, 3, 3, 5, 5, 7, 7]);
});

test("a change is allowed exactly if there is a quorum before and after, and a new voter is up", () => {
  for (const [members, voters] of allClusters()) {
    for (const { nodeId, isUp } of members) {
      const isVoter = voters.includes(nodeId);
      const next = isVoter ? voters.filter((voter) => voter !== nodeId) : [...voters, nodeId];
      const isSafe =
        hasQuorum(members, voters) &&
        hasQuorum(members, next) &&
        (isVoter || (isUp && next.length <= 7));
      check(keepsQuorum(members, voters, next) === isSafe, members, voters, next);
    }
  }
});

test("a configuration follows its predecessor, and differs from it by one voter", () => {
  const members = toMembers([UP, UP, SILENT, UP]);
  const previous = ["a", "b", "c"];
  const config = { voters: { number: 4, nodes: previous } } as ClusterConfig;
  const change = (...next: string[]) => changeVoters(config, members, next).voters;
  expect(change("a", "b")).toEqual({ number: 5, nodes: ["a", "b"], previous });
  expect(() => change("a", "c")).toThrow("the cluster needs the vote of b until c responds");
  expect(keepsQuorum(members, previous, ["a", "b", "d"])).toBe(false);
  expect(keepsQuorum(members, previous, previous)).toBe(false);
});

test("every cluster with a quorum settles, with as many live voters as its live members allow", () => {
  for (const [members, voters] of allClusters()) {
    if (!hasQuorum(members, voters)) continue;
    const settled = settle(members, voters);
    // The result is final only when each silent member has returned or is lost.
    if (members.some(({ isUp, isLost }) => !isUp && !isLost)) continue;
    const up = members.filter(({ isUp }) => isUp);
    const live = up.filter(({ nodeId }) => settled.includes(nodeId));
    const hasSpare = up.some((one) => !one.isDrained && !live.includes(one));
    const isRight = hasSpare
      ? live.length === voterTarget(up.length) && !live.some(({ isDrained }) => isDrained)
      : live.length <= voterTarget(up.length);
    check(isRight, members, voters, settled);
    check(live.length === settled.length || (settled.length === 3 && !hasSpare), members, settled);
  }
});

test("any voter hands over its vote with a quorum at each step, unless other voters are silent", () => {
  for (const [members, voters] of allClusters()) {
    if (!hasQuorum(members, voters)) continue;
    for (const leaving of voters) {
      const steps = planVoteHandover(members, voters, leaving);
      const others = members.filter(({ nodeId }) => nodeId !== leaving && voters.includes(nodeId));
      const isRight = steps
        ? steps.every((step) => hasQuorum(members, step)) && !steps.at(-1)!.includes(leaving)
        : !hasQuorum(members, names(others)) && !others.some(({ isLost }) => isLost);
      check(isRight, members, voters, leaving, steps);
    }
  }
});

test.each([3, 4, 5, 6, 9, 20])(
  "%i hosts survive 40 replacements, and then shrink to two",
  (size) => {
    let members: Members = Array.from({ length: size }, (_, id) => ({ nodeId: `n${id}`, ...UP }));
    let voters = settle(members, ["n0"]);
    for (let round = 0; round < 40 + size - 2; round++) {
      const [dead] = voters;
      members = members.map((one) => (one.nodeId === dead ? { ...one, ...LOST } : one));
      expect(hasQuorum(members, voters)).toBe(true);
      if (round < 40) members = [...members, { nodeId: `r${round}`, ...UP }];
      voters = settle(members, voters);
    }
  },
);

test("a lost voter goes before its successor comes, and the third one stays without a successor", () => {
  const voters = ["a", "b", "c"];
  expect(nextVoters(toMembers([UP, UP, LOST, UP]), voters)).toEqual(["a", "b"]);
  expect(nextVoters(toMembers([UP, UP, SILENT, UP]), voters)).toBeUndefined();
  expect(nextVoters(toMembers([UP, UP, LOST]), voters)).toBeUndefined();
  expect(nextVoters(toMembers([UP, UP]), voters)).toEqual(["a", "b"]);
});

test("nodes that count lost members differently do not undo each other's changes", () => {
  expect(nextVoters(toMembers([UP, UP, UP, UP, SILENT]), ["a", "b", "c"])).toBeUndefined();
  const members = toMembers([UP, UP, UP, UP, LOST]);
  expect(settle(members, names(members))).toHaveLength(3);
});

test("a majority must be connected, and able to read the current voters", () => {
  const three = ["a", "b", "c"];
  const members = withLinks(toMembers([UP, UP, UP]), ["ac"]);
  expect(keepsQuorum(members, three, ["a", "c"])).toBe(false);
  expect(keepsQuorum(members, three, ["a", "b"])).toBe(true);
  const four = withLinks(toMembers([UP, UP, UP, SILENT]), ["ac"]);
  expect(keepsQuorum(four, names(four), three)).toBe(false);
});

test("the voters settle with any broken links, and avoid a single one if they can", () => {
  const links = ["ab", "ac", "ad", "bc", "bd", "cd", "ae", "ai"];
  for (const size of [4, 6, 9]) {
    for (const first of STATES) {
      const all = toMembers([first, ...Array<State>(size - 1).fill(UP)]);
      const from = names(all).slice(0, voterTarget(size));
      for (let mask = 0; mask < 2 ** links.length; mask++) {
        const broken = links.filter((_, bit) => mask & (1 << bit));
        const voters = settle(withLinks(all, broken), from);
        if (first !== UP || broken.length !== 1) continue;
        expect(voters.filter((voter) => broken[0]!.includes(voter)).length).toBeLessThan(2);
      }
    }
  }
});
