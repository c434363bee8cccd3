/** Makes the kernel end guests before the daemon when the host runs out of memory (proc(5)). */
import { readFileSync, writeFileSync } from "node:fs";

/** The process counts as if it took half of the host's memory more. */
const STEP = 500;
const MAX_SCORE = 1_000;

let raisedScore: number | undefined;

/** Raising a score needs no privilege. The score survives `execve`. */
export function raiseOomScore(pid: number): void {
  try {
    const own = () => Math.max(0, Number(readFileSync("/proc/self/oom_score_adj", "utf8")));
    raisedScore ??= Math.min(MAX_SCORE, own() + STEP);
    writeFileSync(`/proc/${pid}/oom_score_adj`, String(raisedScore), { flag: "r+" });
  } catch {
    // The process has exited, or a container has made /proc read-only. A guest works without it.
  }
}
