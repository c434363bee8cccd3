// Runs the cluster's protocols in simulation: `npm run sim -- [--seed N] [--scenario S] [--seeds K]
// [--minutes M] [--jobs J] [--mutants] [--model N]`. For each failure it prints the command that
// replays it exactly.
import { spawn } from "node:child_process";
import { readFileSync } from "node:fs";
import { cpus } from "node:os";
import { dirname, join } from "node:path";
import { fileURLToPath } from "node:url";
import { parseArgs } from "node:util";
import { compileProgram } from "./lib/program.mjs";
import { MUTANTS } from "../test/simulation/mutants.mjs";

const root = dirname(dirname(fileURLToPath(import.meta.url)));
export const SCENARIOS = [
  "registers",
  "copies",
  "creations",
  "voters",
  "handovers",
  "leaders",
  "drift",
  "fencing",
  "spread",
  "purge",
  "founding",
  "formation",
];
const CHUNK = 100;

/** @typedef {{ scenario: string, seed: number, violation: string, trace: string[] }} Found */

/**
 * Runs `count` seeds, beginning with `first`. Stops at the first failure.
 * @returns {Promise<{ ran: number, totals: Record<string, number>, found?: Found, traceHash?: number }>}
 */
export async function runSeeds(
  scenario,
  first,
  count,
  /** @type {{ mutant?: object, untilMs?: number }} */ { mutant, untilMs = 0 } = {},
) {
  const main = await compileProgram("test/simulation/main.ts", { mutant });
  return new Promise((resolve, reject) => {
    // Gives short-lived objects more heap, because most of a simulated world becomes garbage
    // quickly.
    const young = "--max-semi-space-size=32";
    const args = [young, main, scenario, first, count, untilMs];
    const child = spawn(process.execPath, args.map(String), { stdio: ["ignore", "pipe", "pipe"] });
    let out = "";
    let err = "";
    child.stdout.on("data", (bytes) => (out += bytes));
    child.stderr.on("data", (bytes) => (err += bytes));
    child.once("exit", (code) => {
      const lines = out
        .trim()
        .split("\n")
        .filter(Boolean)
        .map((line) => JSON.parse(line));
      const total = lines.at(-1);
      if (code !== 0 || total?.ran === undefined) return reject(new Error(err || `exit ${code}`));
      const found = lines.find((line) => line.violation !== undefined);
      const trace = lines.find((line) => line.traceHash !== undefined);
      resolve({ ran: total.ran, totals: total.totals, found, traceHash: trace?.traceHash });
    });
  });
}

function report({ scenario, seed, violation, trace }) {
  for (const line of trace) console.log(`  ${line}`);
  console.log(`\n${scenario}: ${violation}`);
  console.log(`replay: npm run sim -- --scenario ${scenario} --seed ${seed}`);
}

/** Runs several jobs at once. Resolves with their results in order. */
async function pool(jobs, work) {
  const results = [];
  let next = 0;
  const worker = async () => {
    while (next < work.length) {
      const index = next++;
      results[index] = await work[index]();
    }
  };
  await Promise.all(Array.from({ length: jobs }, worker));
  return results;
}

/** Checks that the simulation notices every mutant. @returns the missed ones */
export async function runMutants(jobs, mutants) {
  const missed = [];
  await pool(
    jobs,
    mutants.map((mutant) => async () => {
      const { ran, found } = await runSeeds(mutant.scenario, mutant.first ?? 1, mutant.seeds, {
        mutant,
      });
      if (found === undefined) missed.push(mutant.name);
      const how =
        found === undefined ? `NOT NOTICED in ${ran} seeds` : `noticed at seed ${found.seed}`;
      console.log(
        `${mutant.name}: ${how}${found === undefined ? "" : ` (${found.violation})`}`.slice(0, 200),
      );
    }),
  );
  return missed;
}

/** Runs fresh seeds of all scenarios round-robin. @returns statistics and the first failure */
export async function runFresh(scenarios, options, jobs) {
  const first = options.from;
  const until = options.minutes === undefined ? 0 : Date.now() + options.minutes * 60_000;
  /** @type {Record<string, number>} */
  const totals = {};
  const ran = Object.fromEntries(scenarios.map((name) => [name, 0]));
  /** @type {Found | undefined} */
  let failed;
  let chunk = 0;
  const worker = async () => {
    for (;;) {
      const index = chunk++;
      const scenario = scenarios[index % scenarios.length];
      const done = Math.floor(index / scenarios.length) * CHUNK;
      if (failed !== undefined || (until > 0 && Date.now() > until)) return;
      if (options.seeds !== undefined && done >= options.seeds) return;
      const count = options.seeds === undefined ? CHUNK : Math.min(CHUNK, options.seeds - done);
      const result = await runSeeds(scenario, first + done, count, { untilMs: until });
      ran[scenario] += result.ran;
      for (const [name, number] of Object.entries(result.totals)) {
        totals[name] = (totals[name] ?? 0) + number;
      }
      failed ??= result.found;
    }
  };
  await Promise.all(Array.from({ length: jobs }, worker));
  const sum = Object.values(ran).reduce((a, b) => a + b, 0);
  console.log(`${sum} seeds from ${first} on: ${JSON.stringify(ran)}`);
  console.log(`events in them: ${JSON.stringify(totals)}`);
  return { failed, totals };
}

