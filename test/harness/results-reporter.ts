/** Writes the duration and the totals of each test file, for scripts/suites/run.mjs. */
import { writeFileSync } from "node:fs";
import type { Reporter, TestModule } from "vitest/node";

function describeFile(file: TestModule) {
  const { setupDuration, collectDuration, duration } = file.diagnostic();
  const count = (state: "passed" | "failed" | "pending") =>
    [...file.children.allTests(state)].length;
  // A group or a file can also fail outside its tests: in a hook, or while loading.
  const groups = [file, ...file.children.allSuites()];
  return {
    name: file.relativeModuleId,
    seconds: (setupDuration + collectDuration + duration) / 1_000,
    passed: count("passed"),
    // Tests stay pending if their worker has crashed.
    failed:
      count("failed") +
      count("pending") +
      groups.filter((group) => group.errors().length > 0).length,
  };
}

export class ResultsReporter implements Reporter {
  readonly #path: string;

  constructor(path: string) {
    this.#path = path;
  }

  onTestRunEnd(files: readonly TestModule[]): void {
    writeFileSync(this.#path, JSON.stringify(files.map(describeFile)));
  }
}
