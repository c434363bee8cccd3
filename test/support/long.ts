/**
 * Declares variants that only `npm run test:all` runs, in a file whose daemons they share with the
 * feature's main test. `npm test` does not declare them, so it reports nothing as skipped. A file
 * that has only variants is named `*.long.test.ts` instead.
 */
import { describe, test, type TestFunction } from "vitest";

const isShortRun = process.env["TEST_RUN"] === "short";

/** Declares a test of the full run. Tests that `npm test` runs must not depend on its effects. */
export function longTest(title: string, body: TestFunction): void {
  if (!isShortRun) test(title, body);
}

/** Declares a group of the full run, with its hooks. */
export function longSuite(title: string, body: () => void): void {
  if (!isShortRun) describe(title, body);
}

/** Returns cases for `each` in the full run, and none in `npm test`. */
export const longCases = <const T>(cases: readonly T[]): readonly T[] => (isShortRun ? [] : cases);
