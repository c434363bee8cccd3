/**
 * Finds files in the data folder that no record, fact or row mentions: leftovers of crashes, failed
 * removals and abandoned downloads. They are reported at once, and removed when they have not
 * changed for a while, because a file may be about to get its record. A file that may exist nowhere
 * else is never removed by age, as its record may be lost. An operator has to remove it by name.
 */
import { lstatSync, renameSync } from "node:fs";
import { lstat, readdir, rm } from "node:fs/promises";
import { dirname, join } from "node:path";
import { errorText, KeyedLock, type Orphan } from "../../../domain/index.ts";
import { makeFolders, syncFolder } from "../../../system/durable.ts";
import type { NodeDeps } from "../deps/node-deps.ts";

/** One folder of the data folder, and how to recognise its known content. */
export interface LayoutEntry {
  /** Path below the data folder, such as `artifacts/partial`. */
  readonly folder: string;
  /** Synchronous, so that nothing can happen between the check and the removal. */
  readonly isKnown: (name: string) => boolean;
  /** Reason why the entry is never removed by age, or undefined. */
  readonly whyKept?: (name: string) => string | undefined;
  /**
   * Entries that changed within this time are not reported, because they may be about to get their
   * row.
   */
  readonly quietMs?: number;
  /** Shortest time to keep an entry, whatever the grace period is. */
  readonly leastMs?: number;
  /** Reports whether an orphan needs no grace period, because it can always be made again. */
  readonly isDueAtOnce?: (name: string) => boolean;
}

export interface OrphanDeps extends NodeDeps<"nodeId" | "clock" | "log" | "dataDir"> {
  /** Folder on the same filesystem that is emptied at the start. */
  readonly workDir: string;
  readonly layout: readonly LayoutEntry[];
  readonly graceMs: number;
  /** Loads what `isKnown`, and on request `whyKept`, need and can't read synchronously. */
  readonly prepare?: (withReasons: boolean) => Promise<void>;
  readonly onSwept?: (folder: string, bytes: number) => void;
  /** @throws AppError while nothing may be removed */
  readonly assertRemovable?: () => void;
}

export interface Orphans {
  /** Lists the orphans, and when each is removed. */
  find(): Promise<Orphan[]>;
  /** Removes the orphans that are due, and lists all. `urgent` shortens the grace period. */
  sweep(options?: { urgent?: boolean }): Promise<Orphan[]>;
  /**
   * Removes a reported orphan by its path, such as `templates/snap-1`, even if there is a reason to
   * keep it. Returns undefined if the path does not exist or is no orphan.
   */
  drop(path: string): Promise<Orphan | undefined>;
  /** Result of the last scan, for metrics. */
  latest(): readonly Orphan[];
}

/** Grace period when the disk is nearly full: longer than any rename, row or first chunk takes. */
const URGENT_MS = 10 * 60_000;
const DEPTH = 4;
/** Due date of entries that are kept. Every date parser accepts it. */
const NEVER = "9999-12-31T23:59:59.999Z";

interface Extent {
  readonly bytes: number;
  readonly changedMs: number;
}

/** Returns the bytes on disk, and the latest change in the tree. */
async function measure(path: string, depth = DEPTH): Promise<Extent> {
  const found = await lstat(path);
  let bytes = found.blocks * 512;
  let changedMs = found.ctimeMs;
  if (!found.isDirectory() || depth === 0) return { bytes, changedMs };
  for (const name of await readdir(path)) {
    const inside = await measure(join(path, name), depth - 1);
    bytes += inside.bytes;
    changedMs = Math.max(changedMs, inside.changedMs);
  }
  return { bytes, changedMs };
}

