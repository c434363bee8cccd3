import { expect, it } from "vitest";
import {
  abortMove,
  commitMove,
  isCommitted,
  mayHaveBeenMissed,
  openMove,
  type SavedMark,
} from "../../../../src/domain/sandbox/owner-record.ts";

const move = { move_id: "first", record_id: "owner", epoch: 0, from: "a", to: "b" };
const opened = openMove(undefined, move);

it("decides a move once", () => {
  const [committed, aborted] = [commitMove(opened, move), abortMove(opened, move)];
  expect(committed).toEqual({ node_id: "b", epoch: 1, committed: "first", stale: ["a"] });
  expect(abortMove(committed, move)).toBeUndefined();
  expect(commitMove(aborted, move)).toBeUndefined();
  for (const side of ["a", "b"]) {
    expect(isCommitted(committed, move, side)).toBe(true);
    expect(isCommitted(aborted, move, side)).toBe(false);
  }
});

it("keeps the target of an earlier attempt from committing", () => {
  const again = { ...move, move_id: "second", to: "c" };
  expect(commitMove(openMove(opened, again), move)).toBeUndefined();
  expect(isCommitted(commitMove(openMove(opened, again), again), move, "b")).toBe(false);
});

it("fences a former owner", () => {
  const late = { ...move, move_id: "late", to: "c" };
  expect(() => openMove(commitMove(opened, move), late)).toThrow("a has an outdated copy");
});

const moved = { node_id: "b", epoch: 1, committed: "first", stale: [] };
const saved = { ...moved, saved: {} as SavedMark };
it.each([
  ["has never moved", undefined, undefined, false],
  ["has moved earlier", moved, moved, false],
  ["is moving", moved, { ...moved, open: "second" }, true],
  ["has ended a move meanwhile", { ...moved, open: "second" }, moved, true],
  ["has moved meanwhile", moved, { ...moved, epoch: 2 }, true],
  ["has a copy", saved, saved, true],
])("whether a search may miss a sandbox that %s", (_, before, after, expected) => {
  expect(mayHaveBeenMissed(before, after)).toBe(expected);
});
