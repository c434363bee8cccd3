/**
 * Flushes a running guest's filesystems. Data that the guest has not yet written to its disk exists
 * only in its memory, and would be missing from a copy of the disk alone.
 */
import type { Duplex } from "node:stream";
import { errorText, withTimeLimit, type Clock, type Random } from "../../../domain/index.ts";
import { SYNC_WORD_BYTES, syncMessage, awaitLegacyResponse } from "../../agent/legacy-agent.ts";
import { canSync } from "../../guest/guest-agent.ts";
import { describeErrno } from "../../agent/errors.ts";
import { workOn } from "../../agent/file-work.ts";
import type { AgentConnection } from "../../agent/agent-connection.ts";
import type { Vm } from "../hypervisor.ts";

/** A guest with much data may take longer; then it is snapshotted without a complete flush. */
export const SYNC_TIMEOUT_MS = 20_000;

const LATE = `the guest did not flush within ${SYNC_TIMEOUT_MS / 1_000} s`;

export interface GuestSync {
  readonly vm: Pick<Vm, "connectAgent" | "isAgentListening">;
  /** Version of the agent that the guest was booted with. */
  readonly agentVersion: string;
  /** The host's end of the agent's port. Absent when another daemon started the guest. */
  readonly agent: Duplex | undefined;
  readonly clock: Clock;
  readonly random: Random;
  readonly signal: AbortSignal;
}

/**
 * Asks an agent before 1.2 to flush.
 * @returns a blank when everything is on the disk, otherwise the reason why not, as a message for
 *   users
 * @throws the signal's reason
 */
export async function syncLegacyGuest(guest: GuestSync): Promise<string> {
  const { agentVersion: version, agent, signal } = guest;
  signal.throwIfAborted();
  if (!canSync(version))
    return `the guest's agent ${version} cannot flush; this needs 1.1.0 or later`;
  let own: Duplex | undefined;
  try {
    if (!(await guest.vm.isAgentListening())) return "the guest's agent is not running";
    const channel =
      agent === undefined || agent.destroyed ? (own = await guest.vm.connectAgent()) : agent;
    return await requestSync(guest, channel);
  } catch (error) {
    signal.throwIfAborted();
    return `the guest's agent could not be reached: ${errorText(error)}`;
  } finally {
    own?.destroy();
  }
}

/** Like `syncLegacyGuest`, for agents since 1.2. */
export async function syncGuest({
  connect,
  clock,
  signal,
}: Pick<GuestSync, "clock" | "signal"> & {
  readonly connect: () => Promise<AgentConnection>;
}): Promise<string> {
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

async function requestSync({ clock, random, signal }: GuestSync, channel: Duplex): Promise<string> {
  const { message, response } = syncMessage(random.bytes(SYNC_WORD_BYTES));
  channel.on("error", () => undefined);
  channel.write(message);
  const limit = { clock, ms: SYNC_TIMEOUT_MS, signal };
  const isDone = await awaitLegacyResponse(channel, response, limit);
  if (isDone === undefined) return LATE;
  return isDone ? "" : "the connection to the guest's agent was closed";
}
