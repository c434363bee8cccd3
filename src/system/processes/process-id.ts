/**
 * Finds and ends processes. A process is identified by pid and start time, so that a process that
 * got a reused pid is never mistaken for ours.
 */
import { readFileSync } from "node:fs";
import { readFile, readdir, readlink, realpath } from "node:fs/promises";
import type { Clock } from "../../domain/index.ts";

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
  return readFile(`/proc/${pid}/stat`, "utf8").then(parseStartTicks, rethrowUnlessGone);
}

function rethrowUnlessGone(error: unknown): undefined {
  if (!GONE.includes((error as NodeJS.ErrnoException).code ?? "")) throw error;
}

function parseStartTicks(stat: string): string | undefined {
  // The process name in parentheses may contain blanks, so count fields after the last parenthesis.
  const fields = stat.slice(stat.lastIndexOf(")") + 2).split(" ");
  // The first thread may end before the others, which then still hold files and ports.
  const hasEnded = fields[0] === "Z" && Number(fields[17]) <= 1;
  return hasEnded ? undefined : fields[19];
}

let mark: Promise<string> | undefined;

/**
 * Changes when the host has booted again. It may change when the daemon's container was started
 * again, but Linux reuses the numbers of namespaces. No process from before a change is alive.
 * Blank when the system does not report.
 */
export const bootMark = (): Promise<string> =>
  (mark ??= Promise.all([
    readFile("/proc/sys/kernel/random/boot_id", "utf8"),
    readlink("/proc/self/ns/pid"),
  ]).then(
    ([boot, processes]) => `${boot.trim()} ${processes}`,
    () => "",
  ));

/** True for a process from before the start of the daemon's container, whatever `bootMark` says. */
export async function predatesInit({ startTicks: ticks }: ProcessId): Promise<boolean> {
  // The service manager may hide other users' processes.
  return Number(ticks) < Number(await startTicks(1).catch(() => undefined));
}

export const isAlive = async ({ pid, startTicks: ticks }: ProcessId): Promise<boolean> =>
  (await startTicks(pid)) === ticks;

/**
 * Like `isAlive`, at a tenth of its cost. Only for a process that has finished its start, because
 * the read blocks while a process loads a program.
 */
export function isAliveSync({ pid, startTicks: ticks }: ProcessId): boolean {
  try {
    return parseStartTicks(readFileSync(`/proc/${pid}/stat`, "utf8")) === ticks;
  } catch (error) {
    rethrowUnlessGone(error);
    return false;
  }
}

/** How long a killed process may take to disappear. */
const KILL_TIMEOUT_MS = 5_000;

/** Kills a process, unless its pid now belongs to another one. */
export async function endProcess(id: ProcessId, clock: Clock): Promise<void> {
  if (!(await isAlive(id))) return;
  try {
    process.kill(id.pid, "SIGKILL");
  } catch {
    // It has ended in the meantime.
    return;
  }
  const until = clock.monotonic() + KILL_TIMEOUT_MS;
  while ((await isAlive(id)) && clock.monotonic() < until) await clock.sleep(2);
}

/** Error codes for a process that is gone or belongs to another user. */
const NOT_OURS = ["ENOENT", "ESRCH", "EACCES", "EPERM"];

const blankUnlessOurs = (error: unknown): string => {
  if (NOT_OURS.includes((error as NodeJS.ErrnoException).code ?? "")) return "";
  throw error;
};

/**
 * Finds the processes whose working directory is below one of the folders, and whose command line
 * contains `mark`.
 * @throws Error when the search fails; there may be processes nevertheless
 */
export async function findProcesses(
  folders: readonly string[],
  mark: string,
): Promise<readonly { readonly id: ProcessId; readonly dir: string }[]> {
  const found: { id: ProcessId; dir: string }[] = [];
  // The system reports working directories without symbolic links, but `folders` may contain some.
  const real = new Map<string, string>();
  for (const folder of folders) real.set(await realpath(folder).catch(() => folder), folder);
  for (const name of await readdir("/proc")) {
    if (!/^\d+$/.test(name)) continue;
    const cwd = await readlink(`/proc/${name}/cwd`).catch(blankUnlessOurs);
    const path = cwd.replace(/ \(deleted\)$/, "");
    const below = [...real.keys()].find((folder) => path.startsWith(`${folder}/`));
    if (below === undefined) continue;
    const command = await readFile(`/proc/${name}/cmdline`, "utf8").catch(blankUnlessOurs);
    if (!command.includes(mark)) continue;
    const ticks = await startTicks(Number(name));
    if (ticks === undefined) continue;
    const dir = `${real.get(below) ?? below}${path.slice(below.length)}`;
    found.push({ id: { pid: Number(name), startTicks: ticks }, dir });
  }
  return found;
}
