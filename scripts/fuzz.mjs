// Gives changed inputs to the parsers for some minutes. See docs/internals/random-tests.md.
import { readFileSync } from "node:fs";
import { parseArgs } from "node:util";
import { compileProgram } from "./lib/program.mjs";

const USAGE = `usage: npm run fuzz -- [--minutes N] [--seed S] [--out FOLDER] [TARGET...]
       npm run fuzz -- --replay FILE...`;
/** Usual inputs take less than a millisecond. */
const HANG_MS = 1_000;

/** @returns {never} */
function refuse(text) {
  console.error(`fuzz: ${text}\n${USAGE}`);
  process.exit(2);
}

function readArguments() {
  const options = /** @type {const} */ ({
    minutes: { type: "string", default: "1" },
    seed: { type: "string", default: String(Date.now()) },
    out: { type: "string", default: "fuzz-findings" },
    replay: { type: "boolean" },
  });
  try {
    const { values, positionals: names } = parseArgs({ options, allowPositionals: true });
    if (!(Number(values.minutes) > 0)) refuse("--minutes needs a number above 0");
    if (!values.replay) return { ...values, names, cases: undefined };
    if (names.length === 0) refuse("--replay needs the file of a finding");
    return {
      ...values,
      names: [],
      cases: names.map((file) => JSON.parse(readFileSync(file, "utf8"))),
    };
  } catch (error) {
    return refuse(error.message);
  }
}

const { minutes, seed, out, names, cases } = readArguments();
const fuzzer = await import(await compileProgram("test/fuzz/campaign.ts"));
const known = Object.keys(fuzzer.TARGETS);
const unknown = names.find((name) => !known.includes(name));
if (unknown !== undefined) refuse(`there is no target ${unknown}; there are ${known.join(", ")}`);
const supervisor = new fuzzer.Supervisor(await compileProgram("test/fuzz/thread.ts"), HANG_MS);

if (cases === undefined) {
  let endMs = performance.now() + Number(minutes) * 60_000;
  for (const signal of ["SIGINT", "SIGTERM"]) process.on(signal, () => (endMs = 0));
  const targets = names.length === 0 ? known : names;
  console.log(`fuzzing ${targets.length} of ${known.length} targets: ${minutes} min, seed ${seed}`);
  const isOver = () => performance.now() >= endMs;
  const campaign = { targets, seed, out, isOver, print: console.log };
  const files = await fuzzer.runCampaign(supervisor, campaign);
  console.log(`findings: ${files.length}`);
  if (files.length > 0) console.log(`replay: npm run fuzz -- --replay ${files[0]}`);
  process.exitCode = files.length > 0 ? 1 : 0;
}
for (const saved of cases ?? []) {
  const { findings, accepted } = await supervisor.run(saved);
  const result = findings[0]?.problem ?? (accepted > 0 ? "accepted" : "refused");
  console.log(`${saved.target}, ${saved.parser}: ${result}`);
  if (findings.length > 0) process.exitCode = 1;
}
await supervisor.close();
