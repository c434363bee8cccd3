/** Volumes with copies in the simulation. */
import { expect, test } from "vitest";
import { runSeeds } from "../../scripts/sim.mjs";

test("volumes with copies are taken over, have one writer, and lose no write", async () => {
  const { found, totals } = await runSeeds("volumes", 4, 8);
  expect(found, JSON.stringify(found)).toBeUndefined();
  expect(totals["volumes taken over"]).toBeGreaterThan(0);
});
