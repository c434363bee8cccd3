/** A long run: shares the time among targets, saves what it finds, and prints a table. */
import { createHash } from "node:crypto";
import { mkdirSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import type { Supervisor } from "./supervisor.ts";
import type { Finding } from "./worker.ts";

export { Supervisor } from "./supervisor.ts";
export { TARGETS } from "./targets/all.ts";

interface Campaign {
  readonly targets: readonly string[];
  readonly seed: string;
  /** Folder for the findings. */
  readonly out: string;
  readonly isOver: () => boolean;
  readonly print: (line: string) => void;
}

/** The tests run the first batch of seed 1. */
export const BATCH_INPUTS = 800;
const COUNTS = ["inputs", "accepted", "refused", "cpuMs"] as const;
const rowFor = (target: string) => ({ target, inputs: 0, accepted: 0, refused: 0, cpuMs: 0 });

/** Names a finding by where it was thrown, because messages quote the input. */
function findingName({ target, parser, problem }: Finding): string {
  const frame = /^ +at .*file:.*$/m.exec(problem)?.[0] ?? problem.slice(0, 40);
  const hash = createHash("sha256").update(`${parser} ${frame}`).digest("hex");
  return `${target}-${hash.slice(0, 8)}.json`;
}

const line = (name: string, cells: readonly (string | number)[]): string =>
  name.padEnd(20) + cells.map((cell) => cell.toLocaleString("en").padStart(13)).join("");

/** @returns the files of the findings, each with the shortest input that caused it */
export async function runCampaign(supervisor: Supervisor, campaign: Campaign): Promise<string[]> {
  const { targets, seed, out, isOver, print } = campaign;
  const rows = targets.map((target) => ({ ...rowFor(target), batches: 0 }));
  const total = rowFor("all");
  const saved = new Map<string, number>();
  while (!isOver()) {
    const row = rows.reduce((least, one) => (one.cpuMs < least.cpuMs ? one : least));
    const batch = { target: row.target, seed: `${seed} ${row.batches++}`, count: BATCH_INPUTS };
    const outcome = await supervisor.run(batch);
    for (const sum of [row, total]) for (const count of COUNTS) sum[count] += outcome[count];
    for (const finding of outcome.findings) {
      const { target, parser, problem, input } = finding;
      const file = join(out, findingName(finding));
      if (!saved.has(file))
        print(`${target}, ${parser}: ${/.{0,160}/.exec(problem)?.[0]}\n  ${file}`);
      if (input.length >= (saved.get(file) ?? Infinity)) continue;
      saved.set(file, input.length);
      mkdirSync(out, { recursive: true });
      writeFileSync(file, `${JSON.stringify(finding, undefined, 2)}\n`);
    }
  }
  print(line("target", ["inputs", "accepted", "refused", "processor s"]));
  for (const { target, inputs, accepted, refused, cpuMs } of [...rows, total]) {
    print(line(target, [inputs, accepted, refused, Math.round(cpuMs / 1_000)]));
  }
  return [...saved.keys()];
}
