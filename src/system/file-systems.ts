/** What differs between file systems when space is freed. */
import { execFile } from "node:child_process";
import { statfs } from "node:fs/promises";

/** BTRFS_SUPER_MAGIC of <linux/magic.h>. */
const BTRFS = 0x9123683e;
const COMMIT_MS = 20_000;

/** btrfs keeps a whole extent while any part of it is used, whatever a file's block count says. */
export const keepsWholeExtents = async (path: string): Promise<boolean> =>
  (await statfs(path)).type === BTRFS;

/**
 * Makes the space of deleted files count as free. btrfs would wait for its next commit, which is up
 * to 30 seconds away. Never rejects, because that commit comes in any case.
 */
export async function commitDeletions(path: string): Promise<void> {
  if (!(await keepsWholeExtents(path).catch(() => false))) return;
  await new Promise((resolve) => execFile("sync", ["-f", path], { timeout: COMMIT_MS }, resolve));
}
