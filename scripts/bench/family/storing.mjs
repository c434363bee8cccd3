// Compares what pulls and builds of related images cost here and in dockerd.
import { mkdtempSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { startDaemon } from "../daemon-process.mjs";
import { time } from "../sandbox-measures.mjs";
import { median, printRow } from "../table.mjs";
import { measureCosts, mib, seconds, untilQuiet } from "./costs.mjs";
import { startDockerApi, startDockerd } from "./engines.mjs";
import { busyboxLayer, debianLayer, fillerLayers, libraryLayers, taskLayer } from "./layers.mjs";
import { compareStages } from "./stages.mjs";

const BUILDS = 3;
const MAX_BUILD_BYTES = 10 * 2 ** 20;

function compare(name, [ours, theirs], format, most) {
  return printRow({
    name,
    ours: format(ours),
    reference: `${format(theirs)} of dockerd`,
    ratio: (ours / theirs).toFixed(2),
    target: `at most ${most}`,
    met: ours <= theirs * most,
  });
}

const pick = (costs, field) => costs.map((one) => one[field]);
const printCpu = (/** @type {{ cpuMs: number }[]} */ [ours, theirs], count = 1) =>
  console.log(
    `  processor time: ${seconds(ours.cpuMs / count)} against ${seconds(theirs.cpuMs / count)}`,
  );

async function measureEach({ engines, registry }, work) {
  const costs = [];
  for (const { docker, dirs } of engines) {
    costs.push(await measureCosts({ registry, dirs }, () => work(docker)));
  }
  return costs;
}

const pullEach = (bench, images) =>
  measureEach(bench, async (docker) => {
    for (const image of images) await docker("pull", "-q", image);
  });

/** No step is the same in two builds, so no cache has one. @returns the milliseconds */
function build(docker, base) {
  const dir = mkdtempSync(join(tmpdir(), "build-"));
  const name = dir.slice(-6).toLowerCase();
  const steps = [`FROM ${base}`, `WORKDIR /app-${name}`, "COPY main.py .", "RUN ls >files"];
  writeFileSync(join(dir, "Dockerfile"), steps.join("\n"));
  writeFileSync(join(dir, "main.py"), `print("${name}")\n`);
  return time(() => docker("build", "-q", "-t", `app-${name}`, dir));
}

async function* compareBuilds(bench, base, title) {
  const costs = await measureEach(bench, async (docker) => {
    const times = [];
    for (let n = 0; n < BUILDS; n++) times.push(await build(docker, base));
    return times;
  });
  const [ours, theirs] = costs.map(({ diskBytes }) => diskBytes / BUILDS);
  yield printRow({
    name: `${title}: disk, mean of ${BUILDS}`,
    ours: mib(ours),
    reference: `${mib(theirs)} of dockerd`,
    ratio: mib(ours),
    target: `at most ${mib(MAX_BUILD_BYTES)}`,
    met: ours <= MAX_BUILD_BYTES,
  });
  yield compare(
    `${title}: time, median of ${BUILDS}`,
    pick(costs, "result").map(median),
    seconds,
    2,
  );
  console.log(`  each build here: ${costs[0].result.map(seconds).join(", ")}`);
  printCpu(costs, BUILDS);
}

export const STORING_GROUPS = {
  async *pulls(bench) {
    const { registry, debian, firstPull } = bench;
    yield compare("The base's first pull", pick(firstPull, "ms"), seconds, 1);
    printCpu(firstPull);
    console.log(`  disk: ${pick(firstPull, "diskBytes").map(mib).join(" against ")}`);
    const images = [];
    for (let n = 0; n < 10; n++)
      images.push(registry.add(`task-${n}`, [debian, await taskLayer()]));
    const costs = await pullEach(bench, images);
    const title = "Ten images that add 5 MiB each";
    yield compare(`${title}: downloads`, pick(costs, "sentBytes"), mib, 1.05);
    yield compare(`${title}: disk`, pick(costs, "diskBytes"), mib, 2);
    yield compare(`${title}: time`, pick(costs, "ms"), seconds, 1.5);
    printCpu(costs);
  },
  async *"equal-files"(bench) {
    const { registry, debian } = bench;
    const images = (await libraryLayers()).map((own, n) => registry.add(`own-${n}`, [debian, own]));
    const costs = await pullEach(bench, images);
    const title = "Ten images whose own layers of 100 MB have 95 % equal files: disk";
    yield compare(title, pick(costs, "diskBytes"), mib, 0.3);
    console.log(`  time: ${pick(costs, "ms").map(seconds).join(" against ")}`);
  },
  builds: (bench) => compareBuilds(bench, bench.base, "A build of WORKDIR, COPY and a short RUN"),
  stages: compareStages,
  async *"large-builds"(bench) {
    const base = bench.registry.add("large", [bench.debian, ...(await fillerLayers())]);
    await Promise.all(bench.engines.map(({ docker }) => docker("pull", "-q", base)));
    await untilQuiet();
    yield* compareBuilds(bench, base, "That build on a base of 2 GB");
  },
};

export async function* measureStoring(registry, groups) {
  const [daemon, dockerd] = await Promise.all([startDaemon(), startDockerd()]);
  try {
    const engines = [{ docker: await startDockerApi(daemon), dirs: [daemon.dataDir] }, dockerd];
    const tiny = registry.add("busybox", [await busyboxLayer()]);
    for (const { docker } of engines) {
      await docker("run", "--rm", tiny, "true");
      if (groups.some((name) => name.endsWith("builds"))) await build(docker, tiny);
    }
    await untilQuiet();
    const debian = await debianLayer();
    const base = registry.add("base", [debian]);
    const firstPull = await pullEach({ engines, registry }, [base]);
    const bench = { engines, registry, debian, base, firstPull };
    for (const name of groups) yield* STORING_GROUPS[name](bench);
  } finally {
    dockerd.stop();
    await daemon.stop();
  }
}
