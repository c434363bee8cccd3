/** Measures folders as `du` does: by their allocated blocks, and each file with hard links once. */
import { lstatSync, readdirSync, statSync, type BigIntStats } from "node:fs";
import { setImmediate } from "node:timers/promises";
import { errorText, isNoFile } from "../../domain/core.ts";

const BLOCK_BYTES = 512;
/** The thread's other tasks wait for a turn. */
const ENTRIES_PER_TURN = 256;
const SLASH = Buffer.from("/");

export interface FolderSizes {
  /** One sum for each group. */
  readonly bytes: readonly number[];
  /** The first failure to read. The sums lack what could not be read. */
  readonly problem?: string;
}

/**
 * @param groups paths of folders and files, which may be missing or symbolic links. A path inside
 *   of another counts only for its own group. A file with links in several groups counts for the
 *   first group.
 */
export type MeasureFolders = (groups: readonly (readonly string[])[]) => Promise<FolderSizes>;

interface Entry {
  /** Bytes, because a name need not be UTF-8. */
  readonly path: Buffer;
  readonly stats: BigIntStats;
}

/** The calls are synchronous, which costs a fraction, and leaves the pool of threads to requests. */
export const measureFolders: MeasureFolders = async (groups) => {
  const seen = new Set<string>();
  let problem: string | undefined;
  let examined = 0;
  const tryRead = <T>(path: Buffer, read: () => T): T | undefined => {
    try {
      return read();
    } catch (error) {
      // Files vanish during the walk, and only root can read a file system's lost+found.
      if (!isNoFile(error) && !path.toString().endsWith("/lost+found"))
        problem ??= errorText(error);
      return undefined;
    }
  };
  const examine = async (paths: readonly Buffer[], isNamed: boolean, found: Entry[]) => {
    for (const path of paths) {
      if (++examined % ENTRIES_PER_TURN === 0) await setImmediate();
      const stats = tryRead(path, () => (isNamed ? statSync : lstatSync)(path, { bigint: true }));
      if (stats === undefined) continue;
      const inode = `${stats.dev}:${stats.ino}`;
      if (seen.has(inode)) continue;
      if (isNamed || stats.nlink > 1 || stats.isDirectory()) seen.add(inode);
      found.push({ path, stats });
    }
    return found;
  };
  const named: Entry[][] = [];
  for (const paths of groups)
    named.push(
      await examine(
        paths.map((path) => Buffer.from(path)),
        true,
        [],
      ),
    );
  const bytes = [];
  for (const open of named) {
    let blocks = 0;
    for (let entry = open.pop(); entry !== undefined; entry = open.pop()) {
      const { path, stats } = entry;
      blocks += Number(stats.blocks);
      if (!stats.isDirectory()) continue;
      const names = tryRead(path, () => readdirSync(path, "buffer")) ?? [];
      await examine(
        names.map((name) => Buffer.concat([path, SLASH, name])),
        false,
        open,
      );
    }
    bytes.push(blocks * BLOCK_BYTES);
  }
  return { bytes, ...(problem !== undefined && { problem }) };
};
