import { readFileSync } from "node:fs";
import { expect, it, onTestFinished } from "vitest";
import { compileProgram } from "../../scripts/lib/program.mjs";
import { withFolder } from "../support/storage.ts";
import { runCampaign } from "./campaign.ts";
import { Supervisor } from "./supervisor.ts";
import type { Finding } from "./worker.ts";

async function supervise(hangMs = 60_000): Promise<Supervisor> {
  const supervisor = new Supervisor(await compileProgram("test/fuzz/faulty.ts"), hangMs);
  onTestFinished(() => supervisor.close());
  return supervisor;
}

it.each([
  ["throws", "RangeError"],
  ["backtracks", "it computes for too long"],
  ["waits", "it never answers"],
  ["rejects", "nobody handles it"],
  ["allocates", "more than 64 MiB"],
  ["counts", "depends on how the stream is cut"],
])("finds a parser that %s: %s", async (target, problem) => {
  const supervisor = await supervise(target === "backtracks" ? 100 : undefined);
  const { findings } = await supervisor.run({ target, seed: "1", count: 10 });
  expect(findings[0]?.problem).toContain(problem);
});

it("makes the same inputs for a seed, and others for another", async () => {
  const supervisor = await supervise();
  const collectInputs = async (seed: string) =>
    (await supervisor.run({ target: "throws", seed, count: 20 })).findings.map((one) => one.input);
  const first = await collectInputs("1");
  expect(await collectInputs("1")).toEqual(first);
  expect(await collectInputs("2")).not.toEqual(first);
});

it("continues after a finding that ends the thread, and saves files that replay", () =>
  withFolder(async (out) => {
    const supervisor = await supervise();
    let batches = 0;
    const campaign = { targets: ["waits", "throws"], seed: "1", out, print: () => undefined };
    const files = await runCampaign(supervisor, { ...campaign, isOver: () => batches++ === 2 });
    const saved = files.map((file) => JSON.parse(readFileSync(file, "utf8")) as Finding);
    expect(saved.map(({ target }) => target)).toEqual(campaign.targets);
    for (const one of saved) {
      expect((await supervisor.run(one)).findings[0]?.problem).toContain(one.problem.slice(0, 16));
    }
  }));
