// Measures what a piece of work costs. Use it in the namespaces of isolate.mjs.
import { readdirSync } from "node:fs";
import { setTimeout as sleep } from "node:timers/promises";
import { execa } from "execa";
import { readChildrenCpuS, readCpuS } from "../processor-time.mjs";

/** Longer than the pauses before the warm pool is filled again and before chunks are collected. */
const QUIET_MS = 2_500;
const SAMPLE_MS = 250;
const QUIET_CORES = 0.2;
const MAX_WAIT_MS = 60_000;

export const mib = (bytes) => `${(bytes / 2 ** 20).toFixed(1)} MiB`;
export const seconds = (ms) => `${(ms / 1_000).toFixed(2)} s`;

/** Of all processes but the bench itself, also those that have ended. */
export function readAllCpuMs() {
  let sum = -readCpuS(process.pid);
  for (const pid of readdirSync("/proc").filter((name) => /^\d+$/.test(name))) {
    try {
      sum += readCpuS(pid) + readChildrenCpuS(pid);
    } catch {
      // Its parent has its time now.
    }
  }
  return sum * 1_000;
}

/** Waits for the end of background work, so that the next measurement does not pay for it. */
export async function untilQuiet({ quietMs = QUIET_MS, cores = QUIET_CORES } = {}) {
  const end = performance.now() + MAX_WAIT_MS;
  for (let since = performance.now(); performance.now() - since < quietMs;) {
    if (performance.now() > end) return console.log("  (background work has not ended)");
    const before = readAllCpuMs();
    await sleep(SAMPLE_MS);
    if (readAllCpuMs() - before > SAMPLE_MS * cores) since = performance.now();
  }
}

/** The space that folders take on the disk. */
export async function readDiskBytes(...dirs) {
  // du fails for a file that disappears meanwhile, and still prints the total.
  const { stdout } = await execa("du", ["-scxB1", ...dirs], { reject: false });
  return Number(/(\d+)\ttotal$/.exec(stdout)[1]);
}

/** Processor time, downloads and disk include the background work that follows. */
export async function measureCosts({ registry, dirs }, work) {
  const diskBytes = await readDiskBytes(...dirs);
  await execa("sync", ["-f", dirs[0]]);
  const before = { sentBytes: registry.sentBytes, cpuMs: readAllCpuMs(), ms: performance.now() };
  const result = await work();
  const ms = performance.now() - before.ms;
  await untilQuiet();
  return {
    result,
    ms,
    cpuMs: readAllCpuMs() - before.cpuMs,
    sentBytes: registry.sentBytes - before.sentBytes,
    diskBytes: (await readDiskBytes(...dirs)) - diskBytes,
  };
}