/** Runs `count` random sequences of operations on whole daemons, each from its own seed. */
async function runModel(first, count, jobs) {
  const chunk = Math.min(500, Math.ceil(count / jobs));
  /** @type {Record<string, number>} */
  const totals = {};
  let begun = 0;
  /** @type {Found | undefined} */
  let failed;
  const worker = async () => {
    while (failed === undefined && begun < count) {
      const from = first + begun;
      const size = Math.min(chunk, count - begun);
      begun += size;
      const { found, totals: counts } = await runSeeds("model", from, size);
      for (const [name, number] of Object.entries(counts)) {
        totals[name] = (totals[name] ?? 0) + number;
      }
      failed ??= found;
    }
  };
  await Promise.all(Array.from({ length: jobs }, worker));
  console.log(`sequences from seed ${first} on: ${JSON.stringify(totals)}`);
  if (failed === undefined) return 0;
  for (const line of failed.trace) console.log(`  ${line}`);
  console.log(`\n${failed.violation}`);
  console.log(`replay: npm run sim -- --model 1 --seed ${failed.seed}`);
  return 1;
}

const USAGE = `npm run sim -- [options]: the cluster's protocols in simulation
  --minutes M      fresh seeds for so long
  --seeds K        so many fresh seeds
  --seed N         one seed again, in each scenario or in that of --scenario
  --scenario S     one of ${SCENARIOS.join(", ")}, operations, disasters, identity, arbiters, scheduling, ondemand, moves, durable, volumes, bases, starts, starts/KIND, start-races, jobs, jobs/KIND, shutdown, shutdown/KIND, suspension, suspension/KIND, fleet, fleet-successors, fleet3, fleet4, fleet5, fleet20, fleet5/DAYS
  --mutants        every known mutant, or those of --scenario, each of which must be noticed
  --model N        so many sequences of operations against a model
  --jobs J         processes at once (default: one for each core)`;

function readFlags() {
  const text = /** @type {const} */ ({ type: "string" });
  const flag = /** @type {const} */ ({ type: "boolean", default: false });
  const counts = { seed: text, seeds: text, minutes: text, jobs: text, model: text };
  try {
    const options = { ...counts, scenario: text, mutants: flag, help: flag };
    const { values } = parseArgs({ options });
    const wrong = Object.keys(counts).find((name) => Number.isNaN(Number(values[name] ?? 0)));
    if (wrong !== undefined) throw new Error(`--${wrong} takes a number, not ${values[wrong]}`);
    return values;
  } catch (error) {
    console.error(`${error.message}\n\n${USAGE}`);
    process.exit(2);
  }
}

async function main() {
  const values = readFlags();
  if (values.help) {
    console.log(USAGE);
    return 0;
  }
  const jobs = Number(values.jobs ?? cpus().length);
  if (values.mutants) {
    const mutants = MUTANTS.filter(({ scenario }) =>
      scenario.startsWith(String(values.scenario ?? "")),
    );
    const missed = await runMutants(jobs, mutants);
    console.log(`\n${mutants.length - missed.length} of ${mutants.length} mutants were noticed`);
    return missed.length === 0 ? 0 : 1;
  }
  if (values.model !== undefined) {
    const first = values.seed ?? Math.floor(Date.now() / 1_000) % 1_000_000;
    return runModel(Number(first), Number(values.model), jobs);
  }
  const scenarios = values.scenario === undefined ? SCENARIOS : [values.scenario];
  if (values.seed !== undefined) {
    for (const scenario of scenarios) {
      const { found, traceHash } = await runSeeds(scenario, Number(values.seed), 1);
      if (found !== undefined) report(found);
      else console.log(`${scenario}, seed ${values.seed}: holds (trace ${traceHash})`);
      if (found !== undefined) return 1;
    }
    return 0;
  }
  // Runs seeds that failed in the past first, then fresh ones, which differ from day to day.
  const known = readFileSync(join(root, "test/simulation/seeds.txt"), "utf8")
    .split("\n")
    .filter((line) => /^\w+ \d+/.test(line))
    .map((line) => line.split(" "));
  for (const [scenario, seed] of known) {
    const { found } = await runSeeds(scenario, Number(seed), 1);
    if (found === undefined) continue;
    report(found);
    return 1;
  }
  const options = {
    from: (Math.floor(Date.now() / 1_000) % 1_000_000) * 1_000 + 1,
    minutes: values.minutes === undefined ? undefined : Number(values.minutes),
    seeds:
      values.seeds === undefined
        ? values.minutes === undefined
          ? CHUNK
          : undefined
        : Number(values.seeds),
  };
  const { failed } = await runFresh(scenarios, options, jobs);
  if (failed === undefined) {
    console.log("no invariant was violated");
    return 0;
  }
  report(failed);
  return 1;
}

if (process.argv[1] === fileURLToPath(import.meta.url)) process.exitCode = await main();
