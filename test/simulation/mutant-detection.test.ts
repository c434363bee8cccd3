/** The simulation's invariants are strong enough to notice deliberate mistakes in the source. */
import { cpus } from "node:os";
import { expect, it } from "vitest";
import { runMutants } from "../../scripts/sim.mjs";
import { scaled } from "../support/time-scale.ts";
import { MUTANTS } from "./mutants.mjs";

it("the simulation notices every deliberate mistake", { timeout: scaled(1_200_000) }, async () => {
  expect(await runMutants(cpus().length, MUTANTS)).toEqual([]);
});
