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
  it("works for a month without an operator", async () => {
    const { found, totals } = await runSeeds("fleet3", 3, 1);
    expect(found, JSON.stringify(found)).toBeUndefined();
    expect(totals["days"]).toBe(30);
    expect(EVENTS.filter((name) => totals[name] === undefined)).toEqual([]);
  });

  // The seed decides about `accept_sandbox_loss`, and about a member that stays dead.
  it.each([
    { size: 4, days: 7, seed: 1 },
    { size: 5, days: 7, seed: 4 },
    { size: 20, days: 3, seed: 2 },
  ])("works for $days days with $size hosts", async ({ size, days, seed }) => {
    const { found, totals } = await runSeeds(`fleet${size}/${days}`, seed, 1);
    expect(found, JSON.stringify(found)).toBeUndefined();
    expect(totals["days"]).toBe(days);
  });
});

it("a host returns when all members that it knew have been replaced", async () => {
  const { found, totals } = await runSeeds("fleet-successors", 1, 1);
  expect(found, JSON.stringify(found)).toBeUndefined();
  expect(totals["returns after a removal"]).toBe(1);
});
