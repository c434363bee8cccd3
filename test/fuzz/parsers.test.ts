import { afterAll, expect, it } from "vitest";
import { compileProgram } from "../../scripts/lib/program.mjs";
import { BATCH_INPUTS } from "./campaign.ts";
import { REGRESSIONS } from "./regressions.ts";
import { Supervisor } from "./supervisor.ts";
import { toBytes } from "./target.ts";
import { TARGETS } from "./targets/all.ts";
import { longCases } from "../support/long.ts";

/** Ten times the limit of `npm run fuzz`, so that a slow machine finds the same as a fast one. */
const HANG_MS = 10_000;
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

const supervisor = new Supervisor(await compileProgram("test/fuzz/thread.ts"), HANG_MS);
afterAll(() => supervisor.close());

/** The short run fuzzes only the wire format, and repeats all known inputs. */
const FUZZED = Object.keys(TARGETS).flatMap((target) =>
  target === "wire" ? [target] : longCases([target]),
);

it.each(FUZZED)("accepts or refuses a batch of inputs of %s", async (target) => {
  const count = FEWER[target] ?? BATCH_INPUTS;
  const { findings, accepted, refused } = await supervisor.run({ target, seed: "1 0", count });
  const problems = findings.map(({ parser, problem }) => `${parser}: ${problem.slice(0, 1_000)}`);
  expect(problems, `to save the inputs: npm run fuzz -- --seed 1 ${target}`).toEqual([]);
  // Inputs that all fail at the first check, or all pass, would show nothing.
  expect(accepted).toBeGreaterThan(count / 20);
  expect(refused).toBeGreaterThan(count / 20);
});

it.each(REGRESSIONS)("%s, %s: %s %s", async (target, parser, verb, _what, sample) => {
  const input = toBytes(sample).toString("base64");
  const { findings, accepted } = await supervisor.run({ target, parser, input });
  expect(findings.map(({ problem }) => problem.slice(0, 1_000))).toEqual([]);
  expect(accepted === 1 ? "accepts" : "refuses").toBe(verb);
});
