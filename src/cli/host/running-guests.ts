/** Finds the guests of a data folder without a daemon, by their processes and records. */
import { existsSync } from "node:fs";
import { join, relative } from "node:path";
import { startTicks, type ProcessId } from "../../system/processes/process-id.ts";
import { findVms } from "../../runtime/drivers.ts";
import { readSandbox } from "../../runtime/exec/sandbox-folder.ts";
import { findDriver, foldersIn } from "../../runtime/vm/folders/sandbox-folders.ts";
import { PAUSED_DISK } from "../../runtime/vm/folders/vm-folder.ts";

/** Each may be a link to another disk. */
const GUEST_FOLDERS = ["sandboxes", "templates", "snapshots", "volumes", "builds", "work"];

export interface RunningGuest {
  /** The name of its folder, which is the id of a sandbox. */
  readonly name: string;
  /** Undefined if its driver has named no process. */
  readonly process: ProcessId | undefined;
  /** A warm VM, or the guest of a trial, boot or build, which the next daemon would end. */
  readonly isDisposable: boolean;
}

async function findExecGuest(sandboxesDir: string, name: string): Promise<RunningGuest[]> {
  const dir = join(sandboxesDir, name);
  if ((await findDriver(dir)) !== "exec") return [];
  const { pid } = (await readSandbox(dir)) ?? {};
  if (pid === undefined) return [{ name, process: undefined, isDisposable: false }];
  const ticks = await startTicks(pid);
  if (ticks === undefined) return [];
  return [{ name, process: { pid, startTicks: ticks }, isDisposable: false }];
}

/**
 * Only root and the daemon's user see the VMs.
 * @throws Error when the search fails; there may be guests nevertheless
 */
export async function findRunningGuests(dataDir: string): Promise<RunningGuest[]> {
  const vms = await findVms(GUEST_FOLDERS.map((name) => join(dataDir, name)));
  const guests = vms.map(({ id, dir }): RunningGuest => {
    const path = relative(dataDir, dir);
    // During a rollback, the VM in `.next-…` may already be the sandbox.
    const isSandbox = /(^|\/)sandboxes\/([^.]|\.next-)/.test(path);
    return { name: path.split("/")[1] ?? "", process: id, isDisposable: !isSandbox };
  });
  const sandboxesDir = join(dataDir, "sandboxes");
  for (const name of await foldersIn(sandboxesDir))
    guests.push(...(await findExecGuest(sandboxesDir, name)));
  return guests;
}

/** Lists the sandboxes that are paused without their memory. */
export async function findDiskOnlyPauses(dataDir: string): Promise<string[]> {
  const dir = join(dataDir, "sandboxes");
  return (await foldersIn(dir)).filter((name) => existsSync(join(dir, name, PAUSED_DISK)));
}
