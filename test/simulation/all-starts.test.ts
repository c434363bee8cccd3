/** Every kind of start in the simulation, with each fault at each of its steps. */
import { expect, test } from "vitest";
import { runSeeds } from "../../scripts/sim.mjs";
import { scaled } from "../support/time-scale.ts";

const LIMIT = { timeout: scaled(900_000) };

test.concurrent("every interrupted start is completed or undone", LIMIT, async () => {
  const { found, totals } = await runSeeds("starts", 1, 1);
  expect(found, JSON.stringify(found)).toBeUndefined();
  expect(totals["cases"]).toBeGreaterThan(1_000);
});

test.concurrent("starts settle among other requests and repeated crashes", LIMIT, async () => {
  const { found, totals } = await runSeeds("start-races", 1, 20);
  expect(found, JSON.stringify(found)).toBeUndefined();
  for (const victim of ["daemon", "worker", "host"])
    expect(totals[`deaths of a ${victim}`]).toBeGreaterThan(0);
});
