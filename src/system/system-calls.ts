/** The system calls on files that Node.js lacks, from the addon `native/host/file-calls`. */
import { fileURLToPath } from "node:url";
import { ARCHITECTURES } from "../domain/core.ts";
import { HOST_ARCHITECTURE } from "./architecture.ts";

export type CallName =
  | "fallocate"
  | "renameat2"
  | "utimensat"
  | "getxattr"
  | "lgetxattr"
  | "setxattr"
  | "removexattr"
  | "fcntl"
  | "linkat"
  | "mknodat";
/** A buffer is passed by its address, and must have the size that the call expects. */
export type Argument = number | bigint | Buffer;
type Addon = Partial<Record<CallName, (...args: Argument[]) => number>>;

let addon: Addon | undefined;

function loadAddon(): Addon {
  const suffix = ARCHITECTURES[HOST_ARCHITECTURE]?.programSuffix ?? HOST_ARCHITECTURE;
  const url = new URL(`../daemon/runtime/assets/file-calls-${suffix}.so`, import.meta.url);
  const loaded = { exports: {} };
  try {
    process.dlopen(loaded, fileURLToPath(url));
  } catch {
    // Other architectures have no addon, and a static Node.js loads none. Callers work without it.
  }
  return loaded.exports;
}

export const hasSystemCalls = (): boolean => "utimensat" in (addon ??= loadAddon());

/** Returns a negated error number on failure, and undefined without the addon. */
export const trySystem = (name: CallName, ...args: Argument[]): number | undefined =>
  (addon ??= loadAddon())[name]?.(...args);
