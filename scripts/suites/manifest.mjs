// Reads and writes test/manifest.txt, whose first lines describe its format.
import { globSync, readFileSync, writeFileSync } from "node:fs";
import { join } from "node:path";

/**
 * @typedef {object} Entry
 * @property {string} name the path of a test file, or of a program followed by its arguments
 * @property {string} suite
 * @property {number | undefined} slice
 * @property {number} seconds
 * @property {readonly string[]} needs
 * @property {readonly string[]} sources
 */

export const root = join(import.meta.dirname, "../..");
export const MANIFEST = "test/manifest.txt";
/** Holds the number of the slice that CI runs. */
export const COUNTER = ".ci/slice";
/** CI runs one slice for each change, so every slow test runs within this many changes. */
export const SLICES = [1, 2, 3, 4, 5, 6, 7, 8];

const UNLISTED = { suite: "quick", slice: undefined, seconds: 0, needs: [], sources: [] };

const toWords = (text) => text.split(/\s+/).filter((word) => word !== "");
const isEntry = (line) => !/^\s*(#|$)/.test(line);

function parseLine(line, number) {
  const fields = line.split("|").map((field) => toWords(field).join(" "));
  const [name, suite, seconds, needs = "", sources = ""] = fields;
  const refuse = (text) => {
    throw new Error(`${MANIFEST}, line ${number}: ${text}`);
  };
  if (fields.length < 3 || fields.length > 5)
    refuse("expected TEST | SUITE | SECONDS | NEEDS | SOURCES");
  const slice = SLICES.find((number) => suite === `slow ${number}`);
  if (slice === undefined && !["quick", "system", "release"].includes(suite))
    refuse(`the suite is quick, system, slow 1 to ${SLICES.length}, or release, not "${suite}"`);
  if (!/^\d+$/.test(seconds)) refuse(`the seconds are a whole number, not "${seconds}"`);
  return {
    name,
    suite,
    slice,
    seconds: Number(seconds),
    needs: toWords(needs),
    sources: toWords(sources),
  };
}

const parseManifest = (text) =>
  text
    .split(/\r\n?|\n/)
    .flatMap((line, index) => (isEntry(line) ? parseLine(line, index + 1) : []));

/**
 * Lists every test. A file without a line is a quick test, so that no test can be left out.
 * @returns {Entry[]}
 */
export function readManifest() {
  const listed = parseManifest(readFileSync(join(root, MANIFEST), "utf8"));
  const names = new Set(listed.map(({ name }) => name));
  const files = globSync("test/**/*.test.ts", { cwd: root, exclude: ["**/node_modules"] });
  const unlisted = files.filter((name) => !names.has(name)).toSorted();
  return [...listed, ...unlisted.map((name) => ({ name, ...UNLISTED }))];
}

/** Every other entry is a program with its arguments. */
export const isTestFile = ({ name }) => name.endsWith(".test.ts");

export const toPath = ({ name }) => name.split(" ")[0];

export const readCounter = () => Number(readFileSync(join(root, COUNTER), "utf8"));

/** Estimates a run on two cores, where two test files run at a time, and a program runs alone. */
export function estimateSeconds(entries) {
  const runsAlone = (entry) => !isTestFile(entry) || entry.needs.includes("machine");
  const sum = (list) => list.reduce((total, { seconds }) => total + seconds, 0);
  const files = entries.filter((entry) => !runsAlone(entry));
  const parallel = Math.max(sum(files) / 2, ...files.map(({ seconds }) => seconds));
  return sum(entries.filter(runsAlone)) + parallel;
}

/** Stores the durations of the tests that passed. No test changes its suite or slice by that. */
export function recordSeconds(results) {
  const path = join(root, MANIFEST);
  const update = (line, index) => {
    if (!isEntry(line)) return line;
    const { name } = parseLine(line, index + 1);
    const result = results.find((other) => other.name === name && other.failed === 0);
    if (result === undefined) return line;
    return line
      .split("|")
      .with(2, ` ${Math.round(result.seconds)} `)
      .join("|")
      .trimEnd();
  };
  writeFileSync(path, readFileSync(path, "utf8").split("\n").map(update).join("\n"));
}
