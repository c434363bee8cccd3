/** Reads the limits that the host sets for this process. */
import { readFileSync } from "node:fs";
import { availableParallelism } from "node:os";
import { dirname, join } from "node:path";

const CGROUPS = "/sys/fs/cgroup";

/** Synchronous, because the file is in the kernel's memory. Blank if it cannot be read. */
export function readProcFile(path: string): string {
  try {
    return readFileSync(path, "utf8");
  } catch {
    return "";
  }
}

/**
 * Lists the folders of this process's cgroup and of its ancestors.
 * @param controller names a hierarchy of cgroup v1
 */
export function listGroupFolders(controller = ""): string[] {
  const folders: string[] = [];
  const line = new RegExp(`^\\d+:${controller}:(/.*)$`, "m");
  let group = line.exec(readProcFile("/proc/self/cgroup"))?.[1];
  while (group !== undefined) {
    folders.push(join(CGROUPS, controller, group));
    group = group === "/" ? undefined : dirname(group);
  }
  return folders;
}

/** Returns the cores that the lowest `cpu.max` of these cgroups keeps busy, rounded up. */
export function readQuotaCores(folders: readonly string[]): number {
  const cores = folders.map((folder) => {
    const [, quota, period] = /^(\d+) (\d+)$/m.exec(readProcFile(join(folder, "cpu.max"))) ?? [];
    return Math.ceil(Number(quota) / Number(period)) || Infinity;
  });
  return Math.min(...cores);
}

let cores: number | undefined;

/**
 * The cores that this process may use, as of the first call. Of several cgroups with a quota,
 * Node.js heeds the outermost instead of the lowest. It rounds that quota down.
 */
export const usableCores = (): number =>
  (cores ??= Math.min(availableParallelism(), readQuotaCores(listGroupFolders())));

/** Infinity if there is no limit, or the host does not report it. */
export const readDescriptorLimit = (): number =>
  Number(/^Max open files +(\d+)/m.exec(readProcFile("/proc/self/limits"))?.[1] ?? Infinity);
