// Times docker's client against docker-api and against dockerd: runs, and copies of small files.
import { execFileSync } from "node:child_process";
import { randomBytes } from "node:crypto";
import { mkdirSync, mkdtempSync, readdirSync, writeFileSync } from "node:fs";
import { availableParallelism, tmpdir } from "node:os";
import { join } from "node:path";
import { startCountingRegistry } from "../lib/counting-registry.mjs";
import { startDaemon } from "./daemon-process.mjs";
import { readAllCpuMs, seconds, untilQuiet } from "./family/costs.mjs";
import { startDockerApi, startDockerd } from "./family/engines.mjs";
import { measureIsolated } from "./family/isolate.mjs";
import { busyboxLayer } from "./family/layers.mjs";
import { readCpuS, readSpawnersCpuS } from "./processor-time.mjs";
import { time } from "./sandbox-measures.mjs";
import { median, printRow } from "./table.mjs";
import { listProcesses } from "./warm-pool.mjs";

const RUNS = 20;
const COPIES = { rounds: 5, folders: 10, files: 1_000, bytes: 1_024 };

function compare(name, /** @type {number[]} */ [ours, theirs], most) {
  return printRow({
    name,
    ours: seconds(ours),
    reference: `${seconds(theirs)} of dockerd`,
    ratio: (ours / theirs).toFixed(2),
    target: `at most ${most}`,
    met: ours <= theirs * most,
  });
}

/** Counts the VMs that have ended, and the guests of the warm pool. */
function readQemuMs({ pid, dataDir }) {
  const readIfAlive = (one) => {
    try {
      return readCpuS(one);
    } catch {
      // Its spawner has its time now.
      return 0;
    }
  };
  const living = listProcesses(join(dataDir, "sandboxes")).map(readIfAlive);
  return living.reduce((sum, one) => sum + one, readSpawnersCpuS(pid)) * 1_000;
}

/** The least time in which this host's cores could do QEMU's work, if nothing else cost anything. */
function showQemuFloor(qemuMs, dockerdMs) {
  const floorMs = qemuMs / availableParallelism();
  return printRow({
    name: `The same: the processor time of QEMU alone, ${seconds(qemuMs)}, divided by the cores`,
    ours: seconds(floorMs),
    reference: `${seconds(dockerdMs)} of dockerd's whole time`,
    ratio: (floorMs / dockerdMs).toFixed(2),
    target: "none",
    met: true,
  });
}

async function* compareRuns(engines, image, daemon) {
  const run = (docker) => docker("run", "--rm", image, "true");
  const inSequence = async (docker) => {
    for (let done = 0; done < RUNS; done++) await run(docker);
  };
  const atOnce = (docker) => Promise.all(Array.from({ length: RUNS }, () => run(docker)));
  for (const { name, work, most } of [
    { name: `${RUNS} times docker run --rm, back to back`, work: inSequence, most: 1 },
    { name: `${RUNS} times docker run --rm, at once`, work: atOnce, most: 1.5 },
  ]) {
    const [times, cpuTimes, qemuTimes] = [[], [], []];
    for (const docker of engines) {
      await untilQuiet();
      const [before, qemuBefore] = [readAllCpuMs(), readQemuMs(daemon)];
      times.push(await time(() => work(docker)));
      cpuTimes.push(readAllCpuMs() - before);
      qemuTimes.push(readQemuMs(daemon) - qemuBefore);
    }
    yield compare(name, times, most);
    console.log(`  processor time: ${cpuTimes.map(seconds).join(" against ")}`);
    yield showQemuFloor(qemuTimes[0], times[1]);
  }
}

function writeFiles() {
  const dir = mkdtempSync(join(tmpdir(), "files-"));
  for (let n = 0; n < COPIES.files; n++) {
    const folder = join(dir, `folder-${n % COPIES.folders}`);
    mkdirSync(folder, { recursive: true });
    writeFileSync(join(folder, `file-${n}`), randomBytes(COPIES.bytes));
  }
  return dir;
}

/** @returns a function that times the guest's least work for a direction, by the guest's clock */
async function prepareFloor(docker) {
  const program = join(mkdtempSync(join(tmpdir(), "floor-")), "copy-floor");
  const source = join(import.meta.dirname, "throughput/copy-floor.c");
  execFileSync("gcc", ["-static", "-O2", "-o", program, source]);
  await docker("cp", program, "box:/copy-floor");
  const sizes = [COPIES.folders, COPIES.files, COPIES.bytes].map(String);
  return async (direction, folder) =>
    Number((await docker("exec", "box", "/copy-floor", direction, folder, ...sizes)).stdout);
}

async function* compareCopies(engines, image) {
  const source = writeFiles();
  for (const docker of engines)
    await docker("run", "-d", "--name", "box", image, "busybox", "sleep", "3600");
  const timeFloor = await prepareFloor(engines[0]);
  const floors = { in: [], out: [] };
  await untilQuiet();
  const times = engines.map(() => ({ in: [], out: [] }));
  for (let round = 0; round < COPIES.rounds; round++) {
    for (const [at, docker] of engines.entries()) {
      const target = join(mkdtempSync(join(tmpdir(), "copy-")), "files");
      times[at].in.push(await time(() => docker("cp", source, `box:/files-${round}`)));
      times[at].out.push(await time(() => docker("cp", `box:/files-${round}`, target)));
      const count = readdirSync(target, { recursive: true }).length - COPIES.folders;
      if (count !== COPIES.files) throw new Error(`${count} files came back`);
    }
    for (const direction of ["in", "out"])
      floors[direction].push(await timeFloor(direction, `/floor-${round}`));
  }
  for (const direction of ["in", "out"]) {
    const name = `docker cp of ${COPIES.files} files of 1 KiB, ${direction}: median of ${COPIES.rounds}`;
    const medians = times.map((one) => median(one[direction]));
    yield compare(name, medians, 1.5);
    console.log(`  each here: ${times[0][direction].map(seconds).join(", ")}`);
    const floor = median(floors[direction]);
    const ratio = (floor / medians[1]).toFixed(2);
    console.log(`  only the guest's system calls: ${seconds(floor)}, ${ratio} of dockerd's copy`);
  }
  for (const docker of engines) await docker("rm", "-f", "box");
}

const COMPARISONS = { "dockerd-runs": compareRuns, "dockerd-copies": compareCopies };

/** Runs in namespaces of its own. */
export async function measure({ name }) {
  const registry = await startCountingRegistry();
  const [daemon, dockerd] = await Promise.all([startDaemon(), startDockerd()]);
  try {
    const engines = [await startDockerApi(daemon), dockerd.docker];
    const image = registry.add("busybox", [await busyboxLayer()]);
    // The first run also pulls the image, and boots the base snapshot.
    for (const docker of engines)
      for (let done = 0; done < 3; done++) await docker("run", "--rm", image, "true");
    const rows = [];
    for await (const row of COMPARISONS[name](engines, image, daemon)) rows.push(row);
    return rows;
  } finally {
    dockerd.stop();
    await daemon.stop();
  }
}

const toGroup = (name) =>
  async function* (sides) {
    await sides.stop();
    yield* await measureIsolated(import.meta.url, { name });
  };

export const DOCKERD_GROUPS = Object.fromEntries(
  Object.keys(COMPARISONS).map((name) => [name, toGroup(name)]),
);
