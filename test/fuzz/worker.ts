/** The thread that makes inputs and calls the parsers. */
import assert from "node:assert/strict";
import { setImmediate as nextTurn } from "node:timers/promises";
import { parentPort, workerData } from "node:worker_threads";
import { mutate } from "./mutate.ts";
import { accepts } from "./oracle.ts";
import { Progress } from "./progress.ts";
import { drawFrom, pick } from "./random.ts";
import { toBytes, type Parser, type Target } from "./target.ts";

export interface Case {
  readonly target: string;
  readonly parser: string;
  /** In base64. */
  readonly input: string;
}
export type Finding = Case & { readonly problem: string };
/** A number of new inputs for a target, or a saved one. */
export type Batch =
  Case | { readonly target: string; readonly seed: string; readonly count: number };

interface Prepared {
  readonly name: string;
  readonly parser: Parser;
  readonly samples: Buffer[];
}

/** Enough for quadratic time to take seconds. */
const MAX_BYTES = 65_536;

export const describeProblem = (error: unknown): string =>
  error instanceof Error ? (error.stack ?? error.message) : String(error);

async function prepare(target: Target): Promise<Prepared[]> {
  const all: Prepared[] = [];
  for (const [name, parser] of Object.entries(await target())) {
    const samples = parser.samples.map(toBytes);
    for (const [index, sample] of samples.entries()) {
      const isValid = await accepts({ ...parser, refuses: undefined }, sample);
      assert.ok(isValid, `${name} refuses its sample ${index + 1}`);
    }
    all.push({ name, parser, samples });
  }
  return all;
}

async function run(batch: Batch, all: readonly Prepared[], progress: Progress): Promise<void> {
  const attempt = async ({ name, parser }: Prepared, input: Buffer): Promise<boolean> => {
    progress.begin(name, input);
    try {
      const isAccepted = await accepts(parser, input);
      // Lets an unhandled rejection end the thread while its input is the current one.
      await nextTurn();
      progress.count(isAccepted ? "accepted" : "refused");
      return isAccepted;
    } catch (error) {
      const { target } = batch;
      parentPort?.postMessage({ target, ...progress.current(), problem: describeProblem(error) });
      return false;
    }
  };
  if ("input" in batch) {
    const one = all.find(({ name }) => name === batch.parser);
    assert.ok(one, `${batch.target} has no parser ${batch.parser}`);
    await attempt(one, Buffer.from(batch.input, "base64"));
    return;
  }
  const draw = drawFrom(`${batch.seed} ${batch.target}`);
  const pools = all.map((one) => ({ ...one, samples: [...one.samples] }));
  for (let left = batch.count; left > 0; left--) {
    const one = pick(draw, pools);
    const input = mutate(draw, one.samples, one.parser.maxBytes ?? MAX_BYTES);
    if (draw(8) > 0) one.parser.repair?.(input);
    // Some accepted inputs become samples, so that changes add up.
    const isKept = draw(8) === 0 && input.length < MAX_BYTES / 4;
    if ((await attempt(one, input)) && isKept) one.samples.push(input);
  }
}

/** Runs each batch that arrives. Responds with its findings, and then with null. */
export function serve(targets: Readonly<Record<string, Target>>): void {
  const progress = new Progress((workerData as { memory: SharedArrayBuffer }).memory);
  const prepared = new Map<string, Prepared[]>();
  const handle = async (batch: Batch): Promise<void> => {
    // The thread now ends if a parser waits for something that can never happen.
    parentPort?.unref();
    const target = targets[batch.target];
    assert.ok(target, `there is no target ${batch.target}`);
    const all = prepared.get(batch.target) ?? (await prepare(target));
    prepared.set(batch.target, all);
    await run(batch, all, progress);
    parentPort?.ref();
    parentPort?.postMessage(null);
  };
  parentPort?.on("message", (batch: Batch) => void handle(batch));
}
