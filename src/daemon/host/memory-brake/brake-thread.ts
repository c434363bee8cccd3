/** The entry of the brake's thread. Guests fill a margin faster than a busy main thread turns. */
import { workerData } from "node:worker_threads";
import { realClock } from "../../../system/clock.ts";
import { listGuardedLimits } from "../effects/memory-limits.ts";
import { readProcFile, usableCores } from "../effects/own-limits.ts";
import { linkToParent } from "../../../system/threads/linked-thread.ts";
import { Brake } from "./brake.ts";
import { VmProcesses, type VmSearch } from "./vm-processes.ts";

export type MainMethods = { onShortage: () => void };

/** A pod can be resized while it runs. */
const LIMITS_KEPT_MS = 1_000;
const REPORT_MS = 100;

const { search } = workerData as { search: VmSearch };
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
      const freeBytes = stat === "" ? NaN : limit.toFreeBytes(stat);
      return Number.isNaN(freeBytes) ? [] : { bytes: limit.bytes, freeBytes };
    });
  },
  processes: new VmProcesses(search, realClock),
  cores: usableCores(),
});

let timer: { cancel(): void };
let reportedAt = -Infinity;
function check(): void {
  timer = realClock.after(brake.check(), check);
  if (!brake.isShort || realClock.monotonic() - reportedAt < REPORT_MS) return;
  reportedAt = realClock.monotonic();
  main.onShortage.notify();
}
check();

const methods = {
  read: () => brake.read(),
  release: (pid: number) => brake.release(pid),
  kill: (pid: number) => brake.kill(pid),
  stop(): void {
    timer.cancel();
    brake.thawAll();
  },
};
export type ThreadMethods = typeof methods;

link.serve(methods);
