import { closeSync, openSync } from "node:fs";
import { basename, dirname } from "node:path";

/** The kernel would cut a longer path off. */
export const MAX_SOCKET_BYTES = process.platform === "linux" ? 107 : 103;

/** Returns an address for a Unix socket with a path of any length. It is valid until `close`. */
export function openSocketAddress(path: string): { path: string; close: () => void } {
  if (Buffer.byteLength(path) <= MAX_SOCKET_BYTES) return { path, close: () => undefined };
  const folder = openSync(dirname(path), "r");
  return { path: `/proc/self/fd/${folder}/${basename(path)}`, close: () => closeSync(folder) };
}
