import { describe, expect, test } from "vitest";
import {
  EMPTY_ROW,
  SESSION_MARGIN,
  acceptStep,
  firstBallot,
  candidateOrder,
  endWatched,
  isOver,
  latestAccepted,
  majoritySize,
  prepareStep,
  sessionValidityMs,
  watchLeftMs,
  watchSession,
} from "../../../../src/domain/index.ts";

const ballot = (counter: number, node = "a") => ({ counter, node });

describe("a voter", () => {
  test("promises only higher ballots, and refuses lower ones", () => {
    const first = prepareStep(EMPTY_ROW, ballot(3));
    expect(first.ok).toBe(true);
    if (!first.ok) return;
    expect(prepareStep(first.row, ballot(3)).ok).toBe(false);
    expect(acceptStep(first.row, { ballot: ballot(2), version: 1 }, ballot(3), 1).ok).toBe(false);
    expect(prepareStep(first.row, ballot(3, "b")).ok).toBe(true);
  });

  test("accepts once: the promise of an acceptance makes its late duplicate fail", () => {
    const accepted = { ballot: ballot(5), version: 1, value: "x" };
    const first = acceptStep(EMPTY_ROW, accepted, ballot(6), 1);
    expect(first.ok).toBe(true);
    if (first.ok) expect(acceptStep(first.row, accepted, ballot(6), 1).ok).toBe(false);
  });

  test("accepts a value without a prepare phase only if it has neither promised nor accepted others", () => {
    const first = { ballot: firstBallot("a"), version: 1, value: "x" };
    expect(acceptStep(EMPTY_ROW, first, ballot(2), 1).ok).toBe(true);
    const requested = prepareStep(EMPTY_ROW, ballot(2, "b"));
    if (requested.ok) expect(acceptStep(requested.row, first, ballot(2), 1).ok).toBe(false);
    const lone = { promised: ballot(0, ""), accepted: { ballot: ballot(0, ""), version: 7 } };
    expect(acceptStep(lone, first, ballot(2), 1).ok).toBe(false);
    const other = acceptStep(EMPTY_ROW, first, firstBallot("a"), 1);
    const late = { ...first, ballot: firstBallot("b") };
    if (other.ok) expect(acceptStep(other.row, late, ballot(2), 1).ok).toBe(false);
  });
});

test("the value with the highest ballot counts; among values without a prepare phase, the newest", () => {
  const low = { ballot: ballot(1), version: 9, value: "low" };
  const high = { ballot: ballot(2), version: 2, value: "high" };
  expect(latestAccepted([low, high])).toBe(high);
  const lone = { ballot: ballot(0, ""), version: 7, value: "lone" };
  expect(latestAccepted([EMPTY_ROW.accepted, lone])).toBe(lone);
  expect(latestAccepted([lone, low])).toBe(low);
});

test("any two majorities of the same voters share a voter", () => {
  for (let voters = 1; voters <= 7; voters++) {
    expect(2 * majoritySize(voters)).toBeGreaterThan(voters);
  }
});

describe("a session", () => {
  const session = { node_id: "a", incarnation: 2, beat: 5, term_ms: 1_000, ended: false };

  test("is trusted for less time than others must watch it, with clock rates within 10 %", () => {
    const term = 1_000;
    expect(sessionValidityMs(term) / 0.9).toBeLessThan(term / 1.1);
    expect(1 - SESSION_MARGIN).toBeLessThan(0.9 / 1.1);
  });

  test("is watched anew after each beat, and ended only without one", () => {
    const first = watchSession(undefined, session, 100);
    expect(watchSession(first, session, 900)).toBe(first);
    expect(watchLeftMs(first, 1_000, 1_099)).toBe(1);
    const moved = watchSession(first, { ...session, beat: 6 }, 900);
    expect(moved.sinceMs).toBe(900);
    expect(endWatched({ ...session, beat: 6 }, first)).toBeUndefined();
    expect(endWatched(session, first)).toMatchObject({ incarnation: 3, ended: true });
  });

  test("releases everything claimed under it when it ends", () => {
    const leader = {
      template_id: "t",
      node_id: "a",
      incarnation: 2,
      epoch: 1,
      released: false,
      since: "",
    };
    expect(isOver(leader, session)).toBe(false);
    expect(isOver(leader, undefined)).toBe(false);
    expect(isOver(leader, { ...session, ended: true })).toBe(true);
    expect(isOver(leader, { ...session, incarnation: 3 })).toBe(true);
  });
});

describe("candidates", () => {
  test("are distributed evenly, and change only for the keys of a node that leaves", () => {
    const nodes = ["a", "b", "c", "d", "e"];
    const keys = Array.from({ length: 5_000 }, (_, index) => `tpl-${index}`);
    const first = (key: string, of: readonly string[]) => candidateOrder(key, of)[0];
    for (const node of nodes) {
      const share = keys.filter((key) => first(key, nodes) === node).length / keys.length;
      expect(share).toBeGreaterThan(0.17);
      expect(share).toBeLessThan(0.23);
    }
    const left = nodes.slice(0, 4);
    for (const key of keys) {
      if (first(key, nodes) !== "e") expect(first(key, left)).toBe(first(key, nodes));
    }
  });
});
