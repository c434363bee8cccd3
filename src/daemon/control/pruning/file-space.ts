/** Measures files by their blocks and links, because recorded sizes count shared files repeatedly. */
import type { Stats } from "node:fs";
import { lstat, readdir } from "node:fs/promises";
import { join } from "node:path";
import { noneIfNoFolder, slices } from "../../../domain/index.ts";

export interface FileLink extends Pick<Stats, "dev" | "ino" | "nlink"> {
  readonly path: string;
  readonly bytes: number;
}

/** More would delay the catalog, whose writes use the same threads. */
const AT_ONCE = 16;

export async function listFiles(dirs: readonly string[]): Promise<FileLink[]> {
  const files: FileLink[] = [];
  const left = [...dirs];
  for (let dir; (dir = left.pop()) !== undefined;) {
    const paths: string[] = [];
    for (const name of await readdir(dir).catch(noneIfNoFolder)) paths.push(join(dir, name));
    const inspect = async (path: string) => {
      // Other work removes files meanwhile.
      const found = await lstat(path).catch(() => undefined);
      if (found === undefined) return;
      const { dev, ino, nlink, blocks } = found;
      if (found.isDirectory()) left.push(path);
      else files.push({ path, dev, ino, nlink, bytes: blocks * 512 });
    };
    for (const some of slices(paths, AT_ONCE)) await Promise.all(some.map(inspect));
  }
  return files;
}

/** Returns the first link of each file that has no links besides these. */
export const listUnshared = (links: readonly FileLink[]): FileLink[] =>
  [...Map.groupBy(links, ({ dev, ino }) => `${dev} ${ino}`).values()].flatMap((same) =>
    same.slice(0, 1).filter(({ nlink }) => nlink <= same.length),
  );

export const sumBytes = (items: readonly { readonly bytes: number }[]): number =>
  items.reduce((sum, { bytes }) => sum + bytes, 0);

/** New files are subtracted, because the used chunks of a removed pack are copied to a new pack. */
export function measureFreed(before: readonly FileLink[], after: readonly FileLink[]): number {
  const measureOnlyIn = (files: readonly FileLink[], others: readonly FileLink[]) => {
    const paths = new Set(others.map(({ path }) => path));
    return sumBytes(listUnshared(files.filter(({ path }) => !paths.has(path))));
  };
  return Math.max(0, measureOnlyIn(before, after) - measureOnlyIn(after, before));
}
