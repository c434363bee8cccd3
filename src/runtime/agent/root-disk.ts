/** Brings a guest's root disk into a state that needs nothing of the guest's memory. */
import type { Clock } from "../../domain/index.ts";
import type { AgentConnection } from "./agent-connection.ts";
import { describeErrno } from "./errors.ts";
import { workOn } from "./file-work.ts";
import { REQUEST } from "./frames.ts";

/** MS_REMOUNT and MS_RDONLY of <sys/mount.h>. */
const REMOUNT_READ_ONLY = 32 | 1;
const STATISTICS = "/sys/block/vda/stat";
const FIELD = { inFlight: 8, discards: 11 } as const;
const POLL_MS = 5;

interface FlushOptions {
  /** Also empties the journal, unless a program still has a file open for writing. */
  readonly makesReadOnly: boolean;
  readonly clock: Pick<Clock, "sleep">;
  readonly signal: AbortSignal;
}

/** Has no time limit: the disk is of no use without all writes. @throws Error */
export async function flushRootDisk(
  connection: AgentConnection,
  { makesReadOnly, clock, signal }: FlushOptions,
): Promise<void> {
  const { error } = await workOn(connection, "s", "/");
  if (error !== 0) throw new Error(`the guest could not flush: ${describeErrno(error)}`);
  let before = await readRequests(connection);
  if (makesReadOnly) {
    await connection.open(REQUEST.mount, REMOUNT_READ_ONLY, "", "/", "", "").collect();
  }
  // The kernel discards the blocks of deleted files after the flush. Until then they are readable.
  for (;;) {
    await clock.sleep(POLL_MS, { signal });
    const now = await readRequests(connection);
    if (now.inFlight === 0 && now.discards === before.discards) return;
    before = now;
  }
}

/** Returns zeros if a program has unmounted /sys. */
async function readRequests(connection: AgentConnection) {
  const { bytes } = await connection.open(REQUEST.open, 0, 0, 0, 0, 0n, STATISTICS).collect();
  const fields = bytes.toString().trim().split(/\s+/).map(Number);
  return { inFlight: fields[FIELD.inFlight] ?? 0, discards: fields[FIELD.discards] ?? 0 };
}
