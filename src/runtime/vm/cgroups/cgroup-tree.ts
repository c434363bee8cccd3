/**
 * Sets up the cgroup that was delegated to the daemon (Linux admin-guide/cgroup-v2.rst).
 * A cgroup that distributes resources may have no processes of its own, so it gets two children:
 * `daemon` for the processes that are there, and `vms` with a cgroup for each VM.
 */
import { mkdir, readFile, stat, writeFile } from "node:fs/promises";
import { basename, dirname, join } from "node:path";
import { CGROUP_CONTROLLERS, errorText } from "../../../domain/index.ts";

export type CgroupMode = "auto" | "on" | "off";

export type CgroupTree =
  | { readonly vmsDir: string; readonly controllers: readonly string[] }
  /** Why VMs get no cgroups. */
  | { readonly problem: string };

const MOUNT = "/sys/fs/cgroup";
const DAEMON = "daemon";
const VMS = "vms";
/** A process may start a child while the others are being moved. */
const MOVE_ATTEMPTS = 5;

const readWords = async (path: string): Promise<string[]> =>
  (await readFile(path, "utf8")).split(/\s+/).filter((word) => word !== "");

/** Changes nothing on a host with cgroup v1, or in a cgroup that is not the daemon's to manage. */
export async function openCgroupTree(mode: CgroupMode): Promise<CgroupTree> {
  if (mode === "off") return { problem: "the configuration has cgroups = off" };
  const isUnified = await stat(join(MOUNT, "cgroup.controllers")).then(
    () => true,
    () => false,
  );
  if (!isUnified) return { problem: `${MOUNT} is not cgroup v2` };
  try {
    const path = /^0::(.*)$/m.exec(await readFile("/proc/self/cgroup", "utf8"))?.[1] ?? "/";
    const own = join(MOUNT, path);
    // If the previous daemon has moved its supervisor into `daemon`, this daemon starts in that
    // cgroup.
    const root = basename(own) === DAEMON ? dirname(own) : own;
    if (mode === "auto" && !(await isDelegated(root))) {
      return { problem: `${root} is not delegated to the daemon` };
    }
    return await createTree(root);
  } catch (error) {
    return { problem: `its cgroup cannot be set up: ${errorText(error)}` };
  }
}

/**
 * A service manager delegates a cgroup by giving it to the service's user. That says nothing for
 * root, or within a user's session, where the parent belongs to the user as well.
 */
async function isDelegated(dir: string): Promise<boolean> {
  const uid = process.geteuid?.() ?? 0;
  const [own, parent] = await Promise.all([stat(dir), stat(dirname(dir))]);
  return uid !== 0 && own.uid === uid && parent.uid !== uid;
}

async function createTree(root: string): Promise<CgroupTree> {
  const available = await readWords(join(root, "cgroup.controllers"));
  const controllers = CGROUP_CONTROLLERS.filter((name) => available.includes(name));
  if (controllers.length === 0) return { problem: `${root} has no controllers` };
  const vmsDir = join(root, VMS);
  for (const dir of [join(root, DAEMON), vmsDir]) await mkdir(dir, { recursive: true });
  const enable = (dir: string) =>
    writeFile(
      join(dir, "cgroup.subtree_control"),
      controllers.map((controller) => `+${controller}`).join(" "),
    );
  for (let attempt = 1; ; attempt++) {
    await moveProcesses(root, join(root, DAEMON));
    try {
      await enable(root);
      break;
    } catch (error) {
      if (attempt === MOVE_ATTEMPTS) throw error;
    }
  }
  await enable(vmsDir);
  return { vmsDir, controllers };
}

/** Includes VMs that were started without a cgroup. */
async function moveProcesses(from: string, to: string): Promise<void> {
  for (const pid of await readWords(join(from, "cgroup.procs"))) {
    await writeFile(join(to, "cgroup.procs"), pid).catch((error: unknown) => {
      if ((error as NodeJS.ErrnoException).code !== "ESRCH") throw error;
    });
  }
}
