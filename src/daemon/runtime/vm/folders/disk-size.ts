/** Measures the disk space of a VM's folder. Nothing else knows which of its files count. */
import { statSync, type Stats } from "node:fs";
import { lstat, readdir } from "node:fs/promises";
import { join } from "node:path";
import { isPackName } from "../../memory/saved-memory.ts";
import type { VmFormat } from "../hypervisor.ts";
import { OWN_ORIGIN } from "./earlier-releases.ts";
import { backingFile, PAUSED } from "./vm-folder.ts";

const BLOCK_BYTES = 512;
const BACKING_PREFIX = backingFile("");

interface FoundFile {
  /** Relative to the VM's folder. */
  readonly name: string;
  readonly stats: Stats;
}

async function listFiles(vmDir: string, folder = ""): Promise<FoundFile[]> {
  const entries = await readdir(join(vmDir, folder), { withFileTypes: true }).catch(() => []);
  const found = await Promise.all(
    entries.map(async (entry): Promise<FoundFile[]> => {
      const name = join(folder, entry.name);
      if (entry.isDirectory()) return listFiles(vmDir, name);
      const stats = await lstat(join(vmDir, name)).catch(() => undefined);
      return stats?.isFile() === true ? [{ name, stats }] : [];
    }),
  );
  return found.flat();
}

const isPackBelow = (prefix: string, name: string): boolean =>
  name.startsWith(prefix) && isPackName(name.slice(prefix.length));

export interface DiskSize {
  readonly bytes: number;
  /** The size includes a part of files that other sandboxes have too. */
  readonly hasShares: boolean;
}

/**
 * Links to the files of a template or snapshot take no space of their own. Forks divide the state
 * that they were started from. The packs of a paused sandbox count in full, because those who share
 * them now may go at any time.
 */
export async function measureFolder(format: VmFormat, vmDir: string): Promise<DiskSize> {
  const files = await listFiles(vmDir);
  const hasOwnOrigin = files.some(({ name }) => name === OWN_ORIGIN);
  const inodes = new Map<number, { readonly stats: Stats; readonly names: string[] }>();
  for (const { name, stats } of files) {
    const inode = inodes.get(stats.ino) ?? { stats, names: [] };
    inode.names.push(name);
    inodes.set(stats.ino, inode);
  }
  const isOwnState = (name: string): boolean =>
    hasOwnOrigin && (name === backingFile(format.diskFile) || isPackBelow(BACKING_PREFIX, name));
  let [bytes, hasShares] = [0, false];
  for (const { stats, names } of inodes.values()) {
    const size = stats.blocks * BLOCK_BYTES;
    if (stats.nlink <= names.length || names.some((name) => isPackBelow(`${PAUSED}/`, name))) {
      bytes += size;
    } else if (names.some(isOwnState)) {
      bytes += Math.round((size * names.length) / stats.nlink);
      hasShares = true;
    }
  }
  return { bytes, hasShares };
}

/** Synchronous, because that costs a tenth, and the inodes of open files are always cached. */
function statOpenFile(path: string): Stats | undefined {
  try {
    return statSync(path, { throwIfNoEntry: false });
  } catch {
    return undefined;
  }
}

/** Sums up the space of files that a VM has open. A missing file takes none. */
export const measureOpenFiles = (paths: readonly string[]): number =>
  paths.reduce((sum, path) => sum + (statOpenFile(path)?.blocks ?? 0) * BLOCK_BYTES, 0);

/** Lists the files to which a VM writes its guest's disk. */
export const listWritableFiles = ({ diskLayers }: VmFormat, vmDir: string): string[] =>
  diskLayers.flatMap(({ name }) => (name.startsWith(BACKING_PREFIX) ? [] : join(vmDir, name)));

/** Counts the folders that share the state from which the VM was started. */
export const countSharers = (format: VmFormat, vmDir: string): number =>
  statOpenFile(join(vmDir, backingFile(format.diskFile)))?.nlink ?? 0;
