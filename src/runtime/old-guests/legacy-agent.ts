/**
 * The protocol of agents before 1.2, which guests of templates from that time still contain. They
 * take one message of 88 bytes right after a restore: a `struct timespec`, then a `struct
 * rand_pool_info` with 64 bytes (random(4)). Since 1.1 another message makes them flush the guest's
 * file systems. They can do nothing else.
 */
import assert from "node:assert/strict";
import type { Duplex } from "node:stream";
import {
  type Clock,
  type Random,
  type TimeLimit,
  errorText,
  withTimeLimit,
} from "../../domain/index.ts";
import { canSync } from "./agent-versions.ts";

const ENTROPY_BYTES = 64;
/** The agent responds in milliseconds. A guest without a running agent must not delay a restore. */
const RESTORE_TIMEOUT_MS = 2_000;
/** The response to `restoreMessage`. */
const RESTORED = "k";

/**
 * Builds the message for a restored guest.
 * @param epochMs the current time when the guest resumes
 */
export function restoreMessage(epochMs: number, entropy: Uint8Array): Buffer {
  if (entropy.length !== ENTROPY_BYTES)
    throw new RangeError("the agent expects 64 bytes of entropy");
  const message = Buffer.alloc(24 + ENTROPY_BYTES);
  const seconds = Math.floor(epochMs / 1_000);
  message.writeBigInt64LE(BigInt(seconds), 0);
  message.writeBigInt64LE(BigInt(Math.floor((epochMs - seconds * 1_000) * 1e6)), 8);
  message.writeInt32LE(ENTROPY_BYTES * 8, 16);
  message.writeInt32LE(ENTROPY_BYTES, 20);
  message.set(entropy, 24);
  return message;
}

/** @returns false if the channel ends before these bytes, and undefined when the time is over */
function awaitResponse(
  channel: Duplex,
  response: Buffer,
  limit: TimeLimit,
): Promise<boolean | undefined> {
  let release: (() => void) | undefined;
  const heard = new Promise<boolean>((resolve) => {
    let received = Buffer.alloc(0);
    const onData = (bytes: Buffer) => {
      received = Buffer.concat([received.subarray(-response.length), bytes]);
      if (received.includes(response)) resolve(true);
    };
    const onClose = () => resolve(false);
    channel.on("data", onData).on("close", onClose);
    release = () => channel.off("data", onData).off("close", onClose);
    if (channel.destroyed) onClose();
  });
  return withTimeLimit(heard, limit).finally(release);
}

/** Gives a restored guest the time and entropy. Resolves false unless the agent confirms in time. */
export async function initializeWithoutConnection(
  channel: Duplex,
  { clock, random }: { readonly clock: Clock; readonly random: Random },
): Promise<boolean> {
  const response = awaitResponse(channel, Buffer.from(RESTORED), { clock, ms: RESTORE_TIMEOUT_MS });
  channel.write(restoreMessage(clock.now(), random.bytes(ENTROPY_BYTES)));
  return (await response) === true;
}

/** Length of the agent's response to a sync request. */
const SYNC_WORD_BYTES = 4;

/**
 * Builds the message that asks the agent to flush the guest's filesystems. Its time and its number
 * of entropy bits are invalid, so that an agent without support for it refuses the message.
 * @param token `SYNC_WORD_BYTES` random bytes, which distinguish the response from a late one to an
 *   earlier request
 * @returns the message and the expected response, no byte of which equals a one-byte response
 */
export function syncMessage(token: Uint8Array): { message: Buffer; response: Buffer } {
  assert.equal(token.length, SYNC_WORD_BYTES, "a sync token has another length");
  const response = Buffer.alloc(SYNC_WORD_BYTES);
  for (let at = 0; at < SYNC_WORD_BYTES; at++) response[at] = (token[at] ?? 0) | 0x80;
  const message = Buffer.alloc(24 + ENTROPY_BYTES);
  message.writeBigInt64LE(-1n, 8);
  message.set(response, 16);
  return { message, response };
}

interface LegacyGuest {
  readonly vm: {
    connectAgent(): Promise<Duplex>;
    isAgentListening(): Promise<boolean>;
  };
  /** Version of the agent that the guest was booted with. */
  readonly agentVersion: string;
  /** The host's end of the agent's port. Absent when another daemon started the guest. */
  readonly agent: Duplex | undefined;
  readonly clock: Clock;
  readonly random: Random;
  readonly signal: AbortSignal;
}

/**
 * Asks the agent to flush the guest's file systems.
 * @returns a blank when everything is on the disk, otherwise the reason why not, as a message for
 *   users
 * @throws the signal's reason
 */
export async function syncWithoutConnection(
  guest: LegacyGuest,
  timeoutMs: number,
): Promise<string> {
  const { agentVersion: version, agent, signal } = guest;
  signal.throwIfAborted();
  if (!canSync(version))
    return `the guest's agent ${version} cannot flush; this needs 1.1.0 or later`;
  let own: Duplex | undefined;
  try {
    if (!(await guest.vm.isAgentListening())) return "the guest's agent is not running";
    const channel =
      agent === undefined || agent.destroyed ? (own = await guest.vm.connectAgent()) : agent;
    return await requestSync(guest, channel, timeoutMs);
  } catch (error) {
    signal.throwIfAborted();
    return `the guest's agent could not be reached: ${errorText(error)}`;
  } finally {
    own?.destroy();
  }
}

async function requestSync(
  { clock, random, signal }: LegacyGuest,
  channel: Duplex,
  ms: number,
): Promise<string> {
  const { message, response } = syncMessage(random.bytes(SYNC_WORD_BYTES));
  channel.on("error", () => undefined);
  channel.write(message);
  const isDone = await awaitResponse(channel, response, { clock, ms, signal });
  if (isDone === undefined) return `the guest did not flush within ${ms / 1_000} s`;
  return isDone ? "" : "the connection to the guest's agent was closed";
}
