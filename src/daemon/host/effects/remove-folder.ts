/**
 * Removes a folder with everything in it. The recursive `rm` of Node.js asks for each file's status,
 * and fails to remove each folder before it lists it, which doubles its steps through libuv's pool.
 */
import { lstat, readdir, rm, rmdir, unlink } from "node:fs/promises";
import { join } from "node:path";
import { allEnded } from "../../../domain/index.ts";

async function removeListed(dir: string): Promise<void> {
  const entries = await readdir(dir, { withFileTypes: true });
  await allEnded(
    entries.map((entry) => (entry.isDirectory() ? removeListed : unlink)(join(dir, entry.name))),
  );
  await rmdir(dir);
}

/** Does what a recursive `rm` with `force` does, and leaves every unusual case to that. */
export async function removeFolder(dir: string): Promise<void> {
  try {
    if ((await lstat(dir)).isDirectory()) return await removeListed(dir);
  } catch {
    // The folder is missing, or has changed meanwhile.
  }
  await rm(dir, { recursive: true, force: true });
}
