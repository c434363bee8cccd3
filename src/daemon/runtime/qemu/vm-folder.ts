/**
 * Finds and ends the process of a sandbox's folder. Needs neither a driver nor the QEMU program.
 */
import { join } from "node:path";
import type { Clock } from "../../../domain/index.ts";
import { isAlive, type ProcessId } from "../vm/process-id.ts";
import { readVmRecord } from "../vm/vm-folder.ts";
import { endProcess, findVms } from "./vm-process.ts";

/**
 * Finds the process by the sandbox's record, or by its working directory if the record is
 * unreadable.
 */
async function processesOf(sandboxesDir: string, sandboxId: string): Promise<ProcessId[]> {
  const dir = join(sandboxesDir, sandboxId);
  const record = await readVmRecord(dir);
  if (record !== undefined) return (await isAlive(record.process)) ? [record.process] : [];
  return (await findVms([sandboxesDir])).filter((vm) => vm.dir === dir).map(({ id }) => id);
}

export const isVmAlive = async (sandboxesDir: string, sandboxId: string): Promise<boolean> =>
  (await processesOf(sandboxesDir, sandboxId)).length > 0;

export async function endVm(sandboxesDir: string, sandboxId: string, clock: Clock): Promise<void> {
  for (const id of await processesOf(sandboxesDir, sandboxId)) await endProcess(id, clock);
}
