/** The entry of the brake's thread. Guests fill a margin faster than a busy main thread turns. */
import { existsSync } from "node:fs";
import { rm, writeFile } from "node:fs/promises";
import { workerData } from "node:worker_threads";
import { realClock } from "../../../system/clock.ts";
import {
  listGroupLimits,
  listGuardedLimits,
  toFreeBytesWithSwap,
} from "../effects/memory-limits.ts";
import { readProcFile, usableCores } from "../../../system/processes/own-limits.ts";
import { linkToParent } from "../../../system/threads/linked-thread.ts";
import { Brake } from "./brake.ts";
import { VmProcesses, type VmSearch } from "./vm-processes.ts";

export type MainMethods = { onShortage: () => void; onPressure: (pressure: number) => void };

export interface BrakeSettings {
  readonly search: VmSearch;
  /** A file that exists during a shortage, and tells the next daemon that VMs may be frozen. */
  readonly shortagePath: string;
}

/** A pod can be resized while it runs. */
const LIMITS_KEPT_MS = 1_000;
const REPORT_MS = { urgent: 100, otherwise: 5_000 };

const { search, shortagePath } = workerData as BrakeSettings;
const processes = new VmProcesses(search, realClock);
const link = linkToParent();
const main = link.connect<MainMethods>();
let known = { limits: listGuardedLimits(), at: realClock.monotonic() };
const brake = new Brake({
  readLimits() {
    const at = realClock.monotonic();
    if (at - known.at > LIMITS_KEPT_MS) known = { limits: listGuardedLimits(), at };
    // A file that cannot be read, as without descriptors, must not look like a full cgroup.
    return known.limits.flatMap((limit) => {
      const stat = readProcFile(limit.statPath);
      const freeBytes = stat === "" ? NaN : toFreeBytesWithSwap(limit, stat);
      return Number.isNaN(freeBytes) ? [] : { bytes: limit.bytes, freeBytes };
    });
  },
  processes,
  measureDaemon: () => process.memoryUsage.rss(),
  cores: usableCores(),
});

let isMarked = existsSync(shortagePath);
let marking = Promise.resolve();
/** Never waits, because a busy disk must not delay the brake. */
function markShortage(isShort: boolean): void {
  if (isShort === isMarked) return;
  isMarked = isShort;
  const change = () => (isShort ? writeFile(shortagePath, "") : rm(shortagePath));
  marking = marking.then(change).catch(() => undefined);
}

let timer: { cancel(): void } | undefined;
let minPeriodMs = 0;
const reported = { at: -Infinity, pressure: NaN };
function check(): void {
  timer?.cancel();
  const periodMs = brake.check();
  const delayMs = Math.max(periodMs, brake.isUrgent ? 0 : minPeriodMs);
  if (delayMs < Infinity) timer = realClock.after(delayMs, check);
  markShortage(brake.isShort);
  if (brake.pressure !== reported.pressure) main.onPressure.notify(brake.pressure);
  reported.pressure = brake.pressure;
  const reportMs = REPORT_MS[brake.isUrgent ? "urgent" : "otherwise"];
  if (!brake.isShort || realClock.monotonic() - reported.at < reportMs) return;
  reported.at = realClock.monotonic();
  main.onShortage.notify();
}

// The last daemon may have died during a shortage. Without a sign of that, the operator has
// stopped the process. At a cgroup's limit, the daemon may die before it has written the file.
brake.check();
if (isMarked || brake.isShort || listGroupLimits().length > 0)
  for (const { pid, isStopped } of processes.list())
    if (isStopped) processes.signal(pid, "SIGCONT");

const methods = {
  /** @param ms infinite to end the checks */
  setMinPeriod(ms: number): void {
    minPeriodMs = ms;
    check();
  },
  read: () => brake.read(),
  thaw: (pid: number) => brake.thaw(pid),
  release: (pid: number) => brake.release(pid),
  kill: (pid: number) => brake.kill(pid),
  async stop(): Promise<void> {
    timer?.cancel();
    brake.thawAll();
    markShortage(false);
    await marking;
  },
};
export type ThreadMethods = typeof methods;

link.serve(methods);
