/**
 * Ends processes and removes folders of the driver that belong to no sandbox and no work in
 * progress.
 */
import { rm } from "node:fs/promises";
import { join, relative, sep } from "node:path";
import { CONTENT_FOLDER, type Clock } from "../../../domain/index.ts";
import type { Hypervisor } from "../hypervisor.ts";
import { endProcess } from "../../../system/processes/process-id.ts";
import { BASES_FOLDER, POOL_FOLDER, foldersIn, isLeftover } from "./sandbox-folders.ts";
import { isWorkFolder } from "./snapshot-folders.ts";

export interface LeftoverDeps {
  readonly hypervisor: Pick<Hypervisor, "find" | "format">;
  readonly clock: Clock;
  readonly sandboxesDir: string;
  readonly templatesDir: string;
  readonly buildsDir?: string;
  /** Folder in which trial guests boot. */
  readonly scratchDir: string;
  /** Whether a sandbox runs, or the caller knows it. */
  readonly isSandbox: (id: string) => boolean;
  /** Whether a folder, or the process in it, belongs to work in progress. */
  readonly isInUse: (dir: string, pid?: number) => Promise<boolean>;
}

/** @returns the pids of the processes it ended */
export async function endLeftovers(deps: LeftoverDeps): Promise<readonly number[]> {
  const { hypervisor, sandboxesDir, templatesDir, scratchDir, clock, isSandbox, isInUse } = deps;
  const made = [templatesDir, ...(deps.buildsDir === undefined ? [] : [deps.buildsDir])];
  const reaped: number[] = [];
  const removeUnlessInUse = async (dir: string): Promise<void> => {
    if (!(await isInUse(dir))) await rm(dir, { recursive: true, force: true });
  };
  for (const { id, dir } of await hypervisor.find([sandboxesDir, ...made, scratchDir])) {
    const [top = ""] = relative(sandboxesDir, dir).split(sep);
    if ((top !== ".." && isSandbox(top)) || (await isInUse(dir, id.pid))) continue;
    await endProcess(id, clock);
    reaped.push(id.pid);
  }
  for (const name of await foldersIn(sandboxesDir)) {
    const dir = join(sandboxesDir, name);
    if (name === CONTENT_FOLDER || name === BASES_FOLDER || isSandbox(name)) continue;
    if (await isLeftover(dir, hypervisor.format.driver)) await removeUnlessInUse(dir);
  }
  const pool = join(sandboxesDir, POOL_FOLDER);
  for (const name of await foldersIn(pool)) await removeUnlessInUse(join(pool, name));
  for (const folder of made) {
    for (const name of await foldersIn(folder)) {
      const dir = join(folder, name);
      if (isWorkFolder(dir)) await removeUnlessInUse(dir);
    }
  }
  return reaped;
}
