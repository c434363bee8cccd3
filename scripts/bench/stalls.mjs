// Asks a daemon that has stall-probe.mjs for its report.
import { existsSync, readFileSync, rmSync } from "node:fs";
import { join } from "node:path";
import { setTimeout as sleep } from "node:timers/promises";
import { PROBE_SIGNAL } from "../lib/probe-signal.mjs";

/** Returns the daemon's clocks, and its longest stall since the last call. */
export async function probe({ pid }) {
  const path = join(process.env.STALL_PROBE_DIR, `${pid}.json`);
  process.kill(pid, PROBE_SIGNAL);
  // Signal 0 throws when the daemon has ended.
  while (!existsSync(path) && process.kill(pid, 0)) await sleep(1);
  const found = JSON.parse(readFileSync(path, "utf8"));
  rmSync(path);
  return found;
}
