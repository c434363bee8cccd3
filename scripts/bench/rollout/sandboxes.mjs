// Measures the sandboxes of templates on one node: starts, memory, snapshots and forks.
import { readFileSync } from "node:fs";
import { join } from "node:path";
import { setTimeout as sleep } from "node:timers/promises";
import { assembleDemoImage } from "../../lib/demo-image.mjs";
import { makeDemoTemplate, run, startDaemon } from "../daemon-process.mjs";
import { post, readPrivateMib, startUntilOutput, time } from "../sandbox-measures.mjs";
import { median, printRow } from "../table.mjs";
import { untilPoolIsIdle } from "../warm-pool.mjs";
import { createTemplate, measureDisk } from "./services.mjs";

const ROUNDS = 11;
const TEMPLATES = 20;
const STEPS = 50;
/** Each start needs a new VM, and no VM starts in the background. */
const FLAGS = ["--sandbox-pool-size", "0"];
/** Lets a node remove what a deleted sandbox has left, and a guest end the work of its start. */
const SETTLE_MS = 3_000;
/** Two equal builds differ by about this much. */
const NOISE = 1.1;

const writeRandom = (name, kib) => ["sh", "-c", `head -c ${kib}k /dev/urandom >/dev/shm/${name}`];
const remove = (daemon, { sandbox_id }) => daemon.call("DELETE", `/v1/sandboxes/${sandbox_id}`);

/** Alternates between the sides, so that both meet the same load. @returns the medians of each */
async function alternate(sides, measure) {
  const results = sides.map(() => []);
  for (let round = 0; round < ROUNDS; round++)
    for (const [at, side] of sides.entries()) results[at].push(await measure(side, round));
  return results.map((all) =>
    Object.fromEntries(
      Object.keys(all[0]).map((name) => [name, median(all.map((it) => it[name]))]),
    ),
  );
}

function compare(name, sides, unit, limit = undefined) {
  const [ours, theirs] = sides;
  return printRow({
    name,
    ours: `${ours.toFixed(1)} ${unit}`,
    reference: `${theirs.toFixed(1)} ${unit} of 0.5.0`,
    ratio: (ours / theirs).toFixed(2),
    target: limit === undefined ? "no worse" : `at most ${limit} ${unit}`,
    met: ours <= (limit ?? theirs * NOISE),
  });
}

async function takeSnapshot(daemon, sandbox) {
  const { snapshot_id } = await post(daemon, sandbox, "snapshots");
  const { replicas } = await daemon.call("GET", `/v1/snapshots/${snapshot_id}`);
  return replicas[0].timings.pause_ms;
}

async function measureLife({ daemon, template_id }) {
  let sandbox, fork;
  const startMs = await time(
    async () => (sandbox = await startUntilOutput(daemon, { template_id })),
  );
  await sleep(1_000);
  const privateMib = readPrivateMib(sandbox);
  const pauseMs = await takeSnapshot(daemon, sandbox);
  const forkMs = await time(async () => {
    [{ sandbox: fork }] = (await post(daemon, sandbox, "fork")).items;
    await run(daemon, fork, "echo");
  });
  await daemon.deleteSandboxes();
  return { startMs, privateMib, pauseMs, forkMs };
}

async function lifeRows(label, sides) {
  const results = await alternate(sides, measureLife);
  const pick = (name) => results.map((result) => result[name]);
  return [
    compare(`${label}: a start until its first output, median of ${ROUNDS}`, pick("startMs"), "ms"),
    compare(`${label}: private memory of that sandbox`, pick("privateMib"), "MiB"),
    compare(`${label}: a snapshot's interruption`, pick("pauseMs"), "ms"),
    compare(`${label}: a fork until its first output`, pick("forkMs"), "ms"),
  ];
}

async function measureSaves({ daemon, template_id }) {
  const sandbox = await daemon.call("POST", "/v1/sandboxes", { template_id });
  const grownBy = async (count, save) => {
    const before = measureDisk(daemon);
    for (let step = 0; step < count; step++) await save(step);
    await sleep(SETTLE_MS);
    return measureDisk(daemon) - before;
  };
  const afterStep = (kib, save) => async (step) => {
    await run(daemon, sandbox, ...writeRandom(`${kib}-${step}`, kib));
    await save();
  };
  const snapshot = () => takeSnapshot(daemon, sandbox);
  const steps = await grownBy(STEPS, afterStep(600, snapshot));
  await run(daemon, sandbox, "sh", "-c", "rm /dev/shm/*");
  await afterStep(65_536, snapshot)(0);
  const snapshots = (await grownBy(4, afterStep(1, snapshot))) / 4;
  const forks =
    (await grownBy(
      4,
      afterStep(1, () => post(daemon, sandbox, "fork")),
    )) / 4;
  await daemon.deleteSandboxes();
  return { steps, snapshots, forks };
}

