/** A month in which hosts are replaced without a goodbye, in simulation. */
import { describe, expect, it } from "vitest";
import { runSeeds } from "../../scripts/sim.mjs";
import { scaled } from "../support/time-scale.ts";

const EVENTS = [
  "broken links",
  "days with another size",
  "deletions on dead hosts",
  "prompt responses beside a dead member",
  "returns after a removal",
  "templates deleted",
  "timeouts on dead hosts",
];

describe("a group that loses a host every day", { timeout: scaled(1_200_000) }, () => {
  // The seed decides about `accept_sandbox_loss`, and about a member that stays dead.
  it.each([
    { size: 3, first: 1, seeds: 4 },
    { size: 4, first: 1, seeds: 2 },
    { size: 5, first: 3, seeds: 2 },
    { size: 20, first: 2, seeds: 1 },
  ])("works for a month without an operator, with $size hosts", async ({ size, first, seeds }) => {
    const { found, totals } = await runSeeds(`fleet${size}`, first, seeds);
    expect(found, JSON.stringify(found)).toBeUndefined();
    expect(totals["days"]).toBe(30 * seeds);
    expect(EVENTS.filter((name) => totals[name] === undefined)).toEqual([]);
  });
});
