// Reads and writes test/manifest.txt, whose first lines describe its format.
import { readFileSync, writeFileSync } from "node:fs";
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
export const MAX_CHEAP_SECONDS = 30;

const toWords = (text) => text.split(/\s+/).filter((word) => word !== "");
const isEntry = (line) => !/^\s*(#|$)/.test(line);

function parseLine(line, number) {
  const fields = line.split("|").map((field) => toWords(field).join(" "));
  const [name, suite, seconds, needs, sources] = fields;
  const refuse = (text) => {
    throw new Error(`${MANIFEST}, line ${number}: ${text}`);
  };
  if (fields.length !== 5) refuse("expected TEST | SUITE | SECONDS | NEEDS | SOURCES");
  const match = /^(?:quick|system|release|slow ([1-9]\d*))$/.exec(suite);
  if (match === null) refuse(`the suite is quick, system, "slow N" or release, not "${suite}"`);
  if (!/^\d+$/.test(seconds)) refuse(`the seconds are a whole number, not "${seconds}"`);
  return {
    name,
    suite,
    slice: match[1] === undefined ? undefined : Number(match[1]),
    seconds: Number(seconds),
    needs: toWords(needs),
    sources: toWords(sources),
  };
}

const parseManifest = (text) =>
  text
    .split(/\r\n?|\n/)
    .flatMap((line, index) => (isEntry(line) ? parseLine(line, index + 1) : []));

/** @returns {Entry[]} */
export const readManifest = () => parseManifest(readFileSync(join(root, MANIFEST), "utf8"));

/** Every other entry is a program with its arguments. */
export const isTestFile = ({ name }) => name.endsWith(".test.ts");

/** CI runs a cheap test each time, and any other slow test only with its slice. */
export const isCheap = ({ slice, seconds }) => slice !== undefined && seconds <= MAX_CHEAP_SECONDS;

export const toPath = ({ name }) => name.split(" ")[0];

export const countSlices = (entries) => Math.max(0, ...entries.map(({ slice = 0 }) => slice));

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
      .join("|");
  };
  writeFileSync(path, readFileSync(path, "utf8").split("\n").map(update).join("\n"));
}
