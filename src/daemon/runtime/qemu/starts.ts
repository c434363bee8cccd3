/** Starts sandboxes from snapshots, with a process that waits for one, or with a new one. */
import { mkdir, rm } from "node:fs/promises";
import { AppError, type Log, type RuntimeDriver } from "../../../domain/index.ts";
import { withQemuLog } from "./machine.ts";
import type { Pool } from "../vm/warm-pool.ts";
import {
  restoreNew,
  restoreWaiting,
  type Input,
  type RestoreDeps,
  type Restored,
} from "../vm/restore.ts";

export type RestoreInput = Parameters<RuntimeDriver["restore"]>[0];

export interface StartDeps {
  readonly pool: Pool;
  readonly restoreDeps: () => Promise<RestoreDeps>;
  readonly inputOf: (input: RestoreInput) => Promise<Input>;
  readonly log: Log;
}

const isTaken = (error: unknown): boolean =>
  ["EEXIST", "ENOTEMPTY"].includes((error as NodeJS.ErrnoException).code ?? "");

export const alreadyExists = (sandboxId: string, cause?: unknown): AppError =>
  new AppError("sandbox_already_exists", `sandbox ${sandboxId} already exists`, { cause });

/** @param began monotonic time of the request */
export async function startSandbox(
  deps: StartDeps,
  input: RestoreInput,
  began: number,
): Promise<Restored> {
  const { sandboxId, dir } = input;
  const restoreDeps = await deps.restoreDeps();
  try {
    const pooled = await restorePooled(deps, restoreDeps, input, began);
    if (pooled !== undefined) return pooled;
    await mkdir(dir, { mode: 0o750 });
    return await restoreNew(restoreDeps, await deps.inputOf(input), dir, { sandboxId, began });
  } catch (cause) {
    if (isTaken(cause)) throw alreadyExists(sandboxId, cause);
    const what = `sandbox ${sandboxId} could not be restored`;
    const error = await withQemuLog("restore_failed", dir, what, cause);
    await rm(dir, { recursive: true, force: true });
    throw error;
  }
}

/**
 * Uses a waiting process. Undefined when there is none, or the one that waited had died unnoticed.
 * A sandbox with volumes needs a process of its own: its drives are part of the command line.
 */
async function restorePooled(
  { pool, log }: StartDeps,
  restoreDeps: RestoreDeps,
  { sandboxId, snapshot, guest, dir, volumes = [] }: RestoreInput,
  began: number,
): Promise<Restored | undefined> {
  const waiting = volumes.length > 0 ? undefined : await pool.take(snapshot, guest);
  if (waiting === undefined) return undefined;
  try {
    return await restoreWaiting(restoreDeps, waiting, snapshot, dir, { sandboxId, began });
  } catch (error) {
    if (isTaken(error)) throw error;
    log.warn("a waiting VM failed; starting a new one", { sandbox_id: sandboxId, err: error });
    await rm(dir, { recursive: true, force: true });
    return undefined;
  }
}
