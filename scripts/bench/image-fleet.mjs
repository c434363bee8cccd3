// Pulls many images with a common base on three nodes, runs each, loses a node, and deletes all.
import { readFileSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { setTimeout as sleep } from "node:timers/promises";
import { startCountingRegistry } from "../lib/counting-registry.mjs";
import { measureCosts, mib, readDiskBytes, seconds, untilQuiet } from "./family/costs.mjs";
import { startDockerApi } from "./family/engines.mjs";
import { measureIsolated } from "./family/isolate.mjs";
import { busyboxLayer, debianLayer, taskLayer } from "./family/layers.mjs";
import { startCluster, until } from "./local-cluster.mjs";
import { time } from "./sandbox-measures.mjs";
import { median, printRow } from "./table.mjs";

/** The images 6 to 15 stand for the tenth, because a single time says little. */
const EARLY = { first: 5, count: 10 };
const MIN_COUNT = EARLY.first + 2 * EARLY.count;
/** Two windows of ten differ by this much also without a trend. */
const MAX_GROWTH = 1.2;
/** The catalog keeps the records of jobs and deletions for a while. */
const MAX_LEFT_SHARE = 0.02;
const FLAGS = ["--driver", "qemu", "--artifact-grace", "0s", "--on-demand-repair-after", "5s"];
const LONG_MS = 30 * 60_000;

/** On disk, so that the bench's own memory does not grow with the count. */
async function addImage(registry, n) {
  const { bytes, firstMd5, ...layer } = await taskLayer();
  const file = join(tmpdir(), `layer-${n}`);
  writeFileSync(file, bytes);
  const reference = registry.add(`task-${n}`, [await debianLayer(), { ...layer, file }]);
  return { n, reference, firstMd5 };
}

const printProgress = (text) => console.log(`  ${process.uptime().toFixed(0)} s: ${text}`);

/** The clients take turns. */
const chooseClient = (clients, { n }) => clients[n % clients.length];

const pull = (clients, image) => chooseClient(clients, image)("pull", "-q", image.reference);

/** Reads a file that only this image has. */
async function run(clients, image) {
  const words = ["run", "--rm", "--pull=never", image.reference, "md5sum", "/task/0"];
  const { stdout } = await chooseClient(clients, image)(...words);
  if (!stdout.startsWith(image.firstMd5)) throw new Error(`${image.reference} printed ${stdout}`);
}

/** @returns the costs of the pulls and those of the runs */
async function measureWindow(fleet, images) {
  await untilQuiet();
  const costs = [];
  for (const step of [pull, run]) {
    const measured = await measureCosts(fleet, async () => {
      const times = [];
      for (const image of images) times.push(await time(() => step(fleet.clients, image)));
      return times;
    });
    costs.push({ ...measured, ms: median(measured.result) });
  }
  printProgress(`${images.at(-1).n + 1} images have run`);
  return costs;
}

async function pullAndRun({ clients }, images) {
  for (const image of images) {
    await pull(clients, image);
    await run(clients, image);
    if (image.n % 25 === 4) printProgress(`${image.n + 1} images have run`);
  }
}

function* compareWindows(early, late) {
  const each = (format) => (value) => format(value / EARLY.count);
  const row = (name, at, field, format) =>
    printRow({
      name,
      ours: `${format(late[at][field])} for the last ten`,
      reference: `${format(early[at][field])} for images 6 to 15`,
      ratio: (late[at][field] / early[at][field]).toFixed(2),
      target: `no more, within ${MAX_GROWTH} for noise`,
      met: late[at][field] <= early[at][field] * MAX_GROWTH,
    });
  for (const [at, name] of ["docker pull", "docker run --rm"].entries()) {
    yield row(`${name}: time, median`, at, "ms", seconds);
    yield row(`${name}: processor time of all nodes, mean`, at, "cpuMs", each(seconds));
  }
  // Runs add what nodes cache of the images that they do not hold.
  const [first, last] = [early, late].map(([pulls, runs]) => {
    pulls.sentBytes += runs.sentBytes;
    pulls.diskBytes += runs.diskBytes;
    return each(mib)(runs.diskBytes);
  });
  yield row("A pull and its run: downloads, mean", 0, "sentBytes", each(mib));
  yield row("A pull and its run: disk of all nodes, mean", 0, "diskBytes", each(mib));
  console.log(`  of that by the run: ${last} against ${first}`);
}

async function listTemplates(daemon) {
  const all = [];
  for (let cursor = ""; ;) {
    const page = await daemon.call("GET", `/v1/templates?limit=1000${cursor}`);
    all.push(...page.items);
    if (!page.next_token) return all;
    cursor = `&next_token=${encodeURIComponent(page.next_token)}`;
  }
}

const readPeakBytes = ({ pid }) =>
  1024 * Number(/VmHWM:\s+(\d+)/.exec(readFileSync(`/proc/${pid}/status`, "utf8"))[1]);

async function loseNode(fleet, images) {
  const { daemons, registry } = fleet;
  const clients = fleet.clients.slice(0, 2);
  const [began, sentBytes] = [performance.now(), registry.sentBytes];
  await daemons[2].kill();
  const isRepaired = ({ status, desired_nodes }) =>
    status === "READY" && [...desired_nodes].sort().join() === "n0,n1";
  const repairing = until(
    "two holders of each image",
    () => sleep(1_000).then(async () => (await listTemplates(daemons[0])).every(isRepaired)),
    LONG_MS,
  ).then(() => performance.now() - began);
  const failures = [];
  const left = images.values();
  const runLeft = async () => {
    for (const image of left) await run(clients, image).catch((error) => failures.push(error));
  };
  const [repairMs] = await Promise.all([repairing, runLeft(), runLeft()]);
  const ran = images.length - failures.length;
  const row = printRow({
    name: "Images that run after the loss of a node, from its kill on",
    ours: `${ran} of ${images.length}`,
    ratio: `${failures.length} failed`,
    target: "all",
    met: failures.length === 0,
  });
  for (const { message } of failures.slice(0, 3)) console.log(`  ${message}`);
  const downloads = mib(registry.sentBytes - sentBytes);
  console.log(`  each had two holders again after ${seconds(repairMs)}; downloads: ${downloads}`);
  console.log(
    `  most memory of a daemon so far: ${mib(Math.max(...daemons.slice(0, 2).map(readPeakBytes)))}`,
  );
  return row;
}

async function deleteAll({ daemons, clients }, images, emptyBytes) {
  const dirs = daemons.slice(0, 2).map(({ dataDir }) => dataDir);
  const readGrowth = async () => (await readDiskBytes(...dirs)) - emptyBytes;
  const fullBytes = await readGrowth();
  const began = performance.now();
  await daemons[0].call("DELETE", "/v1/nodes/n2?accept_data_loss=true");
  await clients[0]("rmi", ...images.map(({ reference }) => reference));
  await daemons[0].call("POST", "/v1/gc");
  const isBack = async () => (await readGrowth()) <= fullBytes * MAX_LEFT_SHARE;
  const met = await until("the space", () => sleep(1_000).then(isBack), 120_000).catch(() => false);
  const ms = performance.now() - began;
  await untilQuiet();
  const leftBytes = await readGrowth();
  const row = printRow({
    name: `Disk of the two nodes that is still used after deleting all images and gc`,
    ours: mib(leftBytes),
    reference: `${mib(fullBytes)} before`,
    ratio: `${((100 * leftBytes) / fullBytes).toFixed(1)} %`,
    target: `at most ${100 * MAX_LEFT_SHARE} %`,
    met,
  });
  const catalogBytes = await readDiskBytes(...dirs.map((dir) => join(dir, "catalog")));
  const chunkBytes = await readDiskBytes(...dirs.map((dir) => join(dir, "artifacts")));
  console.log(
    `  after ${seconds(ms)}; catalogs with spare space: ${mib(catalogBytes)}, artifacts: ${mib(chunkBytes)}`,
  );
  const templates = (await listTemplates(daemons[0])).filter(({ status }) => status === "DELETING");
  const sandboxes = (await daemons[0].call("GET", "/v1/sandboxes?limit=1000")).items;
  console.log(`  left: ${templates.length} unfinished deletions, ${sandboxes.length} sandboxes`);
  return row;
}

export async function measure({ count }) {
  const registry = await startCountingRegistry();
  const { daemons } = await startCluster(3, FLAGS);
  const dirs = daemons.map(({ dataDir }) => dataDir);
  const clients = await Promise.all(daemons.map(startDockerApi));
  const fleet = { registry, daemons, dirs, clients };
  // Each node boots its base snapshot, which belongs to no image.
  const tiny = registry.add("busybox", [await busyboxLayer()]);
  for (const [n, daemon] of daemons.entries()) {
    await daemon.cli("run", "--rm", "--node", `n${n}`, tiny, "true");
  }
  await untilQuiet();
  const emptyBytes = await readDiskBytes(...dirs.slice(0, 2));
  const images = [];
  for (let n = 0; n < count; n++) images.push(await addImage(registry, n));

  printProgress("three nodes are ready");

  const began = performance.now();
  const earlyEnd = EARLY.first + EARLY.count;
  await pullAndRun(fleet, images.slice(0, EARLY.first));
  const early = await measureWindow(fleet, images.slice(EARLY.first, earlyEnd));
  await pullAndRun(fleet, images.slice(earlyEnd, -EARLY.count));
  const late = await measureWindow(fleet, images.slice(-EARLY.count));
  const total = `${mib(registry.sentBytes)} of downloads, ${mib(await readDiskBytes(...dirs))} on disk`;
  console.log(`${count} images pulled and run in ${seconds(performance.now() - began)}: ${total}`);
  const rows = [...compareWindows(early, late)];
  return [...rows, await loseNode(fleet, images), await deleteAll(fleet, images, emptyBytes)];
}

export async function benchImageFleet(wanted = "500") {
  const count = Number(wanted);
  if (!Number.isInteger(count) || count < MIN_COUNT) {
    throw new Error(`image-fleet=${wanted}: the count must be at least ${MIN_COUNT}`);
  }
  // This needs the network the first time.
  await debianLayer();
  return measureIsolated(import.meta.url, { count });
}
