/** The program behind `npm run test:model`: runs sequences, and shortens the first that fails. */
import { randomInt } from "node:crypto";
import { mkdirSync, mkdtempSync, readFileSync, writeFileSync } from "node:fs";
import { join, resolve } from "node:path";
import { parseArgs } from "node:util";
import { parsePlatform } from "../../src/client/sandboxes/platform.ts";
import { HOST_ARCHITECTURE } from "../../src/system/architecture.ts";
import { errorText } from "../../src/domain/index.ts";
import { hideExtraCertificates } from "../support/npm.ts";
import { Cluster } from "./cluster.ts";
import { CONNECTION_COUNTS } from "./continuity.ts";
import type { Finding } from "./finding.ts";
import { StepGenerator } from "./generator.ts";
import { HOLDER_COUNTS } from "./guests.ts";
import { createCounts, EFFECTS, type Counts } from "./limits.ts";
import { GROUPS, MODELLED_ROUTES } from "./operations/all.ts";
import { runSequence, type RecordedStep } from "./sequence.ts";
import { shorten } from "./shorten.ts";
import type { Limit } from "./space.ts";
import type { Step } from "./steps.ts";

const USAGE = `npm run test:model -- [options]: random operations on three daemons, beside a model
  --minutes N    draw new steps for so long (default: 10)
  --sequences N  run N whole sequences instead, however long they take
  --seed S       the seed of the first sequence; the next has S + 1 (default: a random seed)
  --steps N      the length of a sequence (default: 300)
  --only A,B     only the operations of these files, such as starts,sandboxes,volumes
  --platform P   amd64 or arm64: the guests, which are emulated if the host differs
  --cuts N       cut the power after one in N single operations (default: 12)
  --reach N      fail unless full disks and quotas have each been reached N times (default: 0)
  --shorten N    begin attempts to shorten a failed sequence for N minutes (default: 10)
  --replay FILE  run the steps that a failed run has stored`;

function readOptions() {
  const text = (value: number) => ({ type: "string", default: String(value) }) as const;
  try {
    const { values } = parseArgs({
      options: {
        minutes: text(10),
        seed: text(randomInt(1_000_000)),
        steps: text(300),
        shorten: text(10),
        reach: text(0),
        cuts: text(12),
        only: { type: "string", default: Object.keys(GROUPS).join() },
        sequences: { type: "string" },
        replay: { type: "string" },
        platform: { type: "string", default: HOST_ARCHITECTURE },
        help: { type: "boolean" },
      },
    });
    if (values.help) {
      console.log(USAGE);
      process.exit(0);
    }
    const read = (name: Exclude<keyof typeof values, "help">, least: number): number => {
      const value = values[name] ?? "";
      if (/^\d{1,9}$/.test(value) && Number(value) >= least) return Number(value);
      throw new Error(`--${name} takes a whole number of at least ${least}, not "${value}"`);
    };
    return {
      architecture: parsePlatform(values.platform),
      minutes: read("minutes", 1),
      sequences: values.sequences === undefined ? undefined : read("sequences", 1),
      seed: read("seed", 0),
      length: read("steps", 1),
      operations: values.only.split(",").flatMap(findGroup),
      shortenMinutes: read("shorten", 0),
      cutsOneIn: read("cuts", 1),
      leastReached: read("reach", 0),
      stored: values.replay === undefined ? undefined : readSteps(values.replay),
    };
  } catch (error) {
    console.error(`${errorText(error)}\n\n${USAGE}`);
    process.exit(2);
  }
}

function findGroup(name: string) {
  if (Object.hasOwn(GROUPS, name)) return GROUPS[name]!;
  throw new Error(`--only takes some of ${Object.keys(GROUPS).join(", ")}, not "${name}"`);
}

function readSteps(path: string): Step[] {
  const steps: unknown = JSON.parse(readFileSync(path, "utf8"));
  const isStep = (step: Partial<Step> | null) => Array.isArray(step?.calls);
  if (Array.isArray(steps) && steps.every(isStep)) return steps as Step[];
  throw new Error(`${path} has no steps of a sequence`);
}

function startTimer(minutes: number): () => boolean {
  const deadline = performance.now() + minutes * 60_000;
  return () => performance.now() < deadline;
}

