/** The command line of `npm run test:differential`. */
import { randomInt } from "node:crypto";
import { readFileSync } from "node:fs";
import { parseArgs } from "node:util";
import { errorText } from "../../src/domain/index.ts";

const USAGE = `npm run test:differential -- containers|files [options]
  containers     docker's commands, on docker-api and on dockerd
  files          file operations, in a bind or a shared volume and in a plain folder
  --minutes N    draw steps for so long (default: 10)
  --steps N      draw N steps instead, however long they take
  --seed S       the seed of the first sequence; the next has S + 1 (default: a random seed)
  --replay FILE  run the steps of a file, in which an empty line begins another sequence
  --keep-going   continue a sequence after a finding, although its sides may then differ`;

function readNumber(name: string, value: string, least: number): number {
  if (/^\d{1,9}$/.test(value) && Number(value) >= least) return Number(value);
  throw new Error(`--${name} takes a whole number of at least ${least}, not "${value}"`);
}

function readSequences(path: string): string[][] {
  const sequences = readFileSync(path, "utf8")
    .split("\n\n")
    .map((text) => text.split("\n").filter((line) => /^[^#]/.test(line)))
    .filter((steps) => steps.length > 0);
  if (sequences.length === 0) throw new Error(`${path} has no steps`);
  return sequences;
}

export function readOptions() {
  try {
    const text = { type: "string" } as const;
    const { values, positionals } = parseArgs({
      allowPositionals: true,
      options: {
        minutes: text,
        steps: text,
        seed: text,
        replay: text,
        "keep-going": { type: "boolean" },
        help: { type: "boolean" },
      },
    });
    if (values.help) {
      console.log(USAGE);
      process.exit(0);
    }
    const { minutes, steps, replay, seed = String(randomInt(1_000_000)) } = values;
    const part = positionals.join(" ");
    if (part !== "containers" && part !== "files")
      throw new Error("name one part: containers or files");
    if ([minutes, steps, replay].filter((value) => value !== undefined).length > 1)
      throw new Error("give only one of --minutes, --steps and --replay");
    return {
      part,
      keepsGoing: values["keep-going"] === true,
      seed: readNumber("seed", seed, 0),
      minutes: steps === undefined ? readNumber("minutes", minutes ?? "10", 1) : Infinity,
      steps: steps === undefined ? Infinity : readNumber("steps", steps, 1),
      stored: replay === undefined ? undefined : readSequences(replay),
    } as const;
  } catch (error) {
    console.error(`${errorText(error)}\n\n${USAGE}`);
    process.exit(2);
  }
}
