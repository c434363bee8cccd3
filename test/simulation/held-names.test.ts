/** Requests for an id or name that an unfinished request holds, in the simulation. */
import { expect, test } from "vitest";
import { runSeeds } from "../../scripts/sim.mjs";

test("a name is refused as taken only when its object exists, and has one winner", async () => {
  const { found, totals } = await runSeeds("held-names", 1, 1);
  expect(found, JSON.stringify(found)).toBeUndefined();
  expect(totals["cases"]).toBe(9);
});
