/** The cost and the limits of records, in the simulation. */
import { expect, test } from "vitest";
import { runSeeds } from "../../scripts/sim.mjs";

test("a change reads no more of the catalog beside many objects of its kind", async () => {
  const { found, totals } = await runSeeds("growth", 1, 1);
  expect(found, JSON.stringify(found)).toBeUndefined();
  expect(totals["cases"]).toBe(8);
});

test("simultaneous requests through five nodes fill a limit exactly, also beside faults", async () => {
  const { found, totals } = await runSeeds("limits", 1, 2);
  expect(found, JSON.stringify(found)).toBeUndefined();
  expect(totals["cases"]).toBe(8);
});
