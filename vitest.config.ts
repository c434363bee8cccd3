/** Says how test files run. Which files run is decided by scripts/test.mjs and the manifest. */
import { availableParallelism, totalmem } from "node:os";
import { relative } from "node:path";
import { configDefaults, defineConfig } from "vitest/config";
import { BaseSequencer, type TestSpecification } from "vitest/node";
import { isTestFile, readManifest } from "./scripts/suites/manifest.mjs";
import { EarlyFailuresReporter } from "./test/harness/early-failures-reporter.ts";
import { ResultsReporter } from "./test/harness/results-reporter.ts";
import { SEED } from "./test/support/seed.ts";
import { scaled } from "./test/support/time-scale.ts";

/** A file may run several daemons and guests. */
const BYTES_PER_FILE = 2 * 2 ** 30;

const entries = readManifest().filter(isTestFile);
const secondsByName = new Map(entries.map(({ name, seconds }) => [name, seconds]));
const alone = entries.filter(({ needs }) => needs.includes("machine")).map(({ name }) => name);
/**
 * The other files share their worker's process, which then loads each module once. In a slice that
 * would save little.
 */
const isolated = entries
  .filter(({ needs, slice }) => needs.includes("process") || slice !== undefined)
  .map(({ name }) => name);

/** The longest files come first, because a file that starts last is waited for alone. */
class LongestFirst extends BaseSequencer {
  override async sort(files: TestSpecification[]): Promise<TestSpecification[]> {
    const seconds = ({ moduleId }: TestSpecification) =>
      secondsByName.get(relative(import.meta.dirname, moduleId)) ?? 0;
    // A worker keeps its process only while the next file is of the same project.
    return files.toSorted(
      (a, b) =>
        a.project.name.localeCompare(b.project.name, "en") ||
        seconds(b) - seconds(a) ||
        a.moduleId.localeCompare(b.moduleId, "en"),
    );
  }
}

/** A run with its own seed also shows that no test depends on the tests before it. */
const order = { shuffle: { tests: process.env["TEST_SEED"] !== undefined }, seed: SEED };

/** Does not extend the root, whose `maxWorkers` would then override that of the command line. */
const project = (name: string, include: string[], exclude: string[], options: object = {}) => ({
  test: {
    name,
    include,
    exclude: [...configDefaults.exclude, ...exclude],
    // Fewer collections of young objects save processor time.
    execArgv: ["--max-semi-space-size=64"],
    setupFiles: ["test/harness/setup-file.ts"],
    testTimeout: scaled(300_000),
    hookTimeout: scaled(300_000),
    // A busy machine needs longer than the default of one second for what is only a moment here.
    expect: { poll: { timeout: scaled(60_000) } },
    // A failed comparison of messages shows them whole.
    chaiConfig: { truncateThreshold: 1_000 },
    sequence: order,
    ...options,
  },
});

const results = process.env["TEST_RESULTS"];

export default defineConfig({
  test: {
    // An emulated guest takes a whole core, so more files than cores would slow each other down.
    maxWorkers: Math.min(availableParallelism(), Math.ceil(totalmem() / BYTES_PER_FILE)),
    globalSetup: ["test/harness/setup-run.ts", "test/harness/setup-processes.ts"],
    reporters: [
      "default",
      new EarlyFailuresReporter(),
      ...(results === undefined ? [] : [new ResultsReporter(results)]),
    ],
    coverage: { provider: "v8", include: ["src/**"], reporter: ["text-summary"] },
    sequence: { ...order, sequencer: LongestFirst },
    projects: [
      project("isolated", isolated, alone),
      project("shared", ["test/**/*.test.ts"], [...isolated, ...alone], { isolate: false }),
      project("alone", alone, [], { maxWorkers: 1, sequence: { ...order, groupOrder: 1 } }),
    ],
  },
});