const options = readOptions();
mkdirSync(".cache/model", { recursive: true });
const dir = mkdtempSync(resolve(`.cache/model/seed-${options.seed}-`));
process.env["TEST_SHARED_DIR"] = dir;
hideExtraCertificates();
Cluster.architecture = options.architecture;

const replay = (steps: readonly Step[], name: string) =>
  runSequence((_runner, index) => steps[index], join(dir, name));

async function report(finding: Finding, failed: readonly RecordedStep[]): Promise<void> {
  const file = join(dir, "steps.json");
  writeFileSync(file, JSON.stringify(failed));
  console.log(`FAILED after ${failed.length} steps: ${finding.message.slice(0, 6_000)}\n`);
  let attempts = 0;
  const failsAgain = async (steps: readonly Step[]) => {
    const result = await replay(steps, `attempt-${++attempts}`);
    const isSame = result.finding?.kind === finding.kind;
    console.log(`attempt ${attempts}: ${steps.length} steps, ${isSame ? "" : "not "}reproduced`);
    return isSame ? result.steps : undefined;
  };
  const shortest = await shorten(failed, failsAgain, startTimer(options.shortenMinutes));
  writeFileSync(file, JSON.stringify(shortest));
  console.log("The shortest sequence that has failed:");
  for (const [index, { text }] of shortest.entries()) console.log(`${index + 1}. ${text}`);
  console.log(
    `\nlogs: ${dir}\nrepeat it: npm run test:model -- --platform ${options.architecture} --replay ${file}`,
  );
}

const hasTime = startTimer(options.minutes);
const missed = new Set(MODELLED_ROUTES);
const total = createCounts();
const LIMITS = ["disk", "quota"] as const;
function printCounts(): void {
  for (const limit of LIMITS) {
    const counts = EFFECTS.map((effect) => `${total[limit][effect]} ${effect}`);
    console.log(`${limit}: ${counts.join(", ")}`);
  }
  const { uses, checks, reclaims } = HOLDER_COUNTS;
  console.log(`held memory: ${uses} uses, ${checks} checks, ${reclaims} of them after a reclaim`);
  console.log(`connections: ${CONNECTION_COUNTS.open} open, ${CONNECTION_COUNTS.ended} ended`);
}
let passed = 0;
const continues = () => (options.sequences === undefined ? hasTime() : passed < options.sequences);
do {
  const seed = options.seed + passed;
  const generator = new StepGenerator(seed, options.operations, options.cutsOneIn);
  const name = options.stored ? "replay" : `sequence-${seed}`;
  console.log(`${name}: its history goes to ${join(dir, name)}`);
  const { steps, reached, counts, finding } = await (options.stored
    ? replay(options.stored, name)
    : runSequence(
        (runner, index) =>
          index < options.length && continues()
            ? generator.next(runner.model, runner.cluster.limits.room)
            : undefined,
        join(dir, name),
      ));
  for (const limit of LIMITS) {
    for (const effect of EFFECTS) total[limit][effect] += counts[limit][effect];
  }
  if (finding !== undefined) {
    await report(finding, steps);
    printCounts();
    console.log(`model: ${passed} passed, 1 failed`);
    process.exit(1);
  }
  passed++;
  for (const route of reached) missed.delete(route);
  const pairs = steps.filter(({ calls }) => calls.length > 1).length;
  const kills = steps.filter(({ kill }) => kill).length;
  const cuts = steps.filter(({ cutsPower }) => cutsPower).length;
  const faults = `${kills} with a kill, ${cuts} with a power cut`;
  console.log(`${name}: ${steps.length} steps, ${pairs} with two operations, ${faults}`);
} while (continues() && !options.stored);
const count = MODELLED_ROUTES.length;
console.log(`${count - missed.size} of the model's ${count} routes have succeeded`);
if (missed.size > 0 && missed.size < count / 4) console.log(`missed: ${[...missed].join(", ")}`);
printCounts();
const isMissed = ({ recoveries: _recoveries, ...reached }: Counts[Limit]) =>
  Object.values(reached).reduce((sum, count) => sum + count) < options.leastReached;
if (Object.values(total).some(isMissed)) {
  console.log(`FAILED: each limit was to be reached ${options.leastReached} times`);
  console.log(`model: ${passed} passed, 1 failed`);
  process.exit(1);
}
console.log(`model: ${passed} passed, 0 failed`);
process.exit(0);
