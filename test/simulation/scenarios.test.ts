/** The protocols and whole daemons in simulation, with the seeds that show most in a short time. */
import { readFileSync } from "node:fs";
import { describe, expect, it } from "vitest";
import { runSeeds } from "../../scripts/sim.mjs";
import { SEED } from "../support/seed.ts";

const FAILED_BEFORE = [
  ...readFileSync(new URL("seeds.txt", import.meta.url), "utf8").matchAll(/^(\w+) (\d+) /gm),
].map(([, scenario, seed]) => [scenario!, Number(seed)] as const);

describe("the simulation", () => {
  it.each(FAILED_BEFORE)(
    "holds in %s with seed %i, which has failed before",
    async (scenario, seed) => {
      expect((await runSeeds(scenario, seed, 1)).found).toBeUndefined();
    },
  );

  it("starts no sandbox twice, and none on a node that is drained", async () => {
    const { found, totals } = await runSeeds("scheduling", 1, 4);
    expect(found, JSON.stringify(found)).toBeUndefined();
    expect(totals["started on another node"]).toBeGreaterThan(0);
    expect(totals["drains confirmed"]).toBeGreaterThan(0);
  });

  it("repairs the copies of on-demand images, and keeps those that are read", async () => {
    const { found, totals } = await runSeeds("ondemand", 7, 4);
    expect(found, JSON.stringify(found)).toBeUndefined();
    expect(totals["replicas on demand"]).toBeGreaterThan(0);
    expect(totals["repairs heard"]).toBeGreaterThan(0);
  });

  it("moves sandboxes and volumes, which never have two owners and are not lost", async () => {
    let missing = ["RUNNING", "PAUSED", "with a volume", "a volume alone"];
    // In a seed with many faults, few moves succeed.
    for (let from = 1; from < 40 && missing.length > 0; from += 4) {
      const { found, totals } = await runSeeds("moves", from, 4);
      expect(found, JSON.stringify(found)).toBeUndefined();
      missing = missing.filter((what) => totals[`moved: ${what}`] === undefined);
    }
    expect(missing).toEqual([]);
  });

  it("forms one cluster from empty nodes, through partitions and lost disks", async () => {
    const { found, totals } = await runSeeds("formation", 1, 30);
    expect(found, JSON.stringify(found)).toBeUndefined();
    for (const name of ["empty nodes cut off from their cluster", "members replaced", "joins"]) {
      expect(totals[name], name).toBeGreaterThan(0);
    }
  });

  it("shares the memory of templates, and collects the artifacts that carry it", async () => {
    const { found, totals } = await runSeeds("bases", 1, 2);
    expect(found, JSON.stringify(found)).toBeUndefined();
    expect(totals["bases imported"]).toBeGreaterThan(0);
  });

  it("runs a durable sandbox on one node at most, and loses no acknowledged pause", async () => {
    const { found, totals } = await runSeeds("durable", 1, 6);
    expect(found, JSON.stringify(found)).toBeUndefined();
    expect(totals["pauses acknowledged"]).toBeGreaterThan(0);
  });

  it("loses no snapshot while folders move, are mounted late and cannot be read", async () => {
    let missing = ["moved folders", "late folders", "unreadable folders", "snapshots taken"];
    // The accidents of a seed change with every message that the protocols gain or lose.
    for (let from = 6; from < 46 && missing.length > 0; from += 4) {
      const { found, totals } = await runSeeds("disasters", from, 4);
      expect(found, JSON.stringify(found)).toBeUndefined();
      missing = missing.filter((name) => (totals[name] ?? 0) === 0);
    }
    expect(missing).toEqual([]);
  });

  it("three daemons reach the state of a simple model after any sequence of operations", async () => {
    const from = 1 + (SEED % 9_985);
    const { found, totals } = await runSeeds("model", from, 15);
    expect(found, `npm run sim -- --model 1 --seed ${found?.seed}`).toBeUndefined();
    expect(totals["sequences"]).toBe(15);
  });
});
