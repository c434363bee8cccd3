/**
 * Lists the files of a folder in which a daemon is working. A recursive `readdir` fails if any
 * subfolder disappears meanwhile, and a daemon creates and removes work folders at any time.
 */
import { lstatSync, readdirSync, type Stats } from "node:fs";
import { join } from "node:path";

export interface LiveFile {
  /** The path relative to the listed folder. */
  name: string;
  stats: Stats;
}

function listNames(dir: string): string[] {
  try {
    return readdirSync(dir);
  } catch (error) {
    if ((error as NodeJS.ErrnoException).code === "ENOENT") return [];
    throw error;
  }
}

/**
 * Yields everything below `dir` except folders, without following links. Entries that disappear
 * before they are read are left out, and a missing `dir` has no entries.
 */
export function* walkLiveFiles(dir: string, below = ""): Generator<LiveFile> {
  for (const entry of listNames(join(dir, below)).sort()) {
    const name = join(below, entry);
    const stats = lstatSync(join(dir, name), { throwIfNoEntry: false });
    if (stats?.isDirectory()) yield* walkLiveFiles(dir, name);
    else if (stats) yield { name, stats };
  }
}

export const listLiveNames = (dir: string): string[] =>
  Array.from(walkLiveFiles(dir), ({ name }) => name);

/** Returns the bytes that these files take on the disk. A file with several links counts once. */
export function sumAllocated(files: Iterable<LiveFile>): number {
  const blocksByInode = new Map(Array.from(files, ({ stats }) => [stats.ino, stats.blocks]));
  return [...blocksByInode.values()].reduce((bytes, blocks) => bytes + blocks * 512, 0);
}
