/** Finds the disks of the data folder that /etc/fstab names, and that are not mounted yet. */
import { readFile, realpath } from "node:fs/promises";
import { resolve } from "node:path";

/** Both files write a space in a path as `\040`. */
const readColumn = (table: string, column: number): string[] =>
  table
    .split("\n")
    .filter((line) => !line.trimStart().startsWith("#"))
    .map((line) => line.trim().split(/\s+/)[column] ?? "")
    .filter((path) => path.startsWith("/"))
    .map((path) =>
      path.replaceAll(/\\([0-7]{3})/g, (_, code: string) => String.fromCharCode(parseInt(code, 8))),
    );

const toRealPath = (path: string): Promise<string> => realpath(path).catch(() => resolve(path));
const isWithin = (path: string, folder: string): boolean => `${path}/`.startsWith(`${folder}/`);

/** @returns a mount point above or inside the data folder; undefined also if that is not known */
export async function findMissingMount(
  dataDir: string,
  { fstab = "/etc/fstab", mountInfo = "/proc/self/mountinfo" } = {},
): Promise<string | undefined> {
  const read = (path: string) => readFile(path, "utf8").catch(() => "");
  const mounted = new Set(readColumn(await read(mountInfo), 4));
  if (mounted.size === 0) return undefined;
  const folder = await toRealPath(dataDir);
  for (const point of readColumn(await read(fstab), 1)) {
    // Resolving the path of another disk could mount it, or hang.
    const isRelated = (dir: string) => isWithin(dir, resolve(point)) || isWithin(point, dir);
    if (![dataDir, folder].some(isRelated)) continue;
    if (!mounted.has(await toRealPath(point))) return point;
  }
  return undefined;
}
