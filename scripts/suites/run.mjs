// Runs entries of the manifest, each once, and reports their results.
import { spawnSync } from "node:child_process";
import { existsSync, mkdtempSync, readFileSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { isTestFile, root } from "./manifest.mjs";

const LISTED_TESTS = 10;

const runNode = (args, env = {}) =>
  spawnSync(process.execPath, args, {
    cwd: root,
    stdio: "inherit",
    env: { ...process.env, ...env },
  }).status === 0;

const toFailure = (name) => ({ name, seconds: 0, passed: 0, failed: 1 });

function runFiles(names, flags) {
  if (names.length === 0) return [];
  const dir = mkdtempSync(join(tmpdir(), "tc-results-"));
  const file = join(dir, "results.json");
  try {
    const args = ["node_modules/vitest/vitest.mjs", "run", ...flags, ...names];
    const hasPassed = runNode(args, { TEST_RESULTS: file });
    const reported = existsSync(file) ? JSON.parse(readFileSync(file, "utf8")) : [];
    const results = names.map(
      (name) => reported.find((result) => result.name === name) ?? toFailure(name),
    );
    const isExplained = hasPassed || results.some(({ failed }) => failed > 0);
    return isExplained ? results : [...results, toFailure("an error outside the tests")];
  } finally {
    rmSync(dir, { recursive: true });
  }
}

function runProgram({ name }) {
  console.log(`\n== node ${name}`);
  const began = performance.now();
  const passed = Number(runNode(name.split(" ")));
  return { name, seconds: (performance.now() - began) / 1_000, passed, failed: 1 - passed };
}

/** Continues after a failure, so that a run shows all failures. @param flags for Vitest */
export const runEntries = (entries, flags) => [
  ...runFiles(
    entries.filter(isTestFile).map(({ name }) => name),
    flags,
  ),
  ...entries.filter((entry) => !isTestFile(entry)).map(runProgram),
];

export function describeTotals(results) {
  const sum = (key) => results.reduce((total, result) => total + result[key], 0);
  return `${sum("passed")} passed, ${sum("failed")} failed`;
}

export function printSlowestAndFailed(results) {
  console.log("\nSlowest:");
  const slowest = results.toSorted((a, b) => b.seconds - a.seconds).slice(0, LISTED_TESTS);
  for (const { name, seconds } of slowest)
    console.log(`${seconds.toFixed(0).padStart(6)} s  ${name}`);
  for (const { name, failed } of results) if (failed > 0) console.log(`Failed: ${name}`);
}
