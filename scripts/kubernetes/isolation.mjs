// Runs a program where a kubelet can change nothing of this host.
import { spawn } from "node:child_process";
import { once } from "node:events";
import {
  existsSync,
  mkdirSync,
  readFileSync,
  readdirSync,
  rmdirSync,
  writeFileSync,
} from "node:fs";
import { basename, join } from "node:path";
import { setTimeout as sleep } from "node:timers/promises";

const CGROUPS = "/sys/fs/cgroup";
const ENTER = `while read -r point cgroup; do echo $$ >"$cgroup/cgroup.procs"; done <"$0"
exec setpriv --pdeathsig KILL unshare --mount --net --pid --uts --ipc --cgroup --mount-proc --kill-child sh "$@"`;

const readLines = (path) => readFileSync(path, "utf8").trim().split("\n");

/** Returns each hierarchy's mount point, and the cgroup below which the test's cgroup belongs. */
function listHierarchies() {
  // With cgroup v2, a cgroup that has processes gives no controllers to its children.
  if (existsSync(join(CGROUPS, "cgroup.controllers"))) return [{ point: CGROUPS, parent: CGROUPS }];
  const own = readLines("/proc/self/cgroup").map((line) => line.split(":"));
  return readLines("/proc/self/mounts")
    .map((line) => line.split(" "))
    .filter(([, point, type]) => type.startsWith("cgroup") && point.startsWith(CGROUPS))
    .map(([, point, type, options]) => {
      const names = type === "cgroup2" ? [""] : options.split(",");
      const [, , path] = own.find(([, controllers]) => names.includes(controllers.split(",")[0]));
      return { point: point, parent: join(point, path) };
    });
}

function createCgroup(parent, path) {
  mkdirSync(path);
  // With cgroup v1, a new cgroup takes no process until it has these.
  if (existsSync(join(parent, "cgroup.controllers"))) return;
  for (const name of ["cpuset.cpus", "cpuset.mems"]) {
    if (existsSync(join(path, name)))
      writeFileSync(join(path, name), readFileSync(join(parent, name)));
  }
}

async function removeCgroup(path) {
  if (!existsSync(path)) return;
  for (const entry of readdirSync(path, { withFileTypes: true })) {
    if (entry.isDirectory()) await removeCgroup(join(path, entry.name));
  }
  // After an interruption, the kernel is still ending the namespace's processes.
  for (let tries = 0; tries < 300 && readFileSync(join(path, "cgroup.procs")).length > 0; tries++) {
    await sleep(100);
  }
  rmdirSync(path);
}

/**
 * However the program ends, its processes, mounts, links and cgroups are gone afterwards.
 * @param work the only folder that the program can write, and its working directory
 * @returns the exit code
 */
export async function runIsolated(work, command, signal) {
  const cgroups = listHierarchies().map((found) => ({
    ...found,
    path: join(found.parent, basename(work)),
  }));
  try {
    for (const { parent, path } of cgroups) createCgroup(parent, path);
    const list = join(work, "cgroups");
    writeFileSync(list, cgroups.map(({ point, path }) => `${point} ${path}\n`).join(""));
    const args = ["-ec", ENTER, list, join(import.meta.dirname, "isolate.sh"), work, ...command];
    if (signal.aborted) return 1;
    const child = spawn("sh", args, { stdio: "inherit" });
    signal.addEventListener("abort", () => child.kill("SIGKILL"));
    return (await once(child, "exit"))[0] ?? 1;
  } finally {
    for (const { path } of cgroups) await removeCgroup(path);
  }
}
