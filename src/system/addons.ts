/** Loads the Node-API addons of `native/host`. */
import { fileURLToPath } from "node:url";
import { ARCHITECTURES } from "../domain/core.ts";
import { HOST_ARCHITECTURE } from "./architecture.ts";

/** @returns the addon's functions, or no functions if it cannot be loaded */
export function loadAddon<Functions>(name: "file-calls" | "allocator"): Partial<Functions> {
  const suffix = ARCHITECTURES[HOST_ARCHITECTURE]?.programSuffix ?? HOST_ARCHITECTURE;
  const url = new URL(`../daemon/runtime/assets/${name}-${suffix}.so`, import.meta.url);
  const loaded = { exports: {} };
  try {
    process.dlopen(loaded, fileURLToPath(url));
  } catch {
    // Other architectures have no addon, and a static Node.js loads none. Callers work without it.
  }
  return loaded.exports;
}
