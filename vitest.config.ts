import { configDefaults, defineConfig } from "vitest/config";
import { BaseSequencer, type TestSpecification } from "vitest/node";
import { TimeReporter } from "./test/harness/time-reporter.ts";

/** Set by `npm test`, which leaves out long files and the variants of test/support/long.ts. */
const isShortRun = process.env["TEST_RUN"] === "short";

/** Tests that start no process of their own. */
const UNIT_FOLDERS = ["unit", "property", "compliance"];
const UNITS = UNIT_FOLDERS.map((folder) => `test/${folder}/**/*.test.ts`);
/** Campaigns and rare cases, for `npm run test:all` and CI. */
const LONG = "test/**/*.long.test.ts";
/** Its 100 guests would starve other tests, so it runs after them. */
const ALONE = "test/e2e/docker-cluster.fleet.long.test.ts";
/**
 * Files that need a process of their own, because they replace modules, watch the whole process, or
 * leave drivers and transports behind as a crash does. All others share their worker's process,
 * which then loads each module once.
 */
const ISOLATED = [
  "test/compliance/driver/*.test.ts",
  "test/integration/gossip/**/*.test.ts",
  "test/integration/runtime/{guest-cpu,select}.test.ts",
  "test/integration/storage/{descriptors,failing-disk}.test.ts",
  "test/integration/bulk.test.ts",
];

/**
 * The order of files. The longest come first, because a file that starts last is waited for alone.
 * `e2e/main-job` also makes the trial boot for all guests, while clusters use the other workers.
 */
const ORDER = ["/e2e/main-job.", ".long.", "/cluster/", "/ui/", "/e2e/", "/runtime/"];

class LongestFirst extends BaseSequencer {
  override async sort(files: TestSpecification[]): Promise<TestSpecification[]> {
    const rank = ({ moduleId, project }: TestSpecification) => {
      // Workers that ran an isolated file between others would load all modules again.
      if (project.name === "isolated") return ORDER.length + 2;
      if (
        UNIT_FOLDERS.some((name) => moduleId.includes(`/test/${name}/`)) &&
        !moduleId.includes(".long.")
      )
        return ORDER.length + 1;
      const place = ORDER.findIndex((part) => moduleId.includes(part));
      return place < 0 ? ORDER.length : place;
    };
    // The order of the base class, by project and then by the last run or by size, stays within a
    // folder. A worker keeps its process only while the next file is of the same project.
    return (await super.sort(files)).sort((one, other) => rank(one) - rank(other));
  }
}

/** Does not extend the root, whose `maxWorkers` would then override that of the command line. */
const project = (name: string, include: string[], exclude: string[], isolate: boolean) => ({
  test: {
    name,
    include,
    exclude: [...configDefaults.exclude, ...exclude],
    isolate,
    // Fewer collections of young objects save processor time.
    execArgv: ["--max-semi-space-size=64"],
    setupFiles: ["test/harness/setup-file.ts"],
    testTimeout: 300_000,
    hookTimeout: 300_000,
    // A busy machine needs longer than the default of one second for what is only a moment here.
    expect: { poll: { timeout: 60_000 } },
    // A failed comparison of messages shows them whole.
    chaiConfig: { truncateThreshold: 1_000 },
  },
});

const budget = isShortRun
  ? { runSeconds: 420, fileSeconds: 60 }
  : { runSeconds: 1_800, fileSeconds: 600 };

export default defineConfig({
  test: {
    // Tests of daemons wait for leases and disks much of their time, so two workers leave two cores
    // partly idle. With more than three, guests only boot more slowly.
    maxWorkers: 3,
    globalSetup: ["test/harness/setup-run.ts", "test/harness/setup-processes.ts"],
    reporters: ["default", new TimeReporter(budget)],
    coverage: { provider: "v8", include: ["src/**"], reporter: ["text-summary"] },
    sequence: { sequencer: LongestFirst },
    projects: [
      // Each project compiles the source again, so `npm test` has the units in `features`.
      ...(isShortRun ? [] : [project("units", UNITS, [...ISOLATED, LONG], false)]),
      project(
        "features",
        ["test/**/*.test.ts"],
        [...(isShortRun ? [] : UNITS), ...ISOLATED, LONG],
        false,
      ),
      project("isolated", ISOLATED, [LONG], true),
      ...(isShortRun
        ? []
        : [
            project("long", [LONG], [ALONE], true),
            { test: { ...project("alone", [ALONE], [], true).test, sequence: { groupOrder: 1 } } },
          ]),
    ],
  },
});
