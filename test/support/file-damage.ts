/** The ways in which a disk damages one file. */
import { rm, stat, symlink, truncate, writeFile } from "node:fs/promises";

/** A link to itself fails with another error than ENOENT, also for root. */
export async function makeUnreadable(path: string): Promise<void> {
  await rm(path, { recursive: true });
  await symlink(path, path);
}

async function overwriteStart(path: string): Promise<void> {
  const bytes = Buffer.alloc(Math.min(4_096, (await stat(path)).size), 0xa5);
  await writeFile(path, bytes, { flag: "r+" });
}

export const DAMAGES: readonly [how: string, damage: (path: string) => Promise<void>][] = [
  ["missing", (path) => rm(path)],
  ["empty", (path) => truncate(path)],
  ["cut off", async (path) => truncate(path, Math.floor((await stat(path)).size / 2))],
  ["overwritten", overwriteStart],
  ["unreadable", makeUnreadable],
];
