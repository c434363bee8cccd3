/**
 * Records the call in progress for an instance, in a file beside the instance's folder. If the
 * daemon crashes, its next run ends the abandoned call before it starts another one.
 */
import { readFile, rm, writeFile } from "node:fs/promises";
import { dirname, join } from "node:path";
import { z } from "zod";
import type { Clock } from "../../domain/index.ts";
import { isAlive, startTicks, type ProcessId } from "../../system/processes/process-id.ts";

const recordSchema = z.object({ pid: z.int().positive(), start_ticks: z.string() });
/** How long a killed process may take to disappear. */
const GONE_MS = 5_000;

const callRecordPath = (instanceDir: string): string => join(dirname(instanceDir), "call.json");

/**
 * Must run before the call receives its request. Fails silently when the folder is missing, because
 * then there is no instance.
 */
export async function keepCall(instanceDir: string, pid: number): Promise<void> {
  const record = { pid, start_ticks: (await startTicks(pid)) ?? "" };
  await writeFile(callRecordPath(instanceDir), JSON.stringify(record), { mode: 0o600 }).catch(
    () => undefined,
  );
}

/** Never fails: the call has had its effect, and the record of an ended process does no harm. */
export const forgetCall = (instanceDir: string): Promise<void> =>
  rm(callRecordPath(instanceDir), { force: true }).catch(() => undefined);

/** Ends the process group of a call that an earlier run of the daemon left behind, if any. */
export async function endLeftCall(instanceDir: string, clock: Clock): Promise<void> {
  const text = await readFile(callRecordPath(instanceDir), "utf8").catch(() => undefined);
  if (text === undefined) return;
  const record = recordSchema.safeParse(safeJson(text));
  if (record.data !== undefined) await endGroup(record.data, clock);
  await forgetCall(instanceDir);
}

async function endGroup(record: z.output<typeof recordSchema>, clock: Clock): Promise<void> {
  const id: ProcessId = { pid: record.pid, startTicks: record.start_ticks };
  if (!(await isAlive(id))) return;
  signalGroup(id.pid, "SIGKILL");
  const until = clock.monotonic() + GONE_MS;
  while ((await isAlive(id)) && clock.monotonic() < until) await clock.sleep(2);
}

/** Signals a process group. Does nothing when the group is empty. */
export function signalGroup(pid: number, signal: NodeJS.Signals): void {
  try {
    process.kill(-pid, signal);
  } catch {
    // The group is empty.
  }
}

function safeJson(text: string): unknown {
  try {
    return JSON.parse(text);
  } catch {
    return undefined;
  }
}
