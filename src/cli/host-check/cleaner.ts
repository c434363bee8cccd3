/**
 * The program that owns the temporary folder of `doctor --sandboxes`. It creates the folder below
 * its argument, and prints the path. When its input ends, it ends the processes that run there, and
 * removes the folder. VMs outlive their daemon, so this must also happen if the command is killed.
 */
import { mkdtempSync, realpathSync, rmSync } from "node:fs";
import { join } from "node:path";
import { realClock } from "../../system/clock.ts";
import { listProcesses, readStat } from "./processes.ts";

const POLL_MS = 50;
const MAX_POLLS = 1_200;

async function endProcesses(dir: string): Promise<void> {
  for (let polls = 0; ; polls++) {
    // A process with a terminal is the shell of somebody who looks at the folder.
    const pids = listProcesses(dir).filter((pid) => readStat(pid)?.hasTerminal === false);
    if (pids.length === 0) return;
    if (polls === MAX_POLLS) throw new Error(`the processes ${pids.join(", ")} do not end`);
    for (const pid of pids) {
      try {
        process.kill(Number(pid), "SIGKILL");
      } catch {
        // The next poll finds the process again unless it has ended.
      }
    }
    await realClock.sleep(POLL_MS);
  }
}

async function main(parent: string): Promise<void> {
  const released = new Promise((resolve) => {
    process.stdin.on("close", resolve).on("error", resolve).resume();
    for (const signal of ["SIGTERM", "SIGHUP", "SIGINT"]) process.on(signal, resolve);
  });
  const dir = mkdtempSync(join(realpathSync(parent), "templatecenter-"));
  process.stdout.on("error", () => undefined).write(dir);
  await released;
  await endProcesses(dir);
  rmSync(dir, { recursive: true, force: true, maxRetries: 5 });
  // The daemon's spawner runs elsewhere, and may have started a last VM.
  await endProcesses(dir);
}

main(process.argv[2] ?? "").then(
  () => process.exit(0),
  (error: unknown) => {
    process.stderr.write(error instanceof Error ? error.message : String(error));
    process.exit(1);
  },
);
