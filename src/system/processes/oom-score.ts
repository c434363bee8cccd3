/** Makes the kernel end guests before the daemon when the host runs out of memory (proc(5)). */
import { readFileSync } from "node:fs";

/** The process counts as if it took half of the host's memory more. */
const STEP = 500;
const MAX_SCORE = 1_000;

let raisedScore: number | undefined;

/**
 * Returns the `oom_score_adj` for a VM, or undefined where the system does not report. Raising a
 * score needs no privilege, and the score survives `execve`.
 */
export function raisedOomScore(): number | undefined {
  try {
    const own = () => Math.max(0, Number(readFileSync("/proc/self/oom_score_adj", "utf8")));
    return (raisedScore ??= Math.min(MAX_SCORE, own() + STEP));
  } catch {
    return undefined;
  }
}
