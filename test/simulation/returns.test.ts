/** Hosts that return after their objects were deleted, in the simulation. */
import { expect, test } from "vitest";
import { runSeeds } from "../../scripts/sim.mjs";

test("a late host brings nothing deleted back, and takes no name that is in use", async () => {
  const { found, totals } = await runSeeds("returns", 1, 4);
  expect(found, JSON.stringify(found)).toBeUndefined();
  expect(Object.keys(totals).filter((key) => key.startsWith("absence"))).toHaveLength(4);
});
