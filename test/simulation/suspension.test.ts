/** Suspends a project on simulated hosts: with faults at each step, and at each step of other work. */
import { expect, it } from "vitest";
import { runSeeds } from "../../scripts/sim.mjs";
import { SEED } from "../support/seed.ts";
import { scaled } from "../support/time-scale.ts";
import { SUSPENSION_KINDS } from "./suspension/cases.ts";

it.each(Object.keys(SUSPENSION_KINDS))(
  "a suspension stops all guests and loses nothing: %s",
  { timeout: scaled(120_000) },
  async (kind) => {
    const { found, totals } = await runSeeds(`suspension/${kind}`, 1 + (SEED % 2), 1);
    expect(found, JSON.stringify(found)).toBeUndefined();
    expect(totals["cases"]).toBeGreaterThan(0);
  },
);
