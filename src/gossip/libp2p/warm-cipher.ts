/**
 * Works around a fault of xsalsa20 1.2.0, the cipher behind libp2p's pre-shared key. It uses one
 * WebAssembly memory for all connections. When one of them enlarges it, the views of the others
 * become stale, and each then enlarges it again by its whole need, until the limit is reached and
 * the process ends. The memory is therefore enlarged once, before the first connection, beyond any
 * connection's need.
 */
import { createRequire } from "node:module";

interface Cipher {
  /** Private to the pinned version. Without WebAssembly there is no memory to enlarge. */
  readonly _xor: { realloc?(bytes: number): void };
  finalize(): void;
}
type CreateCipher = ((nonce: Uint8Array, key: Uint8Array) => Cipher) & {
  readonly NONCEBYTES: number;
  readonly KEYBYTES: number;
};

/**
 * A connection encrypts everything that gathered while the socket was full: some frames of 64 KiB.
 */
const MEMORY_BYTES = 24 * 1024 * 1024;

export function warmCipher(): void {
  const create = createRequire(import.meta.url)("xsalsa20") as CreateCipher;
  const cipher = create(new Uint8Array(create.NONCEBYTES), new Uint8Array(create.KEYBYTES));
  // Encrypting that many bytes would do the same, but then all of the memory takes RAM.
  cipher._xor.realloc?.(MEMORY_BYTES);
  cipher.finalize();
}
