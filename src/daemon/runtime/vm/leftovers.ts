/**
 * Ends processes and removes folders of the driver that belong to no sandbox and no work in
 * progress.
 */
import { rm } from "node:fs/promises";
import { join, relative, sep } from "node:path";
import type { Clock } from "../../../domain/index.ts";
import { foldersIn, starterOf } from "./sandbox-folders.ts";
import { workFolder } from "./snapshot.ts";
import { endProcess, findVms } from "../qemu/vm-process.ts";

const TERMINATE_GRACE_MS = 1_000;

export interface LeftoverDeps {
  readonly sandboxesDir: string;
  readonly templatesDir: string;
  readonly buildsDir?: string;
  /** Folder in which trial guests boot. */
  readonly trialsDir: string;
  readonly clock: Clock;
  /** Ids of all existing sandboxes, whether running or not. */
  readonly sandboxes: ReadonlySet<string>;
  /** Whether a process or folder belongs to work in progress. */
  readonly isOwnProcess: (vm: { readonly pid: number; readonly dir: string }) => boolean;
  readonly isOwnFolder: (dir: string) => boolean;
}

/** @returns the pids of the processes it ended */
export async function endLeftovers(deps: LeftoverDeps): Promise<readonly number[]> {
  const { sandboxesDir, templatesDir, trialsDir, clock, sandboxes, isOwnFolder } = deps;
  const made = [templatesDir, ...(deps.buildsDir === undefined ? [] : [deps.buildsDir])];
  const reaped: number[] = [];
  for (const { id, dir } of await findVms([sandboxesDir, ...made, trialsDir])) {
    const [top = ""] = relative(sandboxesDir, dir).split(sep);
    if (sandboxes.has(top) || isOwnFolder(dir)) continue;
    if (deps.isOwnProcess({ pid: id.pid, dir })) continue;
    await endProcess(id, clock, TERMINATE_GRACE_MS);
    reaped.push(id.pid);
  }
  for (const name of await foldersIn(sandboxesDir)) {
    const dir = join(sandboxesDir, name);
    if (sandboxes.has(name) || isOwnFolder(dir)) continue;
    const starter = await starterOf(sandboxesDir, name);
    if (starter !== undefined && starter !== "qemu") continue;
    await rm(dir, { recursive: true, force: true });
  }
  for (const folder of made) {
    for (const name of await foldersIn(folder)) {
      const dir = join(folder, name);
      if (dir !== workFolder(dir.slice(0, -4)) || isOwnFolder(dir)) continue;
      await rm(dir, { recursive: true, force: true });
    }
  }
  return reaped;
}
