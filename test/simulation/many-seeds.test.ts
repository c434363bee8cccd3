/** The protocols in simulation: equal seeds give equal runs, and many seeds hold. */
import { cpus } from "node:os";
import { describe, expect, it } from "vitest";
import { SCENARIOS, runFresh, runSeeds } from "../../scripts/sim.mjs";
import { SEED } from "../support/seed.ts";
import { scaled } from "../support/time-scale.ts";

const MINUTES = 60_000;
const from = SEED * 1_000 + 1;

describe("the simulation", { timeout: scaled(20 * MINUTES) }, () => {
  it("gives the same run for the same seed", async () => {
    for (const scenario of SCENARIOS) {
      const [one, two] = await Promise.all([runSeeds(scenario, 5, 1), runSeeds(scenario, 5, 1)]);
      expect(one.traceHash).toBe(two.traceHash);
      expect(one.totals).toEqual(two.totals);
    }
  });

  it("holds in many seeds, while every kind of fault occurs", async () => {
    const { failed, totals } = await runFresh(SCENARIOS, { from, seeds: 10 }, cpus().length);
    expect(failed, JSON.stringify(failed)).toBeUndefined();
    for (const name of [
      "crashes",
      "pauses",
      "cuts",
      "full disks",
      "voter changes",
      "purged tombstones",
      "copies put back",
      "clusters founded",
      "lost disks",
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

  it("keeps names unique and quotas exact on busy nodes, through each kind of fault", async () => {
    const { found, totals } = await runSeeds("arbiters", 1, 5);
    expect(found, JSON.stringify(found)).toBeUndefined();
    const faults = ["restarts", "deaths", "broken links", "voter changes"];
    const refusals = ["refused: quota_exceeded", "refused: sandbox_already_exists"];
    for (const name of [...faults, ...refusals, "started without a quorum"])
      expect(totals[name], name).toBeGreaterThan(0);
  });

  it("loses no snapshot in many seeds", async () => {
    const { failed, totals } = await runFresh(["disasters"], { from, seeds: 60 }, cpus().length);
    expect(failed, JSON.stringify(failed)).toBeUndefined();
    expect(totals["removed snapshots"]).toBeGreaterThan(10);
  });
});
