// Chooses tests from test/manifest.txt, provides what they need, and runs them.
import { randomInt } from "node:crypto";
import { parseArgs } from "node:util";
import { selectChanged } from "./suites/changed.mjs";
import { SLICES, estimateSeconds, readManifest, recordSeconds } from "./suites/manifest.mjs";
import { prepare } from "./suites/prepare.mjs";
import { checkEntries } from "./suites/problems.mjs";
import { describeTotals, printSlowestAndFailed, runEntries } from "./suites/run.mjs";

const USAGE = `npm test [-- TEXT...]             the quick suite, or its tests with a TEXT in their path
npm run test:system [-- TEXT...]  the system suite, or some of its tests
npm run test:slow -- N...         slices of the slow tests
npm run test:changed -- COMMIT    the slow tests of what has changed since COMMIT
npm run test:files -- TEXT...     the tests of any suite with a TEXT in their path
npm run test:release [-- PART...] everything with a new seed; a PART is quick, system, N or release

  --list             print the chosen tests instead of running them
  --record           store the tests' durations in test/manifest.txt
  -t, --title REGEX  run only the tests with such a title`;

const toMinutes = (entries) => (estimateSeconds(entries) / 60).toFixed(0);

function filterByPath(entries, texts) {
  const unmatched = texts.find((text) => !entries.some(({ name }) => name.includes(text)));
  if (unmatched !== undefined) {
    throw new Error(`none of these tests has "${unmatched}" in its path\n\n${USAGE}`);
  }
  return entries.filter(
    ({ name }) => texts.length === 0 || texts.some((text) => name.includes(text)),
  );
}

/** Returns the parts of the run, each with a title and its entries. */
function selectParts(all, command, words) {
  const slices = SLICES.map(String);
  const toPart = (word) => {
    const title = slices.includes(word) ? `slow ${word}` : word;
    return { title, entries: all.filter(({ suite }) => suite === title) };
  };
  const choose = (wanted, known) => {
    if (wanted.length > 0 && wanted.every((word) => known.includes(word)))
      return wanted.map(toPart);
    const lines = known.map(
      (word) => `${word.padStart(8)}  ${toMinutes(toPart(word).entries)} min`,
    );
    throw new Error(`npm run test:${command} -- takes some of these:\n${lines.join("\n")}`);
  };
  const toOnlyPart = (entries) => [{ title: command, entries }];
  if (command === "quick" || command === "system") {
    return toOnlyPart(filterByPath(toPart(command).entries, words));
  }
  if (command === "slow") return choose(words, slices);
  if (command === "release") {
    const known = ["quick", "system", ...slices, "release"];
    return choose(words.length === 0 ? known : words, known);
  }
  if (command === "changed" && words.length === 1) return toOnlyPart(selectChanged(all, words[0]));
  if (command === "files" && words.length > 0) return toOnlyPart(filterByPath(all, words));
  throw new Error(USAGE);
}

function readArguments() {
  try {
    const flag = /** @type {const} */ ({ type: "boolean" });
    const { values, positionals } = parseArgs({
      allowPositionals: true,
      options: { list: flag, record: flag, help: flag, title: { type: "string", short: "t" } },
    });
    if (values.help) {
      console.log(USAGE);
      process.exit(0);
    }
    if (values.record && values.title !== undefined) {
      throw new Error("--record needs whole files, so it cannot be used with --title");
    }
    const all = readManifest();
    const problems = [...checkEntries(all)];
    if (problems.length > 0) throw new Error(problems.join("\n"));
    const [command, ...words] = positionals;
    return { ...values, command, parts: selectParts(all, command, words) };
  } catch (error) {
    console.error(error.message);
    process.exit(2);
  }
}

async function runParts({ command, parts, title, record }) {
  await prepare(parts.flatMap(({ entries }) => entries));
  if (command === "release") process.env.TEST_SEED ??= String(randomInt(2, 1_000_000));
  const runs = parts.map((part) => {
    console.log(`\n== ${part.title}: about ${toMinutes(part.entries)} min on two cores`);
    const began = performance.now();
    const results = runEntries(part.entries, title === undefined ? [] : ["-t", title]);
    if (record) recordSeconds(results);
    const seconds = ((performance.now() - began) / 1_000).toFixed(0);
    return { results, line: `${part.title} took ${seconds} s (${describeTotals(results)})` };
  });
  const results = runs.flatMap((run) => run.results);
  printSlowestAndFailed(results);
  for (const { line } of runs) console.log(line);
  const seed = process.env.TEST_SEED;
  if (seed !== undefined) console.log(`TEST_SEED=${seed} repeats the random choices of this run.`);
  console.log(describeTotals(results));
  return results.every(({ failed }) => failed === 0);
}

const options = readArguments();
const chosen = options.parts.flatMap(({ entries }) => entries);
if (options.list) for (const { name } of chosen) console.log(name);
else if (chosen.length === 0) console.log("There is no test to run.");
else process.exitCode = (await runParts(options)) ? 0 : 1;
