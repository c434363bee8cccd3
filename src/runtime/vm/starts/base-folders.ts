/**
 * The folders of base snapshots. A base's name has its class and its kind, and is the same on all
 * nodes that can share the base. Each folder adds a number to that name, because a base never
 * changes: a replacement gets the next number, and the highest number is in service.
 */
import { rm, stat, truncate, writeFile } from "node:fs/promises";
import { join } from "node:path";
import { isNoFile, type Clock, type ContentStore } from "../../../domain/index.ts";
import { makeFolders } from "../../../system/durable.ts";
import { readStatus } from "../../../system/files/small-reads.ts";
import { MEMORY_FILES, readSavedMemory } from "../../memory/saved-memory.ts";
import { exists, foldersIn } from "../folders/sandbox-folders.ts";
import { DEFAULT_DRIVES, countDrives } from "../guests/drive-count.ts";
import type { VmFormat } from "../hypervisor.ts";
import type { SizeClass } from "./size-classes.ts";

/** A base in service to which nothing links is kept for this long, because another costs a boot. */
export const UNUSED_MS = 60 * 60_000;
/** Stands in for the root filesystem of each base. */
const PLACEHOLDER = { name: "placeholder", bytes: 4_096 } as const;
/** Marks a base on which an image has started. */
const USED_MARK = "used";
/** Has the time at which a sandbox without a link to the base was last found to need it. */
const NEEDED_MARK = "needed";
const FOLDER = /^(cpus[\w-]+-([0-9a-f]{16}))\.(\d+)$/;

export interface BaseFolder {
  readonly name: string;
  readonly kind: string;
  readonly number: number;
  readonly dir: string;
}

export function toPrefix({ max, bootMib, volumeCount }: SizeClass): string {
  const drives = countDrives(volumeCount);
  const size = `cpus${max.cpus}-mib${bootMib}to${max.memoryMib}-`;
  return drives === DEFAULT_DRIVES ? size : `${size}drives${drives}-`;
}

/** Undefined for a text that is no name of a base. */
export const parseKind = (name: string): string | undefined => FOLDER.exec(`${name}.1`)?.[2];

interface BaseFolderDeps {
  readonly format: VmFormat;
  readonly content: Pick<ContentStore, "countUses">;
  readonly clock: Clock;
}

const identify = async (dir: string): Promise<string> => {
  const { dev, ino } = await readStatus((await readSavedMemory(dir)).fullPath);
  return `${dev} ${ino}`;
};

export class BaseFolders {
  readonly #dir: string;
  readonly #deps: BaseFolderDeps;

  constructor(dir: string, deps: BaseFolderDeps) {
    this.#dir = dir;
    this.#deps = deps;
  }

  /** Lists the newest folder of each name. */
  async listInService(): Promise<BaseFolder[]> {
    const all = (await foldersIn(this.#dir)).flatMap((folder) => {
      const [, name, kind = "", number] = FOLDER.exec(folder) ?? [];
      const dir = join(this.#dir, folder);
      return name === undefined ? [] : { name, kind, number: Number(number), dir };
    });
    const sorted = all.sort((a, b) => a.number - b.number);
    return [...new Map(sorted.map((folder) => [folder.name, folder])).values()];
  }

  find = async (name: string): Promise<BaseFolder | undefined> =>
    (await this.listInService()).find((folder) => folder.name === name);

  /** Returns the folder and the root filesystem for a new base. The caller holds the name's lock. */
  async allocate(name: string): Promise<{ dir: string; rootfsPath: string }> {
    const rootfsPath = join(this.#dir, PLACEHOLDER.name);
    await makeFolders(this.#dir, 0o700);
    // Never emptied: the base of another class may be booting from it.
    await writeFile(rootfsPath, "", { flag: "a", mode: 0o600 });
    await truncate(rootfsPath, PLACEHOLDER.bytes);
    const { number = 0 } = (await this.find(name)) ?? {};
    return { dir: join(this.#dir, `${name}.${number + 1}`), rootfsPath };
  }

  /** Finds the base that the snapshot in `dir` has links to. Undefined if this host lacks it. */
  async findLinked(dir: string, prefix: string): Promise<string | undefined> {
    const wanted = await identify(dir);
    for (const name of await foldersIn(this.#dir)) {
      const base = join(this.#dir, name);
      if (name.startsWith(prefix) && (await identify(base).catch(() => "")) === wanted) return base;
    }
    return undefined;
  }

  isUsed = (dir: string): Promise<boolean> => exists(join(dir, USED_MARK));

  /** @returns whether the mark is new. Without the mark, a base only gives way more readily. */
  markUsed = (dir: string): Promise<boolean> =>
    writeFile(join(dir, USED_MARK), "", { flag: "wx", mode: 0o600 }).then(
      () => true,
      () => false,
    );

  markNeeded = (dir: string): Promise<void> =>
    writeFile(join(dir, NEEDED_MARK), "", { mode: 0o600 });

  /**
   * Removes the bases that nothing needs. Layers have their own links to a base's memory, so a base
   * that is out of service stays only for the images that still start on it, and link its devices.
   * @param kinds those that this host boots now; undefined if they are unknown
   * @param options.isUrgent keeps no base for later images
   */
  async removeUnused(kinds: readonly string[] | undefined, { isUrgent }: { isUrgent: boolean }) {
    const { format, content, clock } = this.#deps;
    const inService = (await this.listInService()).filter(
      ({ kind }) => kinds?.includes(kind) ?? true,
    );
    const devices = format.stateFiles.filter((name) => name !== MEMORY_FILES.full);
    const counts = { kept: 0, removed: 0 };
    for (const name of await foldersIn(this.#dir)) {
      const dir = join(this.#dir, name);
      const isInService = inService.some((folder) => folder.dir === dir);
      const files = [...devices, ...(isInService ? [MEMORY_FILES.linkedFull, NEEDED_MARK] : [])];
      const uses = files.map((file) =>
        stat(join(dir, file)).then(
          (found) => {
            // A new link, and the removal of a link, both set this time.
            const isRecent = isInService && Math.abs(clock.now() - found.ctimeMs) < UNUSED_MS;
            return (
              content.countUses(found) > 1 || (isRecent && (!isUrgent || file === NEEDED_MARK))
            );
          },
          (error: unknown) => !isNoFile(error),
        ),
      );
      const isKept = (await Promise.all(uses)).includes(true);
      if (!isKept) await rm(dir, { recursive: true, force: true });
      counts[isKept ? "kept" : "removed"]++;
    }
    return counts;
  }
}
