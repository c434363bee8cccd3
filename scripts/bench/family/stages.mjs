// Compares a multi-stage build after one changed source file, here and in dockerd.
import { randomBytes } from "node:crypto";
import { mkdirSync, mkdtempSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { printRow } from "../table.mjs";
import { measureCosts, mib, seconds, untilQuiet } from "./costs.mjs";

/** The dependencies have 27 MiB. */
const PACKAGES = 30;
const FILES_PER_PACKAGE = 40;
const FILE_BYTES = 23 * 1_024;
const MAX_BYTES = 5 * 2 ** 20;

function writeContext(base) {
  const dir = mkdtempSync(join(tmpdir(), "stages-"));
  for (let n = 0; n < PACKAGES; n++) {
    const folder = join(dir, `deps/package-${n}`);
    mkdirSync(folder, { recursive: true });
    for (let file = 0; file < FILES_PER_PACKAGE; file++)
      writeFileSync(join(folder, `file-${file}`), randomBytes(FILE_BYTES));
  }
  const steps = [
    `FROM ${base} AS build`,
    "COPY deps /deps",
    "COPY main.py /app/",
    `FROM ${base}`,
    "COPY --from=build /deps /deps",
    "RUN ls /deps >/installed",
    "COPY --from=build /app /app",
  ];
  writeFileSync(join(dir, "Dockerfile"), steps.join("\n"));
  return dir;
}

/** dockerd marks a cached step in the next line, and docker-api at the end of the step's line. */
const listRunSteps = (output) =>
  (output.match(/\b(COPY|RUN) .*$(?<!\(cached\))(?!\n.*Using cache)/gm) ?? []).sort();

export async function* compareStages({ engines, registry, base }) {
  const dir = writeContext(base);
  const costs = [];
  for (const { docker, dirs } of engines) {
    const build = async (version) => {
      writeFileSync(join(dir, "main.py"), `print(${version})\n`);
      return listRunSteps((await docker("build", "-t", "stages", dir)).stdout);
    };
    await build(1);
    await untilQuiet();
    const changed = await measureCosts({ registry, dirs }, () => build(2));
    costs.push({ ...changed, unchanged: await measureCosts({ registry, dirs }, () => build(2)) });
  }
  const [ours, theirs] = costs;
  const title = "A multi-stage build after one changed source file";
  yield printRow({
    name: `${title}: steps that run`,
    ours: String(ours.result.length),
    reference: `${theirs.result.length} of dockerd`,
    ratio: (ours.result.length / theirs.result.length).toFixed(2),
    target: "dockerd's steps",
    met: ours.result.length > 0 && ours.result.join() === theirs.result.join(),
  });
  yield printRow({
    name: `${title}: disk`,
    ours: mib(ours.diskBytes),
    reference: `${mib(theirs.diskBytes)} of dockerd`,
    ratio: mib(ours.diskBytes),
    target: `at most ${mib(MAX_BYTES)}`,
    met: ours.diskBytes <= MAX_BYTES,
  });
  const print = (name, pick) =>
    console.log(`  ${name}: ${costs.map(pick).map(seconds).join(" against ")}`);
  print("time", ({ ms }) => ms);
  print("processor time", ({ cpuMs }) => cpuMs);
  print("time without a change", ({ unchanged }) => unchanged.ms);
}
