/** A cgroup with a memory limit, as a container has one. Needs root. */
import { randomUUID } from "node:crypto";
import { existsSync, mkdirSync, readFileSync, rmdirSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { waitFor } from "./daemon.ts";

const MOUNT = "/sys/fs/cgroup";

export function createMemoryCgroup(limitMib: number) {
  const own = /^\d+:memory:(.*)$/m.exec(readFileSync("/proc/self/cgroup", "utf8"))?.[1];
  const isLegacy = own !== undefined;
  // With cgroup v2, only the root can have both processes and children with limits.
  const dir = join(MOUNT, isLegacy ? join("memory", own) : "", `tc-test-${randomUUID()}`);
  mkdirSync(dir);
  writeFileSync(join(dir, isLegacy ? "memory.limit_in_bytes" : "memory.max"), `${limitMib}M`);
  if (!isLegacy) writeFileSync(join(dir, "memory.oom.group"), "1");
  const events = join(dir, isLegacy ? "memory.oom_control" : "memory.events");
  const swap = join(dir, isLegacy ? "memory.swappiness" : "memory.swap.max");
  if (existsSync(swap)) writeFileSync(swap, "0");
  return {
    dir,
    countKills: () => Number(/^oom_kill (\d+)/m.exec(readFileSync(events, "utf8"))![1]),
    async remove(): Promise<void> {
      await waitFor("an empty cgroup", () => readFileSync(join(dir, "cgroup.procs")).length === 0);
      rmdirSync(dir);
    },
  };
}
