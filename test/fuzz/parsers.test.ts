/** Fuzzes the wire format, and repeats the inputs of all earlier findings. */
import { expect, it } from "vitest";
import { expectCleanBatch, startSupervisor } from "./batches.ts";
import { REGRESSIONS } from "./regressions.ts";
import { toBytes } from "./target.ts";

const supervisor = await startSupervisor();

it("accepts or refuses a batch of inputs of wire", () => expectCleanBatch(supervisor, "wire"));

it.each(REGRESSIONS)("%s, %s: %s %s", async (target, parser, verb, _what, sample) => {
  const input = toBytes(sample).toString("base64");
  const { findings, accepted } = await supervisor.run({ target, parser, input });
  expect(findings.map(({ problem }) => problem.slice(0, 1_000))).toEqual([]);
  expect(accepted === 1 ? "accepts" : "refuses").toBe(verb);
});
