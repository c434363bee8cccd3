/** Runs before each test file: prints daemon logs after failures, and restores the environment. */
import * as fc from "fast-check";
import { aroundAll, beforeEach, vi, type RunnerTask } from "vitest";
import { forgetDaemons, watchDaemons } from "../support/daemon-logs.ts";
import { SEED } from "../support/seed.ts";

fc.configureGlobal({ seed: SEED });

/** Reports whether a `beforeAll` or `afterAll` has failed, whose errors belong to the group. */
const hasFailedHook = (task: Readonly<RunnerTask>): boolean =>
  task.type === "suite" && (task.result?.errors !== undefined || task.tasks.some(hasFailedHook));

function print(logs: string): void {
  if (logs !== "") console.error(logs);
}

beforeEach(({ onTestFailed }) => {
  const logs = watchDaemons();
  onTestFailed(() => print(logs()));
});

// The second parameter must be a pattern, from which Vitest reads the fixtures.
aroundAll(async (runFile, {}, file) => {
  const logs = watchDaemons();
  await runFile();
  if (hasFailedHook(file)) print(logs());
  // The next file may run in this process.
  forgetDaemons();
  vi.unstubAllEnvs();
  vi.restoreAllMocks();
  vi.useRealTimers();
});
