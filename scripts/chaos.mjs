// Runs test/chaos in namespaces of its own: `npm run chaos -- --minutes N --seed S`. However the
// run ends, the kernel then removes its processes, links, mounts and disks.
import { mkdtempSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { runInNamespaces } from "./lib/namespaces.mjs";

if (process.getuid() !== 0) {
  console.error("the chaos run needs root, for namespaces and loop devices");
  process.exit(2);
}
// The long run's hosts have memory limits, against which their disks would count on a tmpfs.
const onDisk = process.argv.includes("--long") && mkdtempSync(join(tmpdir(), "tc-long-"));
if (onDisk) process.env.CHAOS_DISKS = onDisk;
// Mounts are shared inside, so that an unmount reaches every daemon's namespace. The shell stays
// as process 1, which collects the guests of killed daemons.
const INSIDE = `mount -t tmpfs -o size=75% chaos /run; mount --make-rshared /
mkdir /run/tmp; ${onDisk ? 'mount --bind "$CHAOS_DISKS" /run/tmp' : ":"}
TMPDIR=/run/tmp "$@" & trap 'kill $!; wait $! || :; exit 130' INT TERM; wait $!`;
// After Ctrl-C, this process still has to remove the folder.
process.on("SIGINT", () => undefined);
try {
  process.exitCode = await runInNamespaces("test/chaos/main.ts", INSIDE);
} finally {
  if (onDisk) rmSync(onDisk, { recursive: true, force: true });
}
