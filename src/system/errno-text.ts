/** Words for Linux's error numbers, which guests and FUSE report as numbers. */
import { constants } from "node:os";
import { getSystemErrorMap } from "node:util";

/** ext4 reports a bad checksum and a bad structure with EBADMSG and EUCLEAN. Node.js lacks EUCLEAN. */
const DAMAGE = [constants.errno.EBADMSG, 117];

export function errnoText(errno: number): string {
  if (DAMAGE.includes(errno)) return "the file system is damaged";
  const [name] = Object.entries(constants.errno).find(([, number]) => number === errno) ?? [];
  return getSystemErrorMap().get(-errno)?.[1] ?? name ?? `Linux's error number ${errno}`;
}
