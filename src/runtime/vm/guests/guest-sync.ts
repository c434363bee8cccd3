/**
 * Flushes a running guest's filesystems. Data that the guest has not yet written to its disk exists
 * only in its memory, and would be missing from a copy of the disk alone.
 */
import { errorText, withTimeLimit, type Clock } from "../../../domain/index.ts";
import { describeErrno } from "../../agent/errors.ts";
import { workOn } from "../../agent/file-work.ts";
import type { AgentConnection } from "../../agent/agent-connection.ts";

/** A guest with much data may take longer; then it is snapshotted without a complete flush. */
export const SYNC_TIMEOUT_MS = 20_000;

const LATE = `the guest did not flush within ${SYNC_TIMEOUT_MS / 1_000} s`;

interface GuestSync {
  readonly connect: () => Promise<AgentConnection>;
  readonly clock: Clock;
  readonly signal: AbortSignal;
}

/**
 * @returns a blank when everything is on the disk, otherwise the reason why not, as a message for
 *   users
 * @throws the signal's reason
 */
export async function syncGuest({ connect, clock, signal }: GuestSync): Promise<string> {
  const flush = async () => {
    const { error } = await workOn(await connect(), "s", "/");
    return error === 0 ? "" : `the guest could not flush: ${describeErrno(error)}`;
  };
  try {
    return (await withTimeLimit(flush(), { clock, ms: SYNC_TIMEOUT_MS, signal })) ?? LATE;
  } catch (error) {
    signal.throwIfAborted();
    return `the guest's agent could not be reached: ${errorText(error)}`;
  }
}
