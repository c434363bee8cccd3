/** Ends a run with its duration, its slowest files and its totals. Time never fails a run. */
import type { Reporter, TestModule } from "vitest/node";

const LISTED_FILES = 10;

export interface TimeBudget {
  /** For the whole run on two cores. */
  readonly runSeconds: number;
  readonly fileSeconds: number;
}

/** Counts imports and hooks as well as tests. */
function fileSeconds(file: TestModule): number {
  const { prepareDuration, setupDuration, collectDuration, duration } = file.diagnostic();
  return (prepareDuration + setupDuration + collectDuration + duration) / 1_000;
}

const count = (files: readonly TestModule[], state: "passed" | "failed"): number =>
  files.flatMap((file) => [...file.children.allTests(state)]).length;

/** Counts groups and files that failed outside their tests: in a hook, or while loading. */
const countFailedGroups = (files: readonly TestModule[]): number =>
  files
    .flatMap((file) => [file, ...file.children.allSuites()])
    .filter((group) => group.errors().length > 0).length;

export class TimeReporter implements Reporter {
  readonly #budget: TimeBudget;
  #startedAt = 0;

  constructor(budget: TimeBudget) {
    this.#budget = budget;
  }

  onTestRunStart(): void {
    this.#startedAt = performance.now();
  }

  onTestRunEnd(files: readonly TestModule[], unhandledErrors: readonly unknown[]): void {
    const budget = this.#budget;
    const seconds = (performance.now() - this.#startedAt) / 1_000;
    const slowest = files.toSorted((a, b) => fileSeconds(b) - fileSeconds(a));
    const failed = count(files, "failed") + countFailedGroups(files) + unhandledErrors.length;
    const lines = [
      `Slowest files (budget: ${budget.fileSeconds} s each):`,
      ...slowest.slice(0, LISTED_FILES).map((file) => {
        const own = fileSeconds(file);
        const note = own > budget.fileSeconds ? " (over budget)" : "";
        return `${own.toFixed(0).padStart(6)} s  ${file.relativeModuleId}${note}`;
      }),
      `The run took ${seconds.toFixed(0)} s (budget on two cores: ${budget.runSeconds} s).`,
      ...(seconds > budget.runSeconds ? ["Over budget: see Tests in CONTRIBUTING.md."] : []),
      `${count(files, "passed")} passed, ${failed} failed`,
    ];
    console.log(lines.join("\n"));
  }
}
