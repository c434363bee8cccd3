/** One seed of each protocol, and of whole daemons, in simulation. */
import { describe, expect, it } from "vitest";
import { SCENARIOS, runSeeds } from "../../scripts/sim.mjs";

describe("the simulation", () => {
  it.each(SCENARIOS)("holds in the scenario %s", async (scenario) => {
    const { found, ran } = await runSeeds(scenario, 1, 1);
    expect(found, JSON.stringify(found)).toBeUndefined();
    expect(ran).toBe(1);
  });

  it("keeps working for some days on which hosts are replaced without a goodbye", async () => {
    const { found, totals } = await runSeeds("fleet", 3, 1);
    expect(found, JSON.stringify(found)).toBeUndefined();
    expect(totals["prompt responses beside a dead member"]).toBeGreaterThan(0);
  });

  it("holds while daemons get random requests and die during them", async () => {
    const { found, totals } = await runSeeds("operations", 301, 1);
    expect(found, JSON.stringify(found)).toBeUndefined();
    expect(totals["crashes"]).toBeGreaterThan(0);
  });
});
