/**
 * The protocol of agents before 1.2, which guests of templates from that time still contain. They
 * take one message of 88 bytes right after a restore: a `struct timespec`, then a `struct
 * rand_pool_info` with 64 bytes (random(4)). Since 1.1 another message makes them flush the guest's
 * file systems. They can do nothing else.
 */
import assert from "node:assert/strict";
import type { Duplex } from "node:stream";
import { type Clock, withTimeLimit, type TimeLimit } from "../../domain/index.ts";
import { ENTROPY_BYTES } from "../guest/guest-agent.ts";

/** The response to `restoreMessage`. */
const LEGACY_DONE = "k";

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
export function awaitLegacyResponse(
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

/** Waits for the response to `restoreMessage`. Resolves false when it does not come in time. */
export async function awaitLegacyDone(channel: Duplex, clock: Clock, ms: number): Promise<boolean> {
  return (await awaitLegacyResponse(channel, Buffer.from(LEGACY_DONE), { clock, ms })) === true;
}

/** Length of the agent's response to a sync request. */
export const SYNC_WORD_BYTES = 4;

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
