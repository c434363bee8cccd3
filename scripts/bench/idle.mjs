// Measures what an idle daemon costs in clusters of several sizes: processor time and memory from
// /proc, and received bytes from the kernel's counters for each daemon's sockets.
import { execFileSync } from "node:child_process";
import { readFileSync } from "node:fs";
import { setTimeout as sleep } from "node:timers/promises";
import { startCluster, until } from "./local-cluster.mjs";
import { measureIdleCores, readCpuS } from "./processor-time.mjs";
import { printRow } from "./table.mjs";

const SIZES = [10, 30, 60];
/**
 * Settling time before a measurement. After a join, voters change and registers are filled; V8 also
 * takes more than a minute to compile the hot code of an idle process.
 */
const REST_MS = 120_000;
const IDLE_MS = 60_000;
const CPU_PCT = 0.5;
const BYTES_PER_SECOND = 2_000;
/** Allowed ratio between the cost per node in the largest and in the smallest cluster. */
const FLAT = 1.5;
const LOAD_SAMPLE_MS = 1_000;
const MIN_IDLE_CORES = 0.4;

/** Proportional set size of a process in bytes: shared pages are divided among their users. */
function memoryBytes(pid) {
  const line = /^Pss:\s+(\d+) kB/m.exec(readFileSync(`/proc/${pid}/smaps_rollup`, "utf8"));
  return Number(line[1]) * 1_024;
}

/** TCP payload received so far over each process's open sockets, by pid. */
function receivedBytes(pids) {
  const text = execFileSync("ss", ["-tinpOH", "state", "established"], {
    encoding: "utf8",
    maxBuffer: 256 * 1024 * 1024,
  });
  const bytes = new Map(pids.map((pid) => [pid, 0]));
  for (const line of text.split("\n")) {
    const pid = Number(/pid=(\d+)/.exec(line)?.[1]);
    if (!bytes.has(pid)) continue;
    bytes.set(pid, bytes.get(pid) + Number(/bytes_received:(\d+)/.exec(line)?.[1] ?? 0));
  }
  return bytes;
}

const mean = (values) => values.reduce((sum, one) => sum + one, 0) / values.length;

/** Mean cost of the daemons over one interval. */
async function idleCost(daemons) {
  const pids = daemons.map(({ pid }) => pid);
  await sleep(REST_MS);
  const before = pids.map(readCpuS);
  const bytes = receivedBytes(pids);
  const began = performance.now();
  await sleep(IDLE_MS);
  const seconds = (performance.now() - began) / 1_000;
  const after = receivedBytes(pids);
  const cpu = pids.map((pid, n) => ((readCpuS(pid) - before[n]) / seconds) * 100);
  return {
    count: daemons.length,
    cpuPct: mean(cpu),
    cpuMaxPct: Math.max(...cpu),
    bytesPerSecond: mean(pids.map((pid) => (after.get(pid) - bytes.get(pid)) / seconds)),
    memory: mean(pids.map(memoryBytes)),
  };
}

const printIdleRow = ({ count, cpuPct, cpuMaxPct, bytesPerSecond, memory }) =>
  printRow({
    name: `Idle daemon in a cluster of ${count}, a node: processor and bytes received`,
    ours:
      `${cpuPct.toFixed(2)} % of a core (max ${cpuMaxPct.toFixed(2)} %), ` +
      `${bytesPerSecond.toFixed(0)} B/s, ${(memory / 2 ** 20).toFixed(0)} MiB of memory`,
    ratio: `${cpuPct.toFixed(2)} %`,
    target: `${CPU_PCT} % and 2 KB/s`,
    met: cpuPct <= CPU_PCT && bytesPerSecond <= BYTES_PER_SECOND,
  });

/**
 * Adds one daemon at a time. Every member connects to a new member, and all share this machine's
 * cores, so joins in quick succession would delay the responses beyond their time limits.
 */
async function growGradually(cluster, size) {
  const hasIdleTime = async () => (await measureIdleCores(LOAD_SAMPLE_MS)) >= MIN_IDLE_CORES;
  for (let count = cluster.daemons.length; count < size; count++) {
    await until(`idle processor time with ${count} daemons`, hasIdleTime);
    await cluster.grow(count + 1);
  }
}

/** Grows one cluster to each of the sizes and measures at each. */
export async function benchIdle(sizes = SIZES) {
  const [first = 1, ...further] = sizes;
  const cluster = await startCluster(first);
  const costs = [];
  const rows = [];
  const measure = async () => {
    costs.push(await idleCost(cluster.daemons));
    rows.push(printIdleRow(costs.at(-1)));
  };
  try {
    await measure();
    for (const size of further) {
      await growGradually(cluster, size);
      await measure();
    }
  } finally {
    await cluster.stop();
  }
  const [least, largest] = [costs[0], costs.at(-1)];
  const growth = largest.cpuPct / least.cpuPct;
  const traffic = largest.bytesPerSecond / least.bytesPerSecond;
  rows.push(
    printRow({
      name: `A node of ${largest.count} against a node of ${least.count}: processor, bytes`,
      ours: `${growth.toFixed(2)} times, ${traffic.toFixed(2)} times`,
      ratio: `${Math.max(growth, traffic).toFixed(2)}`,
      target: `flat: at most ${FLAT}`,
      met: growth <= FLAT && traffic <= FLAT,
    }),
  );
  return rows;
}
