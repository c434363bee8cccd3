/** Runs the fuzzer's first batch of a target as a test. */
import { afterAll, expect } from "vitest";
import { compileProgram } from "../../scripts/lib/program.mjs";
import { SEED } from "../support/seed.ts";
import { scaled } from "../support/time-scale.ts";
import { BATCH_INPUTS } from "./campaign.ts";
import { Supervisor } from "./supervisor.ts";

/** Ten times the limit of `npm run fuzz`, so that a slow machine finds the same as a fast one. */
const HANG_MS = scaled(10_000);
/** Targets that need milliseconds for an input. */
const FEWER: Readonly<Record<string, number>> = {
  ext4: 100,
  compression: 200,
  page: 200,
  dockerfile: 200,
  tar: 400,
  manifests: 400,
  backup: 300,
  multipart: 400,
  configuration: 300,
  overlays: 100,
  snapshots: 100,
  cubesandbox: 300,
};

/** The supervisor ends with the calling test file. */
export async function startSupervisor(): Promise<Supervisor> {
  const supervisor = new Supervisor(await compileProgram("test/fuzz/thread.ts"), HANG_MS);
  afterAll(() => supervisor.close());
  return supervisor;
}

export async function expectCleanBatch(supervisor: Supervisor, target: string): Promise<void> {
  const count = FEWER[target] ?? BATCH_INPUTS;
  const { findings, accepted, refused } = await supervisor.run({
    target,
    seed: `${SEED} 0`,
    count,
  });
  const problems = findings.map(({ parser, problem }) => `${parser}: ${problem.slice(0, 1_000)}`);
  expect(problems, `to save the inputs: npm run fuzz -- --seed ${SEED} ${target}`).toEqual([]);
  // Inputs that all fail at the first check, or all pass, would show nothing.
  expect(accepted).toBeGreaterThan(count / 20);
  expect(refused).toBeGreaterThan(count / 20);
}
