import { createHash } from "node:crypto";
import { setImmediate as nextTurn } from "node:timers/promises";
import { AppError } from "../domain/index.ts";

export const DIGEST = /^sha256:([0-9a-f]{64})$/;

/** Bytes hashed in one turn of the event loop: takes less than a millisecond. */
const TURN_BYTES = 1024 * 1024;

/** SHA-256 in hex. Yields in between, as the manifest of a large artifact has tens of MiB. */
export async function digestHex(bytes: Uint8Array): Promise<string> {
  const sum = createHash("sha256");
  for (let at = 0; at < bytes.length; at += TURN_BYTES) {
    if (at > 0) await nextTurn();
    sum.update(bytes.subarray(at, at + TURN_BYTES));
  }
  return sum.digest("hex");
}

/** @throws AppError invalid_request */
export function parseDigestHex(digest: string): string {
  const hex = DIGEST.exec(digest)?.[1];
  if (hex !== undefined) return hex;
  throw new AppError("invalid_request", `digest ${JSON.stringify(digest)} is not valid`);
}
