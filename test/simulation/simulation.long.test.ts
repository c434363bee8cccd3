/** The protocols in simulation: equal seeds give equal runs, and new seeds hold. */
import { cpus } from "node:os";
import { describe, expect, it } from "vitest";
import { SCENARIOS, runFresh, runSeeds } from "../../scripts/sim.mjs";

const MINUTES = 60_000;

describe("the simulation", { timeout: 20 * MINUTES }, () => {
  it("gives the same run for the same seed", async () => {
    for (const scenario of SCENARIOS) {
      const [one, two] = await Promise.all([runSeeds(scenario, 5, 1), runSeeds(scenario, 5, 1)]);
      expect(one.traceHash).toBe(two.traceHash);
      expect(one.totals).toEqual(two.totals);
    }
  });

  it("holds in new seeds, while every kind of fault occurs", async () => {
    const from = (Math.floor(Date.now() / 1_000) % 1_000_000) * 1_000 + 1;
    const { failed, totals } = await runFresh(SCENARIOS, { from, seeds: 20 }, cpus().length);
    expect(failed, JSON.stringify(failed)).toBeUndefined();
    for (const name of [
      "crashes",
      "pauses",
      "cuts",
      "full disks",
      "voter changes",
      "purged tombstones",
      "copies put back",
    ]) {
      expect(totals[name], name).toBeGreaterThan(10);
    }
  });

  it("gives out no id or name twice, and refuses the duplicates of partitions", async () => {
    const { found, totals } = await runSeeds("identity", 1, 8);
    expect(found, JSON.stringify(found)).toBeUndefined();
    const refusals = ["sandbox", "volume"].map((kind) => `refused: ${kind}_already_exists`);
    for (const name of [...refusals, "sandboxes started", "unreachable listed", "duplicates"]) {
      expect(totals[name], name).toBeGreaterThan(0);
    }
  });

  it("loses no snapshot in new seeds", async () => {
    const from = (Math.floor(Date.now() / 1_000) % 1_000_000) * 1_000 + 1;
    const { failed, totals } = await runFresh(["disasters"], { from, seeds: 60 }, cpus().length);
    expect(failed, JSON.stringify(failed)).toBeUndefined();
    expect(totals["removed snapshots"]).toBeGreaterThan(10);
  });
});
