/**
 * The protocol of agents before 1.2, which guests of templates from that time still contain. They
 * take one message of 88 bytes right after a restore: a `struct timespec`, then a `struct
 * rand_pool_info` with 64 bytes (random(4)). Since 1.1 another message makes them flush the guest's
 * file systems. They can do nothing else.
 */
import assert from "node:assert/strict";
import type { Duplex } from "node:stream";
import type { Clock } from "../../../domain/index.ts";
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

/** Waits for the response to `restoreMessage`. Resolves false when it does not come in time. */
export function awaitLegacyDone(
  channel: Duplex,
  clock: Clock,
  timeoutMs: number,
): Promise<boolean> {
  return new Promise((resolve) => {
    const done = (heard: boolean) => {
      timer.cancel();
      channel.off("data", onData);
      channel.off("close", onClose);
      resolve(heard);
    };
    const onData = (bytes: Buffer) => {
      if (bytes.includes(LEGACY_DONE)) done(true);
    };
    const onClose = () => done(false);
    const timer = clock.after(timeoutMs, onClose);
    channel.on("data", onData);
    channel.on("close", onClose);
    if (channel.destroyed) done(false);
  });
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
