/** A sample of the simulated starts. all-starts.test.ts has every kind. */
import { expect, test } from "vitest";
import { runSeeds } from "../../scripts/sim.mjs";

test("a restart policy runs the command once, whichever step a fault interrupts", async () => {
  const { found, totals } = await runSeeds("starts/policy", 1, 1);
  expect(found, JSON.stringify(found)).toBeUndefined();
  expect(totals["cases"]).toBeGreaterThan(40);
});

test("starts and stops that cannot end as requested lose neither memory nor commands", async () => {
  const { found, totals } = await runSeeds("start-conflicts", 1, 1);
  expect(found, JSON.stringify(found)).toBeUndefined();
  expect(totals["cases"]).toBeGreaterThan(5);
});
