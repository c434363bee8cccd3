/**
 * Identifies a process by pid and start time, so that a process that got a reused pid is never
 * mistaken for ours.
 */
import { readFile, readlink } from "node:fs/promises";

export interface ProcessId {
  readonly pid: number;
  /** Start time in clock ticks after boot: field 22 of /proc/PID/stat. */
  readonly startTicks: string;
}

/** Error codes for a process that is gone, before and during the read of its file. */
const GONE = ["ENOENT", "ESRCH"];

/**
 * Undefined when the process does not exist, or has ended and only its parent must notice.
 * @throws Error when this cannot be determined, for example for lack of file descriptors; the
 *   process may then well be alive
 */
export async function startTicks(pid: number): Promise<string | undefined> {
  const stat = await readFile(`/proc/${pid}/stat`, "utf8").catch((error: unknown) => {
    if (GONE.includes((error as NodeJS.ErrnoException).code ?? "")) return undefined;
    throw error;
  });
  if (stat === undefined) return undefined;
  // The process name in parentheses may contain blanks, so count fields after the last parenthesis.
  const fields = stat.slice(stat.lastIndexOf(")") + 2).split(" ");
  // The first thread may end before the others, which then still hold files and ports.
  const hasEnded = fields[0] === "Z" && Number(fields[17]) <= 1;
  return hasEnded ? undefined : fields[19];
}

let mark: Promise<string> | undefined;

/**
 * Changes when the host has booted again, or the daemon's container was started again: no process
 * from before is alive then. Blank when the system does not tell.
 */
export const bootMark = (): Promise<string> =>
  (mark ??= Promise.all([
    readFile("/proc/sys/kernel/random/boot_id", "utf8"),
    readlink("/proc/self/ns/pid"),
  ]).then(
    ([boot, processes]) => `${boot.trim()} ${processes}`,
    () => "",
  ));

export const isAlive = async ({ pid, startTicks: ticks }: ProcessId): Promise<boolean> =>
  (await startTicks(pid)) === ticks;
