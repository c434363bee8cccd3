// Runs test/chaos in namespaces of its own: `npm run chaos -- --minutes N --seed S`. However the
// run ends, the kernel then removes its processes, links, mounts and disks.
import { runInNamespaces } from "./lib/namespaces.mjs";

if (process.getuid() !== 0) {
  console.error("the chaos run needs root, for namespaces and loop devices");
  process.exit(2);
}
// Mounts are shared inside, so that an unmount reaches every daemon's namespace. The shell stays
// as process 1, which collects the guests of killed daemons.
const INSIDE = `mount -t tmpfs -o size=75% chaos /run; mount --make-rshared /
mkdir /run/tmp; TMPDIR=/run/tmp "$@" & trap "exit 130" INT TERM; wait $!`;
process.exitCode = await runInNamespaces("test/chaos/main.ts", INSIDE);
