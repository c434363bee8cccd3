/** The system calls that Node.js lacks, from the addon `native/host/file-calls`. */
import { loadAddon } from "./programs.ts";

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
  | "mknodat"
  | "socket"
  | "ioctl"
  | "addressOf";
/** A buffer is passed by its address, and must have the size that the call expects. */
export type Argument = number | bigint | Buffer;
type Addon = Partial<Record<CallName, (...args: Argument[]) => number>>;

let addon: Addon | undefined;
const getAddon = (): Addon => (addon ??= loadAddon<Addon>("file-calls"));

export const hasSystemCalls = (): boolean => "utimensat" in getAddon();

/** Returns a negated error number on failure, and undefined without the addon. */
export const trySystem = (name: CallName, ...args: Argument[]): number | undefined =>
  getAddon()[name]?.(...args);
