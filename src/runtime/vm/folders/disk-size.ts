/** Measures the disk space of a VM's folder. Nothing else knows which of its files count. */
import { statSync, type Stats } from "node:fs";
import { lstat, readdir } from "node:fs/promises";
import { join } from "node:path";
import type { ContentStore } from "../../../domain/index.ts";
import {
  DISK_INDEX,
  isLayer,
  readDisk,
  type DiskEntry,
  type DiskLocation,
} from "../../disk/disk-folder.ts";
import { PREVIOUS_SAVE } from "../../memory/previous-save.ts";
import {
  isMemoryPackName,
  listTemplatePacks,
  MEMORY_FILES,
  readSavedMemory,
} from "../../memory/saved-memory.ts";
import {
  DISK_FOLDER,
  OWN_ORIGIN,
  MOVED_MEMORY,
  SHARED_MEMORY,
  backingFile,
  PAUSED,
  vmDisk,
} from "./vm-folder.ts";
import { FLAT_BACKING_DISK } from "../../old-guests/index.ts";

const BLOCK_BYTES = 512;
const BACKING_PREFIX = backingFile("");
const FULL_MEMORY = [MEMORY_FILES.full, MEMORY_FILES.linkedFull].flatMap((name) => [
  backingFile(name),
  join(PAUSED, name),
]);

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
  name.startsWith(prefix) && isMemoryPackName(name.slice(prefix.length));

export interface DiskSize {
  readonly bytes: number;
  /** One of the files of which the size includes a part, because other sandboxes have them too. */
  readonly sharedPath?: string | undefined;
}

/** Without its index, all files of a disk count. */
function tryReadDisk(location: DiskLocation): readonly DiskEntry[] {
  try {
    return readDisk(location).files;
  } catch {
    return [];
  }
}

/** Lists the packs that the sandbox has from its template. Without their index, they count. */
async function listTemplateMemory(vmDir: string): Promise<string[]> {
  const list = (dir: string, rename?: (name: string) => string) =>
    readSavedMemory(dir, rename).then(listTemplatePacks, () => []);
  return [
    ...(await list(vmDir, backingFile)).map(backingFile),
    ...(await list(join(vmDir, PAUSED))).map((name) => join(PAUSED, name)),
  ];
}

/** Reports whether the full memory below the sandbox's layer is not part of the sandbox's size. */
export async function hasSharedMemory(
  content: Pick<ContentStore, "countUses">,
  vmDir: string,
): Promise<boolean> {
  const files = await listFiles(vmDir);
  if (files.some(({ name }) => name === SHARED_MEMORY)) return true;
  const full = files.find(({ name }) => FULL_MEMORY.includes(name))?.stats;
  const links = files.filter(({ stats }) => stats.ino === full?.ino);
  return full !== undefined && content.countUses(full) > links.length;
}

/**
 * Links to the files of a template or snapshot count nothing. Forks divide among them the state
 * from which they started. What a sandbox has written or saved counts in full, because the
 * snapshots and forks that share it may be deleted at any time.
 */
export async function measureFolder(
  content: Pick<ContentStore, "countUses">,
  vmDir: string,
): Promise<DiskSize> {
  const files = await listFiles(vmDir);
  const inherited = [
    FLAT_BACKING_DISK,
    ...tryReadDisk(vmDisk(vmDir)).flatMap(({ name, isInherited }) =>
      isInherited === true ? join(DISK_FOLDER, name) : [],
    ),
  ];
  const hasMark = (mark: string): boolean => files.some(({ name }) => name === mark);
  const hasOwnOrigin = hasMark(OWN_ORIGIN);
  const ofTemplate = await listTemplateMemory(vmDir);
  const isExempt = (name: string): boolean =>
    ofTemplate.includes(name) ||
    // The node keeps these files to shorten the next save.
    name.startsWith(`${PREVIOUS_SAVE}/`) ||
    (FULL_MEMORY.includes(name) && hasMark(SHARED_MEMORY)) ||
    (isPackBelow(BACKING_PREFIX, name) && hasMark(MOVED_MEMORY));
  const inodes = new Map<number, { readonly stats: Stats; readonly names: string[] }>();
  for (const { name, stats } of files) {
    const inode = inodes.get(stats.ino) ?? { stats, names: [] };
    inode.names.push(name);
    inodes.set(stats.ino, inode);
  }
  const isOwnState = (name: string): boolean =>
    hasOwnOrigin && (inherited.includes(name) || isPackBelow(BACKING_PREFIX, name));
  const countsInFull = (name: string): boolean =>
    isPackBelow(`${PAUSED}/`, name) ||
    (name.split("/").includes(DISK_FOLDER) && !inherited.includes(name));
  let bytes = 0;
  let largest = { size: 0, path: undefined as string | undefined };
  for (const { stats, names } of inodes.values()) {
    if (names.every(isExempt)) continue;
    const [size, uses] = [stats.blocks * BLOCK_BYTES, content.countUses(stats)];
    if (uses <= names.length || names.some(countsInFull)) bytes += size;
    else if (names.some(isOwnState)) {
      bytes += Math.round((size * names.length) / uses);
      if (size > largest.size) largest = { size, path: join(vmDir, names[0] ?? "") };
    }
  }
  return { bytes, sharedPath: largest.path };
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
const measureOpenFiles = (files: readonly DiskEntry[]): number =>
  files.reduce((sum, { path }) => sum + (statOpenFile(path)?.blocks ?? 0) * BLOCK_BYTES, 0);

export const countSharers = ({ sharedPath }: DiskSize): number =>
  sharedPath === undefined ? 0 : (statOpenFile(sharedPath)?.nlink ?? 0);

/** Measures a disk that a guest writes to, and reads its index only when that has changed. */
export class WrittenDiskSize {
  readonly #location: DiskLocation;
  readonly #initialBytes: number;
  #known: { version: string; layerBytes: number; others: readonly DiskEntry[] } | undefined;

  /**
   * @param isNew the topmost file was empty at the start of the VM; otherwise it counts from now
   */
  constructor(location: DiskLocation, isNew = false) {
    this.#location = location;
    this.#initialBytes = measureOpenFiles(tryReadDisk(location).slice(Number(isNew)));
  }

  measureGrowth(): number {
    const index = statOpenFile(join(this.#location.dir, DISK_INDEX));
    const version = [index?.ino, index?.size, index?.ctimeMs].join();
    if (this.#known?.version !== version) {
      const files = tryReadDisk(this.#location);
      // The guest goes on writing to the known files when the index is damaged.
      if (files.length > 0)
        this.#known = {
          version,
          layerBytes: measureOpenFiles(files.filter(isLayer)),
          others: files.filter((file) => !isLayer(file)),
        };
    }
    const { layerBytes = 0, others = [] } = this.#known ?? {};
    return layerBytes + measureOpenFiles(others) - this.#initialBytes;
  }
}
