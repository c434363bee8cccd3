// Measures what a further booted template costs two nodes that have its base, and compares its
// starts with those of the last release that kept such a template in a whole file.
import { join } from "node:path";
import { startCountingRegistry } from "../../lib/counting-registry.mjs";
import { startDaemon } from "../daemon-process.mjs";
import { startCluster, until } from "../local-cluster.mjs";
import { prepareRelease } from "../release.mjs";
import { convertImage, startUntilOutput, time } from "../sandbox-measures.mjs";
import { median, printRow } from "../table.mjs";
import { listProcesses } from "../warm-pool.mjs";
import { mib, readDiskBytes, seconds, untilQuiet } from "./costs.mjs";
import { measureIsolated } from "./isolate.mjs";
import { debianLayer, taskLayer } from "./layers.mjs";

const RELEASE = "df53355a";
const MAX_DOWNLOAD_BYTES = 6 * 2 ** 20;
const MAX_DISK_BYTES = 130 * 2 ** 20;
const STARTS = 7;
/** Warm VMs would hide the time that QEMU takes to open the image. */
const FLAGS = ["--driver", "qemu", "--sandbox-pool-size", "0"];

async function create(daemon, route, request) {
  const body = { writable_layer_size: "1Gi", ...request };
  return daemon.finish(await daemon.call("POST", `/v1/templates/${route}`, body));
}

const createFromImage = (daemon, source_image_ref) =>
  create(daemon, "from-image", {
    source_image_ref,
    container_overrides: {
      command: ["sleep"],
      args: ["infinity"],
      resources: { cpu: "1000m", mem: "512Mi" },
    },
  });

function build(daemon, image, file) {
  const steps = [{ type: "run", words: ["sh", "-c", `head -c 5M /dev/urandom >/${file}`] }];
  const guest = { cpu: "1000m", memory: "512Mi", start: { command: "sleep infinity" } };
  return create(daemon, "build", { stages: [{ image, steps }], ...guest });
}

/** A pull ends before its second holder has the image. */
async function pullToAll(daemons, image) {
  const { template_id } = await convertImage(daemons[0], image);
  const { artifact_id } = await daemons[0].call("GET", `/v1/templates/${template_id}`);
  for (const daemon of daemons) {
    const read = () => daemon.call("GET", `/v1/artifacts/${artifact_id}`).catch(() => undefined);
    await until("the base", async () => (await read())?.disk_bytes, 600_000);
  }
}

const printLimit = (name, bytes, most) =>
  printRow({
    name,
    ours: mib(bytes),
    ratio: (bytes / most).toFixed(2),
    target: `at most ${mib(most)}`,
    met: bytes <= most,
  });

async function readCounters({ url, dataDir }) {
  const metrics = await (await fetch(`${url}/metrics`)).text();
  const sent = /^templatecenter_swarm_bytes_total\{.*"sent".*\} (\S+)$/m.exec(metrics);
  return {
    sent: Number(sent?.[1] ?? 0),
    all: await readDiskBytes(dataDir),
    packs: await readDiskBytes(join(dataDir, "artifacts/chunks")),
    guests: await readDiskBytes(join(dataDir, "templates")),
    builds: await readDiskBytes(join(dataDir, "builds")),
  };
}

async function measureTemplate({ daemons, registry }, work) {
  await untilQuiet();
  const { sentBytes } = registry;
  const before = await Promise.all(daemons.map(readCounters));
  const job = await work();
  await untilQuiet();
  const after = await Promise.all(daemons.map(readCounters));
  const added = (field) => after.map((one, n) => one[field] - before[n][field]);
  return { job, added, downloadBytes: registry.sentBytes - sentBytes };
}

/** A node's first build on a base also caches a boot of that base, and any node may get a build. */
async function measureFurtherBuild(bench, base) {
  const builders = new Set();
  for (;;) {
    const costs = await measureTemplate(bench, () => build(bench.daemons[0], base, builders.size));
    if (builders.has(costs.job.worked_by)) return costs;
    builders.add(costs.job.worked_by);
  }
}

function printCosts(title, { added, downloadBytes }) {
  const rows = [
    printLimit(`${title}: download`, downloadBytes, MAX_DOWNLOAD_BYTES),
    printLimit(`${title}: most disk on a node`, Math.max(...added("all")), MAX_DISK_BYTES),
  ];
  const list = (field) => added(field).map(mib).join(" and ");
  console.log(`  packs: ${list("packs")}; saved guest: ${list("guests")}`);
  console.log(`  build cache: ${list("builds")}; sent to the other node: ${list("sent")}`);
  return rows;
}

/** The server ends by itself 30 s after its last VM. */
async function endDiskServer({ dataDir }) {
  const list = () => listProcesses(join(dataDir, "artifacts/chunks/server"));
  for (const pid of list()) process.kill(Number(pid), "SIGKILL");
  await until("the disk server's end", () => list().length === 0);
}

async function timeStarts(sides, prepare) {
  const times = sides.map(() => []);
  for (let round = 0; round < STARTS; round++) {
    for (const [at, [daemon, template_id]] of sides.entries()) {
      await untilQuiet({ quietMs: 500 });
      await prepare?.(daemon);
      times[at].push(await time(() => startUntilOutput(daemon, { template_id, node: "self" })));
      await daemon.deleteSandboxes();
    }
  }
  return times.map(median);
}

async function compareStarts(sides) {
  const [ours, theirs] = await timeStarts(sides);
  const row = printRow({
    name: `Its start without the warm pool, until a command's output, median of ${STARTS}`,
    ours: seconds(ours),
    reference: `${seconds(theirs)} on a whole file`,
    ratio: (theirs / ours).toFixed(2),
    target: "at least 0.8 of the speed",
    met: theirs / ours >= 0.8,
  });
  const [first] = await timeStarts(sides.slice(0, 1), endDiskServer);
  console.log(`  on an idle node, which also starts the disk server: ${seconds(first)}`);
  return row;
}

export async function measure({ main, flags }) {
  const registry = await startCountingRegistry();
  const [{ daemons, stop }, released] = await Promise.all([
    startCluster(2, FLAGS),
    startDaemon([...FLAGS, ...flags], undefined, [], main),
  ]);
  try {
    const [daemon] = daemons;
    const debian = await debianLayer();
    const base = registry.add("base", [debian]);
    const child = registry.add("child", [debian, await taskLayer()]);
    const [whole] = await Promise.all([createFromImage(released, child), pullToAll(daemons, base)]);
    const bench = { daemons, registry };
    const title = "A further booted template with 5 MiB of its own";
    const made = await measureTemplate(bench, () => createFromImage(daemon, child));
    const rows = printCosts(title, made);
    const start = await compareStarts([
      [daemon, made.job.template_id],
      [released, whole.template_id],
    ]);
    const built = await measureFurtherBuild(bench, base);
    return [...rows, start, ...printCosts("Such a template by build --start", built)];
  } finally {
    await Promise.all([stop(), released.stop()]);
  }
}

export async function benchBooted() {
  return measureIsolated(import.meta.url, await prepareRelease(RELEASE));
}
