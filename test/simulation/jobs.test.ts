/** Kills the leader of a template's job at each step, on simulated hosts. */
import { expect, it } from "vitest";
import { runSeeds } from "../../scripts/sim.mjs";
import type { JobWork } from "../../src/domain/index.ts";
import { SEED } from "../support/seed.ts";
import { scaled } from "../support/time-scale.ts";
import { JOB_KINDS } from "./jobs/kinds.ts";

it.each(Object.entries(JOB_KINDS))(
  "a job ends correctly and leaves nothing behind, wherever its leader dies: %s",
  { timeout: scaled(120_000) },
  async (name, { steps }) => {
    const { found, totals } = await runSeeds(`jobs/${name}`, 1 + (SEED % 2), 1);
    expect(found, JSON.stringify(found)).toBeUndefined();
    expect(totals["cases"]).toBeGreaterThan(steps.length);
  },
);

it("the kinds of job together take every step", () => {
  // The compiler refuses this table if it lacks a step.
  const all: Record<JobWork["name"], true> = {
    drop_late_redo: true,
    report_restart: true,
    begin: true,
    claim_template: true,
    plan_redo: true,
    convert_image: true,
    run_build: true,
    define_template: true,
    define_imported: true,
    request_redo: true,
    await_replicas: true,
    enter_phase: true,
    report_loss: true,
    make_variants: true,
    register: true,
  };
  const taken = Object.values(JOB_KINDS).flatMap(({ steps }) => steps);
  expect(new Set(taken)).toEqual(new Set(Object.keys(all)));
});
