// Programs for a host whose memory is that of a cgroup.
//   report CGROUP MIB FILE   keeps FILE in the format of /proc/meminfo, as lxcfs would
//   take CGROUP MIB FREE     takes memory in the cgroup whenever more than FREE MiB are free
import { openSync, readFileSync, writeFileSync, writeSync } from "node:fs";
import { setPriority } from "node:os";

const [task, cgroup, totalMib, argument] = process.argv.slice(2);

function readFreeKib() {
  const stat = readFileSync(`${cgroup}/memory.stat`, "utf8");
  const used = [...stat.matchAll(/^(?:rss|anon|shmem) (\d+)/gm)];
  return used.reduce((kib, [, bytes]) => kib - Number(bytes) / 1_024, totalMib * 1_024);
}

if (task === "report") {
  // The kernel's own figure is never late.
  setPriority(-20);
  const file = openSync(argument, "w");
  const toLine = (name, kib) => `${name}:${String(kib).padStart(12)} kB\n`;
  const total = toLine("MemTotal", totalMib * 1_024);
  setInterval(() => writeSync(file, total + toLine("MemAvailable", readFreeKib()), 0), 10);
} else {
  writeFileSync(`${cgroup}/cgroup.procs`, String(process.pid));
  const taken = [];
  setInterval(() => {
    while (readFreeKib() > argument * 1_024) taken.push(Buffer.alloc(2 ** 20, 1));
  }, 20);
}
process.stdin.resume().on("end", () => process.exit());
