// Measures what waiting sandboxes of Debian with Python cost: the memory that a guest gives back,
// and a node full of sleeping sandboxes. SLEEPERS sets their number.
import { execFileSync } from "node:child_process";
import { readFileSync } from "node:fs";
import { join } from "node:path";
import { setTimeout as sleep } from "node:timers/promises";
import { run, startDaemon } from "./daemon-process.mjs";
import { debianImages } from "./image-inputs.mjs";
import { readCpuS } from "./processor-time.mjs";
import { median, printRow } from "./table.mjs";
import { listProcesses } from "./warm-pool.mjs";

const SLEEPERS = Number(process.env.SLEEPERS ?? 1_000);
/** New sandboxes wait while this many are awake, so that any host has the memory. */
const MAX_AWAKE = 16;
const WAKES = 11;
const REST_S = 20;
const FLAGS = ["--sandbox-pool-size", "0"];

const readMib = (path, name) =>
  Number(new RegExp(`^${name}:\\s+(\\d+)`, "m").exec(readFileSync(path, "utf8"))[1]) / 1_024;

const diskMib = (dir) =>
  Number.parseInt(execFileSync("du", ["-sk", dir], { encoding: "utf8" })) / 1_024;

async function createTemplate(daemon, image) {
  const job = await daemon.call("POST", "/v1/templates/from-image", {
    source_image_ref: image,
    writable_layer_size: "1Gi",
    exposed_ports: [8080],
    container_overrides: {
      command: ["/bin/sleep"],
      args: ["infinity"],
      resources: { cpu: "1000m", mem: "512Mi" },
    },
  });
  await daemon.finish(job);
  return (more) => daemon.call("POST", "/v1/sandboxes", { template_id: job.template_id, ...more });
}

async function returnedRow(daemon, start) {
  const sandbox = await start();
  const privateMib = () => readMib(`/proc/${sandbox.pid}/smaps_rollup`, "Anonymous");
  const script =
    "import os, time\nblock = b'x' * (300 << 20)\nopen('/tmp/full', 'w').close()\n" +
    "while not os.path.exists('/tmp/free'): time.sleep(0.1)";
  const program = run(daemon, sandbox, "python3", "-c", script);
  await run(daemon, sandbox, "sh", "-c", "until [ -e /tmp/full ]; do sleep 0.2; done");
  const used = privateMib();
  await Promise.all([run(daemon, sandbox, "touch", "/tmp/free"), program]);
  await sleep(15_000);
  const returned = used - privateMib();
  await daemon.deleteSandboxes();
  return printRow({
    name: "Memory back at the host 15 s after a guest has freed 300 MiB",
    ours: `${returned.toFixed(0)} MiB of ${used.toFixed(0)} MiB`,
    ratio: (returned / 300).toFixed(2),
    target: "at least 270 MiB",
    met: returned >= 270,
  });
}

/** Starts sandboxes that each run a command, and waits until all of them sleep. */
async function fillNode(daemon, start) {
  const sandboxes = [];
  const awake = new Set();
  const untilAtMost = async (count) => {
    while (awake.size > count) {
      await sleep(250);
      for (const id of awake) {
        if ((await daemon.call("GET", `/v1/sandboxes/${id}`)).asleep_since) awake.delete(id);
      }
    }
  };
  while (sandboxes.length < SLEEPERS) {
    await untilAtMost(MAX_AWAKE - 1);
    const sandbox = await start({ sleep_after_s: 1 });
    await run(daemon, sandbox, "sh", "-c", `echo ${sandbox.sandbox_id} > /dev/shm/id`);
    sandboxes.push(sandbox);
    awake.add(sandbox.sandbox_id);
    if (sandboxes.length % 100 === 0) console.log(`${sandboxes.length} started`);
  }
  await untilAtMost(0);
  return sandboxes;
}

async function timeWakes(daemon, sandboxes) {
  const times = [];
  for (const sandbox of sandboxes) {
    const began = performance.now();
    const id = await run(daemon, sandbox, "cat", "/dev/shm/id");
    times.push(performance.now() - began);
    if (id.trim() !== sandbox.sandbox_id) throw new Error(`${sandbox.sandbox_id} woke as ${id}`);
  }
  return median(times);
}

async function sleepersRows(daemon, start) {
  const before = diskMib(daemon.dataDir);
  const sandboxes = await fillNode(daemon, start);
  const cpuS = readCpuS(daemon.pid);
  await sleep(REST_S * 1_000);
  const restPct = ((readCpuS(daemon.pid) - cpuS) / REST_S) * 100;
  const processes = listProcesses(join(daemon.dataDir, "sandboxes")).length;
  const eachMib = (diskMib(daemon.dataDir) - before) / SLEEPERS;
  const daemonMb = readMib(`/proc/${daemon.pid}/status`, "VmRSS") * 1.048576;
  const some = sandboxes.slice(0, WAKES);
  const wakeMs = await timeWakes(daemon, some);
  await daemon.kill();
  await daemon.restart();
  const readyCpuS = readCpuS(daemon.pid);
  const laterMs = await timeWakes(daemon, sandboxes.slice(-some.length));
  return [
    printRow({
      name: `${SLEEPERS} sleeping sandboxes on one node, each after one command`,
      ours: `${processes} processes, ${eachMib.toFixed(1)} MiB of disk each, daemon ${daemonMb.toFixed(0)} MB`,
      ratio: `${restPct.toFixed(1)} % of a processor at rest`,
      target: "no process, 15 MiB each, daemon under 250 MB",
      met: processes === 0 && eachMib <= 15 && daemonMb < 250,
    }),
    printRow({
      name: `A command in one of them, median of ${some.length}; and after a kill of the daemon`,
      ours: `${wakeMs.toFixed(0)} ms; ${laterMs.toFixed(0)} ms`,
      ratio: `the daemon is ready again after ${readyCpuS.toFixed(1)} s of processor time`,
      target: "printed",
      met: true,
    }),
  ];
}

export async function benchSleep() {
  const { references } = await debianImages();
  const daemon = await startDaemon(FLAGS);
  try {
    const start = await createTemplate(daemon, references.v1);
    return [await returnedRow(daemon, start), ...(await sleepersRows(daemon, start))];
  } finally {
    await daemon.deleteSandboxes();
    await daemon.stop();
  }
}
