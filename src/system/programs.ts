/** Finds the compiled programs of `native`, and loads its Node-API addons. */
import { fileURLToPath } from "node:url";
import { ARCHITECTURES } from "../domain/core.ts";
import { HOST_ARCHITECTURE } from "./architecture.ts";

/** The bundler replaces this path by the place in the package (scripts/lib/bundle.mjs). */
const ASSETS = "../runtime/assets/";

/** Hosts of other architectures have no such file. */
export function findProgram(name: string, architecture = HOST_ARCHITECTURE): string {
  const suffix = ARCHITECTURES[architecture]?.programSuffix ?? architecture;
  const file = name.replace(/(\.so)?$/, `-${suffix}$&`);
  return fileURLToPath(new URL(ASSETS + file, import.meta.url));
}

/** @returns the addon's functions, or no functions if it cannot be loaded */
export function loadAddon<Functions>(name: "file-calls" | "allocator"): Partial<Functions> {
  const loaded = { exports: {} };
  try {
    process.dlopen(loaded, findProgram(`${name}.so`));
  } catch {
    // Other architectures have no addon, and a static Node.js loads none. Callers work without it.
  }
  return loaded.exports;
}
