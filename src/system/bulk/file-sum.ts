/** Computes the SHA-256 of a whole file, as `sha256sum` does. */
import { createHash } from "node:crypto";
import { closeSync, openSync, readSync } from "node:fs";
import { setImmediate as nextTurn } from "node:timers/promises";

/** Read and hashed in one turn of the event loop. */
const BLOCK_BYTES = 1024 * 1024;

export type SumFile = (
  path: string,
  options?: { readonly signal?: AbortSignal },
) => Promise<string>;

/** Reads synchronously, for the same reason as `readManifest`. @returns lower-case hex */
export const sumFile: SumFile = async (path, { signal } = {}) => {
  const file = openSync(path, "r");
  try {
    const block = Buffer.allocUnsafeSlow(BLOCK_BYTES);
    const sum = createHash("sha256");
    for (let at = 0; ;) {
      signal?.throwIfAborted();
      const bytesRead = readSync(file, block, 0, BLOCK_BYTES, at);
      if (bytesRead === 0) return sum.digest("hex");
      sum.update(block.subarray(0, bytesRead));
      at += bytesRead;
      await nextTurn();
    }
  } finally {
    closeSync(file);
  }
};
