// Measures what a node's own processes spend on some work, and prints the comparison.
import { readFileSync, readdirSync, readlinkSync } from "node:fs";
import { basename } from "node:path";
import { readCpuS, readMainThreadS } from "../processor-time.mjs";
import { printRow } from "../table.mjs";
import { untilPoolIsIdle } from "../warm-pool.mjs";
import { RELEASE } from "./sides.mjs";

/** Lists all processes of the host but QEMU and its filter, each with its parent. */
const listCandidates = () =>
  readdirSync("/proc").flatMap((pid) => {
    try {
      if (/^(qemu-system|netfilter)/.test(basename(readlinkSync(`/proc/${pid}/exe`)))) return [];
      const [, parent] = /^PPid:\t(\d+)/m.exec(readFileSync(`/proc/${pid}/status`, "utf8"));
      return { pid: Number(pid), parent: Number(parent) };
    } catch {
      return [];
    }
  });

/** Lists the daemon, docker-api, and their helper processes, such as the disk server. */
export function listOwnProcesses({ daemon, apiPid }) {
  const candidates = listCandidates().filter(({ pid }) => !Number.isNaN(pid));
  const own = new Set([daemon.pid, apiPid ?? daemon.pid]);
  for (const known of own)
    for (const { pid, parent } of candidates) if (parent === known) own.add(pid);
  return [...own];
}

async function countRequests({ url }) {
  const metrics = await (await fetch(`${url}/metrics`)).text();
  const counts = metrics.matchAll(/^\w+_http_requests_total\{.*route="\/v1\/.*\} (\d+)$/gm);
  return [...counts].reduce((sum, [, count]) => sum + Number(count), 0);
}

const readTimes = (side) => ({
  main: readMainThreadS(side.daemon.pid) * 1_000,
  api: side.apiPid === undefined ? 0 : readMainThreadS(side.apiPid) * 1_000,
  all: listOwnProcesses(side).reduce((sum, pid) => sum + readCpuS(pid), 0) * 1_000,
});

/** @returns the costs of each of `count` operations, with the refilling of the warm pool */
export async function measure(side, count, work) {
  const { daemon } = side;
  await untilPoolIsIdle(daemon);
  const before = { requests: await countRequests(daemon), ...readTimes(side) };
  await work();
  await untilPoolIsIdle(daemon);
  const after = { ...readTimes(side), requests: await countRequests(daemon) };
  return Object.fromEntries(
    Object.keys(after).map((key) => [key, (after[key] - before[key]) / count]),
  );
}

/** @param costs ours and the release's @param parts the target is that fraction of the release's */
export function compare(name, costs, field, parts) {
  const [ours, theirs] = costs.map((one) => one[field]);
  return printRow({
    name,
    ours: `${ours.toFixed(1)} ms`,
    reference: `${theirs.toFixed(1)} ms of release ${RELEASE}`,
    ratio: (ours / theirs).toFixed(2),
    target: `at most 1/${parts}`,
    met: ours <= theirs / parts,
  });
}
