/** The addon's system calls with the errors of `node:fs`, and their constants. */
import { getSystemErrorName } from "node:util";
import { type Argument, type CallName, trySystem } from "../../system/system-calls.ts";
import { errnoError } from "./fuse-messages.ts";

export const AT_FDCWD = -100;
export const [UTIME_OMIT, UTIME_NOW] = [2n ** 30n - 2n, 2n ** 30n - 1n];

/** @throws Error with `code` and `errno`, as `node:fs` does; ENOSYS without the addon */
export function callSystem(name: CallName, ...args: Argument[]): number {
  const result = trySystem(name, ...args);
  if (result === undefined) throw errnoError("ENOSYS");
  if (result >= 0) return result;
  const code = getSystemErrorName(result);
  throw Object.assign(new Error(`${code}: ${name}`), { code, errno: result });
}
