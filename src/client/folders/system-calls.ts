/** The system calls on files that Node.js lacks, from the addon `native/host/file-calls`. */
import { fileURLToPath } from "node:url";
import { getSystemErrorName } from "node:util";
import { ARCHITECTURES } from "../../domain/core.ts";
import { HOST_ARCHITECTURE } from "../../system/architecture.ts";
import { errnoError } from "./fuse-messages.ts";

type CallName =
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
type Argument = number | bigint | Buffer;
type Addon = Partial<Record<CallName, (...args: Argument[]) => number>>;

export const AT_FDCWD = -100;
export const [UTIME_OMIT, UTIME_NOW] = [2n ** 30n - 2n, 2n ** 30n - 1n];

let addon: Addon | undefined;

function loadAddon(): Addon {
  const suffix = ARCHITECTURES[HOST_ARCHITECTURE]?.programSuffix ?? HOST_ARCHITECTURE;
  const url = new URL(`../../daemon/runtime/assets/file-calls-${suffix}.so`, import.meta.url);
  const loaded = { exports: {} };
  try {
    process.dlopen(loaded, fileURLToPath(url));
  } catch {
    // Other architectures have no addon, and a static Node.js loads none. Folders are still served.
  }
  return loaded.exports;
}

export const hasSystemCalls = (): boolean => "utimensat" in (addon ??= loadAddon());

/** Returns a negated error number on failure, and undefined without the addon. */
export const trySystem = (name: CallName, ...args: Argument[]): number | undefined =>
  (addon ??= loadAddon())[name]?.(...args);

/** @throws Error with `code` and `errno`, as `node:fs` does; ENOSYS without the addon */
export function callSystem(name: CallName, ...args: Argument[]): number {
  const result = trySystem(name, ...args);
  if (result === undefined) throw errnoError("ENOSYS");
  if (result >= 0) return result;
  const code = getSystemErrorName(result);
  throw Object.assign(new Error(`${code}: ${name}`), { code, errno: result });
}
