/** Describes the host and the data folder for a debug bundle. Opens no file of that folder. */
import { lstat, readdir, readFile, statfs } from "node:fs/promises";
import { arch, cpus, freemem, hostname, loadavg, release, totalmem, uptime } from "node:os";
import { join } from "node:path";
import { errorText } from "../../domain/index.ts";
import { variableNames } from "./settings.ts";

const MAX_NAMES = 200;

const findLine = async (path: string, pattern: RegExp): Promise<string | undefined> =>
  pattern.exec(await readFile(path, "utf8").catch(() => ""))?.[1];

async function entryText(path: string): Promise<string> {
  try {
    const found = await lstat(path);
    const size = found.isDirectory()
      ? `${(await readdir(path)).length} entries`
      : `${found.size} bytes`;
    const owner = `mode ${found.mode.toString(8)}, owner ${found.uid}:${found.gid}`;
    return `${size}, ${owner}, changed ${found.mtime.toISOString()}`;
  } catch (error) {
    return errorText(error);
  }
}

export const hostFacts = async (version: string, environment: NodeJS.ProcessEnv) => ({
  versions: {
    templatecenter: version,
    node: process.versions.node,
    kernel: release(),
    system: await findLine("/etc/os-release", /^PRETTY_NAME="?([^"\n]*)/m),
  },
  host: {
    name: hostname(),
    architecture: arch(),
    uptime_s: uptime(),
    load: loadavg(),
    cpu: cpus()[0]?.model,
    cpu_count: cpus().length,
    memory_bytes: totalmem(),
    free_memory_bytes: freemem(),
    kvm: await entryText("/dev/kvm"),
  },
  process: {
    uid: process.getuid?.(),
    groups: process.getgroups?.(),
    uptime_s: process.uptime(),
    memory_bytes: process.memoryUsage(),
    most_open_files: await findLine("/proc/self/limits", /^Max open files +(\w+)/m),
    variables: variableNames(environment),
  },
});

export async function folderFacts(path: string) {
  const { bsize, blocks, bavail, ffree, type } = await statfs(path);
  const entries: Record<string, string> = {};
  for (const name of [".", ...(await readdir(path)).sort().slice(0, MAX_NAMES)]) {
    entries[name] = await entryText(join(path, name));
  }
  const space = { total_bytes: bsize * blocks, free_bytes: bsize * bavail, free_inodes: ffree };
  return { path, filesystem: `0x${type.toString(16)}`, ...space, entries };
}