/** Divides each shared page among its processes, so that the sum is the memory really used. */
const readProportionalMib = ({ pid }) =>
  Number(/^Pss: +(\d+)/m.exec(readFileSync(`/proc/${pid}/smaps_rollup`, "utf8"))?.[1]) / 1_024;

async function measureMany(daemon, images) {
  const before = measureDisk(daemon);
  const ids = [];
  const makeMs = await time(async () => {
    for (const image of images) ids.push((await makeDemoTemplate(daemon, image)).template_id);
  });
  await sleep(SETTLE_MS);
  const diskMib = measureDisk(daemon) - before;
  const sandboxes = [];
  for (const template_id of ids) sandboxes.push(await startUntilOutput(daemon, { template_id }));
  await sleep(SETTLE_MS);
  const memoryMib = sandboxes.reduce((sum, sandbox) => sum + readProportionalMib(sandbox), 0);
  for (const sandbox of sandboxes) await remove(daemon, sandbox);
  return { seconds: makeMs / 1_000, diskMib, memoryMib };
}

/** Measures starts as they are by default: each finds a warm VM. */
async function warmRow(label, sides) {
  const results = await alternate(sides, async ({ daemon, template_id }) => {
    await sleep(1_000);
    await Promise.all(sides.map((side) => untilPoolIsIdle(side.daemon)));
    const ms = await time(() => startUntilOutput(daemon, { template_id }));
    await daemon.deleteSandboxes();
    return { ms };
  });
  const name = `${label}: a start from the warm pool until its first output, median of ${ROUNDS}`;
  return compare(
    name,
    results.map(({ ms }) => ms),
    "ms",
  );
}

/** @param {string} group `starts`, `warm` or `saves` */
export async function measureSandboxes(group, { work, withVersion, release }) {
  const images = [];
  while (images.length <= TEMPLATES) {
    const dir = join(work, `small-${images.length}`);
    images.push((await assembleDemoImage(dir, { text: dir })).reference);
  }
  const flags = group === "warm" ? [] : FLAGS;
  const daemons = [await startDaemon(flags), await release.start(flags)];
  const inTurn = async (all, measure) => {
    const results = [];
    for (const side of all) results.push(await measure(side));
    return (name) => results.map((result) => result[name]);
  };
  const toSides = async (create) => {
    const ids = (await inTurn(daemons, create))("template_id");
    return daemons.map((daemon, at) => ({ daemon, template_id: ids[at] }));
  };
  try {
    const python = await withVersion((image) => toSides((daemon) => createTemplate(daemon, image)));
    const small = await toSides((daemon) => makeDemoTemplate(daemon, images[0]));
    if (group === "warm")
      return [
        await warmRow("Python, default size", python),
        await warmRow("busybox, 256 MiB", small),
      ];
    if (group === "starts") {
      return [
        ...(await lifeRows("Python, default size", python)),
        ...(await lifeRows("busybox, 256 MiB", small)),
      ];
    }
    const saves = await inTurn(python, measureSaves);
    const unchanged = "of a guest with 64 MiB of unchanged memory";
    const rows = [
      compare(`Each further snapshot ${unchanged}`, saves("snapshots"), "MiB", 5),
      compare(`Each further fork ${unchanged}`, saves("forks"), "MiB", 5),
      compare(`${STEPS} snapshots with 600 KiB of new data each`, saves("steps"), "MiB"),
    ];
    const many = await inTurn(daemons, (daemon) => measureMany(daemon, images.slice(1)));
    return [
      ...rows,
      compare(`${TEMPLATES} templates of busybox, one after another`, many("seconds"), "s"),
      compare("Their disk space", many("diskMib"), "MiB"),
      compare("Memory of the VMs of one sandbox of each", many("memoryMib"), "MiB"),
    ];
  } finally {
    for (const daemon of daemons) await daemon.deleteSandboxes().finally(daemon.stop);
  }
}
