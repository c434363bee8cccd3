/** The program behind `npm run test:differential`. A finding ends its sequence, but not the run. */
import { appendFileSync, mkdirSync, mkdtempSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join, resolve } from "node:path";
import { Dice } from "../support/dice.ts";
import { hideExtraCertificates } from "../support/npm.ts";
import { acceptedCounts } from "./accepted.ts";
import { ContainerSequence } from "./container-sequence.ts";
import { Dockerd } from "./dockerd.ts";
import { FileSequence } from "./file-sequence.ts";
import { Finding } from "./finding.ts";
import { writeImage } from "./image.ts";
import { startNameServer } from "./name-server.ts";
import { readOptions } from "./options.ts";
import { Product } from "./product.ts";
import { startRegistry } from "./registry.ts";
import type { Sequence } from "./sequence.ts";

const SEQUENCE_STEPS = { containers: 30, files: 150 };

const options = readOptions();
const { part } = options;
mkdirSync(".cache/differential", { recursive: true });
const logDir = mkdtempSync(resolve(`.cache/differential/${part}-${options.seed}-`));
const root = mkdtempSync(join(tmpdir(), "tc-differential-"));
process.env["TEST_SHARED_DIR"] = root;
hideExtraCertificates();
const product = new Product(root, "product");
const dockerd = part === "containers" ? new Dockerd(root, "reference") : undefined;
const totals = { steps: 0, passed: 0, failed: 0 };
let isClosing = false;

async function runSequence(
  name: string,
  next: (sequence: Sequence, index: number) => string | undefined,
): Promise<void> {
  const sequence = dockerd
    ? new ContainerSequence(product, dockerd)
    : new FileSequence(product, join(root, "probe"));
  const file = join(logDir, `${name}.txt`);
  const steps: string[] = [];
  let findings = 0;
  const report = (error: unknown): string => {
    if (!(error instanceof Finding) || isClosing) throw error;
    findings++;
    console.log(`\n${name}: FAILED`);
    for (const [index, step] of steps.entries()) console.log(`${index + 1}. ${step}`);
    console.log(error.message.slice(0, 10_000));
    console.log(`repeat it: npm run test:differential -- ${part} --replay ${file}\n`);
    return "FAILED";
  };
  while (findings === 0 || options.keepsGoing) {
    const step = next(sequence, steps.length);
    if (step === undefined) break;
    steps.push(step);
    appendFileSync(file, `${step}\n`);
    const result = await sequence.run(step).catch(report);
    appendFileSync(file, `#   ${result.replaceAll(/\s+/g, " ").slice(0, 200)}\n`);
    totals.steps++;
  }
  if (findings === 0) await sequence.finish().catch(report);
  if (findings === 0) console.log(`${name}: ${steps.length} steps`);
  totals[findings === 0 ? "passed" : "failed"]++;
  await sequence.clear();
}

async function drawSequences(): Promise<void> {
  const deadline = performance.now() + options.minutes * 60_000;
  const continues = () => totals.steps < options.steps && performance.now() < deadline;
  for (let { seed } = options; continues(); seed++) {
    const dice = new Dice(seed);
    await runSequence(`seed-${seed}`, (sequence, index) =>
      index < SEQUENCE_STEPS[part] && continues() ? sequence.draw(dice, seed) : undefined,
    );
  }
}

async function run(): Promise<void> {
  console.log(`steps and logs go to ${logDir}`);
  const [layer] = await Promise.all([writeImage(root), startNameServer()]);
  const registry = await startRegistry(layer);
  for (const engine of [product, dockerd]) engine?.setRegistry(registry);
  await Promise.all([product.start(logDir), dockerd?.start(logDir)]);
  if (options.stored === undefined) return drawSequences();
  for (const [number, steps] of options.stored.entries())
    await runSequence(`replay-${number + 1}`, (_sequence, index) => steps[index]);
}

function reportError(error: unknown): void {
  totals.failed++;
  console.error(error);
}

const interruption = new Promise((_resolve, reject) => {
  for (const signal of ["SIGINT", "SIGTERM"])
    process.on(signal, () => reject(new Error(`interrupted by ${signal}`)));
});
await Promise.race([run(), interruption]).catch(reportError);
isClosing = true;
for (const engine of [product, dockerd]) await engine?.close().catch(reportError);
rmSync(root, { recursive: true, force: true });
const accepted = [...acceptedCounts].map(([name, count]) => `${name} ${count}`);
console.log(`${totals.steps} steps; accepted differences: ${accepted.join(", ") || "none"}`);
console.log(`differential ${part}: ${totals.passed} passed, ${totals.failed} failed`);
process.exit(totals.failed === 0 ? 0 : 1);