export function createOrphans(deps: OrphanDeps): Orphans {
  const { clock, dataDir, log, layout } = deps;
  let last: readonly Orphan[] = [];
  let counter = 0;
  const lock = new KeyedLock();

  /** Milliseconds until the entry is removed; negative when it is due. */
  const leftMs = (entry: LayoutEntry, name: string, changedMs: number, urgent: boolean): number => {
    if (entry.isDueAtOnce?.(name) === true) return 0;
    const graceMs = urgent ? Math.min(deps.graceMs, URGENT_MS) : deps.graceMs;
    return changedMs + Math.max(entry.leastMs ?? 0, graceMs) - clock.now();
  };

  const inspect = async (entry: LayoutEntry, name: string): Promise<Orphan | undefined> => {
    try {
      const { bytes, changedMs } = await measure(join(dataDir, entry.folder, name));
      if (entry.quietMs !== undefined && clock.now() - changedMs < entry.quietMs) return undefined;
      const kept = entry.whyKept?.(name);
      const dueMs = clock.now() + leftMs(entry, name, changedMs, false);
      return {
        node_id: deps.nodeId,
        folder: entry.folder,
        name,
        bytes,
        changed_at: new Date(changedMs).toISOString(),
        due_at: kept === undefined ? new Date(dueMs).toISOString() : NEVER,
        ...(kept === undefined ? {} : { kept }),
        removed: false,
      };
    } catch {
      // The entry was removed or changed meanwhile, so it is no orphan.
      return undefined;
    }
  };
  const scanAll = async (withReasons = true): Promise<Orphan[]> => {
    await deps.prepare?.(withReasons);
    const found: Orphan[] = [];
    for (const entry of layout) {
      const names = await readdir(join(dataDir, entry.folder)).catch(() => []);
      for (const name of names.sort()) {
        const orphan = entry.isKnown(name) ? undefined : await inspect(entry, name);
        if (orphan !== undefined) found.push(orphan);
      }
    }
    // Mostly there is no orphan, and no reason is needed.
    return withReasons || found.length === 0 ? found : scanAll();
  };

  /** Renames the entry synchronously, so that nothing can intervene, and then removes it. */
  const remove = async (entry: LayoutEntry, orphan: Orphan, isMeant = false): Promise<Orphan> => {
    const path = join(dataDir, entry.folder, orphan.name);
    const trashDir = join(deps.workDir, "swept");
    await makeFolders(trashDir, 0o700);
    const target = join(trashDir, String(++counter));
    try {
      deps.assertRemovable?.();
      if (entry.isKnown(orphan.name)) return orphan;
      if (!isMeant && entry.whyKept?.(orphan.name) !== undefined) return orphan;
      if (lstatSync(path).ctimeMs > Date.parse(orphan.changed_at) + 1) return orphan;
      renameSync(path, target);
    } catch (error) {
      return { ...orphan, error: errorText(error) };
    }
    await syncFolder(dirname(path));
    await rm(target, { recursive: true, force: true });
    const { kept: _over, ...removed } = orphan;
    const { folder, name, bytes } = removed;
    log.warn("orphan files were removed", { folder, name, bytes });
    deps.onSwept?.(folder, bytes);
    return { ...removed, removed: true };
  };

  const sweep = async (urgent: boolean): Promise<Orphan[]> => {
    const swept: Orphan[] = [];
    for (const orphan of await scanAll()) {
      const entry = layout.find(({ folder }) => folder === orphan.folder);
      if (entry === undefined) continue;
      const left = leftMs(entry, orphan.name, Date.parse(orphan.changed_at), urgent);
      const isDue = orphan.kept === undefined && left <= 0;
      swept.push(isDue ? await remove(entry, orphan) : orphan);
    }
    last = swept.filter(({ removed }) => !removed);
    return swept;
  };
  const drop = async (path: string): Promise<Orphan | undefined> => {
    const isMeant = ({ folder, name }: Orphan) => `${folder}/${name}` === path;
    const orphan = (await scanAll()).find(isMeant);
    const entry = layout.find(({ folder }) => folder === orphan?.folder);
    if (orphan === undefined || entry === undefined) return undefined;
    return remove(entry, orphan, true);
  };
  const withLock = <T>(work: () => Promise<T>): Promise<T> => lock.run("orphans", work);

  return {
    latest: () => last,
    find: () => withLock(async () => [...(last = await scanAll(false))]),
    sweep: ({ urgent = false } = {}) => withLock(() => sweep(urgent)),
    drop: (path) => withLock(() => drop(path)),
  };
}
