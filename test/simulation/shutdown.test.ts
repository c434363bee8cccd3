/** Reboots simulated hosts at each step of the work that gives a guest a process. */
import { expect, it } from "vitest";
import { runSeeds } from "../../scripts/sim.mjs";
import { SEED } from "../support/seed.ts";
import { scaled } from "../support/time-scale.ts";
import { SHUTDOWN_KINDS } from "./shutdown/kinds.ts";

it.each(Object.keys(SHUTDOWN_KINDS))(
  "a shutdown during %s loses no guest's memory",
  { timeout: scaled(180_000) },
  async (kind) => {
    const { found, totals } = await runSeeds(`shutdown/${kind}`, 1 + (SEED % 2), 1);
    expect(found, JSON.stringify(found)).toBeUndefined();
    expect(totals["cases"]).toBeGreaterThan(2);
  },
);
