/**
 * Ends processes and removes folders of the driver that belong to no sandbox and no work in
 * progress.
 */
import { rm } from "node:fs/promises";
import { join, relative, sep } from "node:path";
import { CONTENT_FOLDER } from "../../../../domain/index.ts";
import type { VmDeps } from "../hypervisor.ts";
import { endProcess } from "../../../host/process-id.ts";
import { foldersIn, isLeftover } from "./sandbox-folders.ts";
import { isWorkFolder } from "./snapshot-folders.ts";

const TERMINATE_GRACE_MS = 1_000;

export interface LeftoverDeps extends VmDeps {
  readonly templatesDir: string;
  readonly buildsDir?: string;
  /** Folder in which trial guests boot. */
  readonly scratchDir: string;
  /** Ids of the sandboxes that run, and of those that the caller knows. */
  readonly sandboxes: ReadonlySet<string>;
  /** Whether a folder belongs to work in progress. */
  readonly isOwnFolder: (dir: string) => boolean;
}

/** @returns the pids of the processes it ended */
export async function endLeftovers(deps: LeftoverDeps): Promise<readonly number[]> {
  const { hypervisor, sandboxesDir, templatesDir, scratchDir, clock, sandboxes, isOwnFolder } =
    deps;
  const made = [templatesDir, ...(deps.buildsDir === undefined ? [] : [deps.buildsDir])];
  const reaped: number[] = [];
  for (const { id, dir } of await hypervisor.find([sandboxesDir, ...made, scratchDir])) {
    const [top = ""] = relative(sandboxesDir, dir).split(sep);
    if (sandboxes.has(top) || isOwnFolder(dir)) continue;
    if (hypervisor.owns({ id, dir })) continue;
    await endProcess(id, clock, TERMINATE_GRACE_MS);
    reaped.push(id.pid);
  }
  for (const name of await foldersIn(sandboxesDir)) {
    const dir = join(sandboxesDir, name);
    if (name === CONTENT_FOLDER || sandboxes.has(name) || isOwnFolder(dir)) continue;
    if (!(await isLeftover(dir, hypervisor.format.driver))) continue;
    await rm(dir, { recursive: true, force: true });
  }
  for (const folder of made) {
    for (const name of await foldersIn(folder)) {
      const dir = join(folder, name);
      if (!isWorkFolder(dir) || isOwnFolder(dir)) continue;
      await rm(dir, { recursive: true, force: true });
    }
  }
  return reaped;
}
