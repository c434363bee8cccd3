import { expect, it } from "vitest";
import { mayReappear } from "../../../../src/domain/index.ts";
import {
  abortMove,
  commitMove,
  isCommitted,
  openMove,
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

it("a sandbox that no node has may reappear during a move, but not after its move", () => {
  const moved = { node_id: "b", epoch: 1, committed: "first", stale: [] };
  expect([undefined, moved, { ...moved, open: "second" }].map(mayReappear)).toEqual([
    false,
    false,
    true,
  ]);
});
