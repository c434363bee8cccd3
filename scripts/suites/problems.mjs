// Compares the manifest with the repository, and with the time that CI has.
import { existsSync } from "node:fs";
import { join } from "node:path";
import { NEEDS } from "../setup/needs.mjs";
import {
  COUNTER,
  MANIFEST,
  SLICES,
  estimateSeconds,
  readCounter,
  root,
  toPath,
} from "./manifest.mjs";

/** CI has 45 minutes, of which the setup, the checks and the demo take five. */
const MAX_TEST_MINUTES = 40;
/** `npm test` must pass without root, and with the demo's packages alone. */
const QUICK_NEEDS = ["guests", "process"];

function* checkEntry(entry) {
  const { suite, slice, needs, sources } = entry;
  if (slice !== undefined && sources.length === 0) yield "names no source folder";
  for (const path of [toPath(entry), ...sources])
    if (!existsSync(join(root, path))) yield `${path} does not exist`;
  for (const need of needs) {
    if (!Object.hasOwn(NEEDS, need)) yield `scripts/setup/needs.mjs has no need ${need}`;
    else if (suite === "quick" && !QUICK_NEEDS.includes(need)) {
      yield `a test that needs ${need} belongs in the suite system or in a slice`;
    }
  }
}

export function* checkEntries(entries) {
  const names = new Set();
  for (const entry of entries) {
    if (names.has(entry.name)) yield `${MANIFEST}: ${entry.name} is listed twice`;
    names.add(entry.name);
    for (const problem of checkEntry(entry)) yield `${MANIFEST}: ${entry.name}: ${problem}`;
  }
}

export function* checkSlices(entries) {
  const estimate = (wanted) => estimateSeconds(entries.filter(({ suite }) => suite === wanted));
  for (const number of SLICES) {
    const seconds = estimate("quick") + estimate("system") + estimate(`slow ${number}`);
    const minutes = Math.ceil(seconds / 60);
    if (minutes > MAX_TEST_MINUTES) {
      yield `${MANIFEST}: with slice ${number}, the tests of CI take ${minutes} minutes, but the limit is ${MAX_TEST_MINUTES}; move a test to a shorter slice, or make a test cheaper`;
    }
  }
  if (!SLICES.includes(readCounter())) {
    yield `${COUNTER} must hold a number from 1 to ${SLICES.length}`;
  }
}
