// Compares the manifest with the repository, so that no test is left out of every suite.
import { existsSync, readdirSync } from "node:fs";
import { join } from "node:path";
import { NEEDS } from "../setup/needs.mjs";
import {
  COUNTER,
  MANIFEST,
  MAX_CHEAP_SECONDS,
  countSlices,
  estimateSeconds,
  isCheap,
  readCounter,
  root,
  toPath,
} from "./manifest.mjs";

/** The tests of .ci/run should take 45 minutes. The margin lets a few new tests in without a move. */
const MAX_CI_MINUTES = 48;
/** `npm test` must pass without root, and with the demo's packages alone. */
const QUICK_NEEDS = ["guests", "process"];

const exists = (path) => existsSync(join(root, path));

function* checkEntry(entry) {
  const { suite, needs, sources } = entry;
  if (sources.length === 0) yield "names no source folder";
  for (const path of [toPath(entry), ...sources]) if (!exists(path)) yield `${path} does not exist`;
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
  for (const file of readdirSync(join(root, "test"), { recursive: true })) {
    const path = `test/${file}`;
    if (!path.endsWith(".test.ts") || path.includes("/node_modules/") || names.has(path)) continue;
    yield `${MANIFEST} lacks a line such as: ${path} | quick | 1 | | src/FOLDER`;
  }
}

/** Adds up the three commands by which .ci/run runs tests. */
function estimateCiMinutes(entries, slice) {
  const estimate = (isChosen) => estimateSeconds(entries.filter(isChosen));
  const seconds =
    estimate(({ suite }) => suite === "quick") +
    estimate(({ suite }) => suite === "system") +
    estimate((entry) => isCheap(entry) || entry.slice === slice);
  return Math.ceil(seconds / 60);
}

export function* checkSlices(entries) {
  const count = countSlices(entries);
  for (let number = 1; number <= count; number++) {
    if (!entries.some(({ slice }) => slice === number))
      yield `${MANIFEST}: slice ${number} is empty`;
    const minutes = estimateCiMinutes(entries, number);
    if (minutes > MAX_CI_MINUTES) {
      yield `${MANIFEST}: with slice ${number}, the tests of CI take ${minutes} minutes, but the limit is ${MAX_CI_MINUTES}; move tests of over ${MAX_CHEAP_SECONDS} seconds to another slice`;
    }
  }
  const counter = readCounter();
  if (!entries.some(({ slice }) => slice === counter)) {
    yield `${COUNTER} must hold a number from 1 to ${count}`;
  }
}
