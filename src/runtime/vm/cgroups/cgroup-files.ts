/** Changes, reads and removes the cgroup of one VM. */
import { mkdir, readFile, rmdir, writeFile } from "node:fs/promises";
import { join } from "node:path";
import { toCgroupSettings } from "./cgroup-settings.ts";
import { foldersIn } from "../folders/sandbox-folders.ts";

/** The kernel lacks the files of controllers that are not delegated. */
export const writeSetting = (dir: string, file: string, value: string): Promise<void> =>
  writeFile(join(dir, file), value, { flag: "r+" }).catch((error: unknown) => {
    if ((error as NodeJS.ErrnoException).code !== "ENOENT") throw error;
  });

/**
 * Gives a VM's cgroup the settings that `name` has, and keeps them in a cgroup of that name. The
 * process moves there, because systemd removes empty cgroups when the daemon stops.
 */
export async function changeSettings(dir: string, name: string, pid: number): Promise<void> {
  const earlier = (await foldersIn(dir)).filter((folder) => folder !== name);
  await mkdir(join(dir, name), { recursive: true });
  await writeSetting(join(dir, name), "cgroup.procs", String(pid));
  for (const folder of earlier) await rmdir(join(dir, folder));
  for (const [file, value] of Object.entries(toCgroupSettings(name) ?? {})) {
    await writeSetting(dir, file, value);
  }
}

/** A crash during a resize leaves two names. The name with more memory is safe for either size. */
export async function currentSettings(dir: string, name: string): Promise<Record<string, string>> {
  const resized = (await foldersIn(dir)).map((folder) => toCgroupSettings(folder) ?? {});
  const memory = (settings: Record<string, string>) => parseInt(settings["memory.max"] ?? "0");
  return resized.sort((a, b) => memory(b) - memory(a))[0] ?? toCgroupSettings(name) ?? {};
}

/** Reports whether the cgroup, or a cgroup below it, has a process. */
const isPopulated = async (dir: string): Promise<boolean> =>
  /^populated 1$/m.test(await readFile(join(dir, "cgroup.events"), "utf8"));

export async function removeIfEmpty(dir: string): Promise<void> {
  const resized = await foldersIn(dir);
  if (resized.length > 0 && (await isPopulated(dir))) return;
  for (const name of resized) await rmdir(join(dir, name));
  await rmdir(dir);
}
