/** The network filter sends a guest's pings through ping sockets, which Linux allows only to some groups. */
import { readFileSync } from "node:fs";

/** Undefined if the host does not tell. */
export function canPing(): boolean | undefined {
  try {
    const range = readFileSync("/proc/sys/net/ipv4/ping_group_range", "utf8");
    const [first = 1, last = 0] = range.trim().split(/\s+/).map(Number);
    return process.getgroups?.().some((group) => first <= group && group <= last);
  } catch {
    return undefined;
  }
}
