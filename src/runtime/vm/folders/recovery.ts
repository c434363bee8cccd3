/** Cleans up after the operations on sandboxes that a crash has interrupted. */
import { rename, rm } from "node:fs/promises";
import { join } from "node:path";
import { errorText, type Clock } from "../../../domain/index.ts";
import type { FoundVm, VmDeps } from "../hypervisor.ts";
import { endProcess } from "../../../system/processes/process-id.ts";
import { undoVolumeRestore } from "./saved-volumes.ts";
import { assertPausedState } from "./snapshot-record.ts";
import { exists, foldersIn } from "./sandbox-folders.ts";
import {
  hasSavedMemory,
  isPaused,
  NEXT_PREFIX,
  readVmRecord,
  tidyPaused,
  toSwapFolders,
  type SwapFolders,
} from "./vm-folder.ts";

export interface OwnerDeps extends VmDeps {
  /** False for the sandboxes of other workers, whose operations may be under way. */
  readonly owns: (sandboxId: string) => boolean;
}

/** @throws Error when a sandbox's folder cannot be put in its place, or VMs cannot be listed */
export async function recoverFolders(deps: OwnerDeps): Promise<void> {
  const { hypervisor, sandboxesDir, clock, log, owns } = deps;
  let all: Promise<readonly FoundVm[]> | undefined;
  const findVms = async (folder: string) =>
    (await (all ??= hypervisor.find([sandboxesDir]))).filter(({ dir }) => dir === folder);

  for (const name of await foldersIn(sandboxesDir)) {
    const sandboxId = name.slice(NEXT_PREFIX.length);
    if (!name.startsWith(NEXT_PREFIX) || !owns(sandboxId)) continue;
    const dirs = toSwapFolders(sandboxesDir, sandboxId);
    await settleSwap(dirs, await findVms(dirs.next), clock);
  }
  for (const name of await foldersIn(sandboxesDir)) {
    const dir = join(sandboxesDir, name);
    if (!owns(name)) continue;
    await undoVolumeRestore(deps, dir);
    // A saved state means that the pause has succeeded, so only its cleanup is left.
    if (!(await isPaused(dir).catch(() => false))) continue;
    for (const { id } of await findVms(dir)) await endProcess(id, clock);
    try {
      // The other files stay beside a damaged state, because they may be needed for a repair.
      if (await hasSavedMemory(dir)) await assertPausedState(hypervisor.format, dir);
      await tidyPaused(hypervisor.format, dir);
    } catch (error) {
      log.warn("a paused sandbox is damaged", { sandbox_id: name, reason: errorText(error) });
    }
  }
}

/**
 * Undoes a rollback, resume or restart before the swap of its folders, and completes it after.
 * @param vms the processes in `next`
 */
async function settleSwap({ own, next, gone }: SwapFolders, vms: readonly FoundVm[], clock: Clock) {
  if (!(await exists(own))) {
    // After a power cut, the sandbox is as it was before it began to resume.
    const isUsable =
      vms.length > 0 || (!(await isPaused(gone)) && (await readVmRecord(next)) !== undefined);
    if (isUsable) return rename(next, own);
    if (await exists(gone)) await rename(gone, own);
  }
  // The new VM may hold the sandbox's ports.
  for (const { id } of vms) await endProcess(id, clock);
  await rm(next, { recursive: true, force: true });
}
