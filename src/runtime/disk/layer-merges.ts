/** Merges layers of a disk. The disk may be in use, and may even change its folder meanwhile. */
import { hash } from "node:crypto";
import { link } from "node:fs/promises";
import { join } from "node:path";
import type { FreeingEffort } from "../../domain/index.ts";
import { keepsWholeExtents } from "../../system/file-systems.ts";
import {
  createDiskFolder,
  findAdjacent,
  isLayer,
  isOverlay,
  toLayerEntry,
  toNames,
  type Disk,
  type DiskEntry,
  type DiskLocation,
} from "./disk-folder.ts";
import { parseLayerName } from "./layer-file.ts";
import { measureUse } from "./layer-use.ts";
import { LayeredDisks, type DiskDeps } from "./layered-disks.ts";
import { mergeToLayer } from "./merge-files.ts";
import {
  findLeastFreedBytes,
  isWorthFreeing,
  isWorthTrimming,
  planMerge,
  type MergePlan,
  type PlanOptions,
} from "./merge-plan.ts";

export interface PreparedMerge {
  /** The names of the layers that it replaces. */
  readonly replaced: readonly string[];
  /** The names of the layers right above those, without which the result lacks clusters. */
  readonly above: readonly string[];
  readonly result: DiskEntry;
  /** The hidden data that becomes free. None does while another disk has the replaced layer. */
  readonly freedBytes: number;
}

export interface MergeOptions extends PlanOptions {
  /** A new folder on the disk's file system, which the caller removes after `commitMerge`. */
  readonly scratchDir: string;
  /** Runs the work that writes the result. */
  readonly withSpace: <T>(plan: MergePlan, work: () => Promise<T>) => Promise<T>;
  readonly signal: AbortSignal;
}

/** Equal layers give an equal result, on every node. */
export const deriveSalt = (files: readonly DiskEntry[]): string =>
  hash("sha256", toNames(files).join());

/** The topmost adjacent layers. A damaged layer keeps its digest, by which it can be repaired. */
function findMergeable({ deps }: LayeredDisks, { files }: Disk): DiskEntry[] {
  const isUsable = (file: DiskEntry) =>
    isLayer(file) && !deps.content.isSuspect(parseLayerName(file.name));
  const rest = files.slice(Math.max(0, files.findIndex(isUsable)));
  const end = rest.findIndex((file) => !isUsable(file));
  return end < 0 ? rest : rest.slice(0, end);
}

/** Lists the layers that are large enough to have data that is worth freeing. */
export const listLargeLayers = ({ files }: Disk, effort: FreeingEffort): DiskEntry[] =>
  files.filter(({ bytes = 0 }) => bytes > findLeastFreedBytes(effort));

/** Reports whether sealing the overlay of a running guest would let a trim or a copy free space. */
export function hasDiscardedMuch(
  disks: LayeredDisks,
  location: DiskLocation,
  effort: FreeingEffort,
): Promise<boolean> {
  return disks.read(location, async (disk) => {
    const [overlays, layers] = [disk.files.filter(isOverlay), findMergeable(disks, disk)];
    const measure = (files: readonly DiskEntry[]) =>
      measureUse(disks.deps, { ...disk, files }, { countsOverwrites: effort === "full" });
    const uses = (await measure([...overlays, ...layers])).slice(overlays.length);
    if (!uses.some((use) => isWorthFreeing(use, effort))) return false;
    // A layer whose rewriting waits for space is no reason to add another.
    const sealed = await measure(layers);
    return uses.some(
      (use, at) =>
        isWorthFreeing(use, effort) && use.visibleBytes < (sealed[at]?.visibleBytes ?? 0),
    );
  });
}

/** Lists the layers that are worth trimming, each after the layers above it, from the bottom. */
export function listTrims(
  disks: LayeredDisks,
  location: DiskLocation,
  effort: FreeingEffort,
): Promise<DiskEntry[][]> {
  return disks.read(location, async (disk) => {
    const files = findMergeable(disks, disk);
    if (listLargeLayers({ ...disk, files: files.slice(1) }, effort).length === 0) return [];
    // A trim renames its layer, which the layers above it do not depend on.
    return (await measureUse(disks.deps, { ...disk, files }))
      .flatMap((use, at) => (isWorthTrimming(use, effort) ? [files.slice(0, at + 1)] : []))
      .reverse();
  });
}

/**
 * Writes the layer of the next merge that is worth its cost. Does not change the disk.
 * @throws DamagedFile, errors of the disk, or the signal's reason
 */
export async function prepareMerge(
  disks: LayeredDisks,
  location: DiskLocation,
  { scratchDir, withSpace, signal, ...options }: MergeOptions,
): Promise<PreparedMerge | undefined> {
  const plan = await disks.read(location, async (disk) => {
    const [files, { sizeBytes }] = [findMergeable(disks, disk), disk];
    if (files.length < 2) return undefined;
    const countsHoles = await keepsWholeExtents(location.dir);
    const uses = await measureUse(disks.deps, { sizeBytes, files }, { countsHoles });
    const found = planMerge(uses, options);
    if (found === undefined) return undefined;
    await createDiskFolder(scratchDir, { sizeBytes, files });
    const use = found.freesSpace ? uses[found.start] : undefined;
    return { ...found, freedBytes: use?.isShared === false ? use.dataBytes - use.visibleBytes : 0 };
  });
  if (plan === undefined) return undefined;
  return disks.read({ dir: scratchDir, flatFiles: [] }, async ({ sizeBytes, files: all }) => {
    const files = all.slice(plan.start, plan.end);
    const mask = {
      files: plan.freesSpace ? all.slice(0, plan.start) : [],
      keeps: "visible",
    } as const;
    const path = join(scratchDir, "merged");
    const input = { files, sizeBytes, mask, salt: deriveSalt(files), signal };
    const layer = await withSpace(plan, () => mergeToLayer(disks.deps, input, path));
    const stored = await linkIntact(disks.deps, layer.digest, join(scratchDir, "stored"), signal);
    const isInherited = files.every((file) => file.isInherited === true);
    return {
      replaced: toNames(files),
      above: toNames(mask.files),
      result: { ...toLayerEntry(stored ?? path, layer), isInherited },
      freedBytes: plan.freedBytes,
    };
  });
}

/** Another fork may have made the layer already. */
async function linkIntact(
  { content, readManifest }: DiskDeps,
  digest: string,
  to: string,
  signal: AbortSignal,
) {
  const stored = await content.find(digest);
  if (stored === undefined) return undefined;
  const found = await link(stored.path, to)
    .then(() => readManifest(to, { signal }))
    .catch(() => undefined);
  return found?.digest === digest ? to : undefined;
}

/** Does nothing if the disk no longer has the layers, as after a rollback. */
export async function commitMerge(
  disks: LayeredDisks,
  location: DiskLocation,
  { replaced, above, result }: PreparedMerge,
): Promise<void> {
  const needed = [...above, ...replaced];
  await disks.update(location, ({ sizeBytes, files }) => {
    const start = findAdjacent(files, needed);
    if (start < 0) return undefined;
    return { sizeBytes, files: files.toSpliced(start + above.length, replaced.length, result) };
  });
}
