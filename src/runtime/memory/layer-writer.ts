/**
 * Writes memory layers. A layer never rests on another one: its index has all pages that differ
 * from the full memory. It links the packs of an earlier layer that are worth keeping, and writes
 * one new pack.
 */
import { open, rename, rm } from "node:fs/promises";
import { join } from "node:path";
import { setImmediate as nextTurn } from "node:timers/promises";
import { linkOrCopy } from "../../system/files/file-copy.ts";
import type { MemoryDigests } from "./memory-digests.ts";
import { BATCH_PAGES, inBatches, withPages, type ReadPages } from "./page-reader.ts";
import { IN_FULL_MEMORY, toLocation, toPageTable, toRuns, type PageTable } from "./page-table.ts";
import {
  LAYER_MODE,
  MAX_PACKS,
  MEMORY_FILES,
  PAGE_BYTES,
  memoryPackName,
  writeIndex,
  type MemoryLayer,
  type MemoryPack,
  type PageRun,
  type SavedMemory,
} from "./saved-memory.ts";

/** A pack is kept while at least half of it and this many pages are in use. Others are merged. */
const MIN_KEPT_PAGES = 512;
const MAX_KEPT_PACKS = 3;
const NEW_PACK = "memory.new";

/** The pages that a guest has written since it was restored. */
export interface WrittenMemory {
  readonly runs: readonly PageRun[];
  readonly read: ReadPages;
}

interface Target {
  /** Existing folder without saved memory. */
  readonly to: string;
  readonly digests: MemoryDigests;
  readonly signal?: AbortSignal | undefined;
}

export interface LayerInput extends Target {
  /** The memory that the guest was restored from. */
  readonly from: SavedMemory;
  readonly written: WrittenMemory;
  /**
   * Not 0 for each page that the guest has reported as free at some time before it was suspended.
   * Unless the guest has written such a page again, its content does not matter.
   */
  readonly dropped?: Uint8Array;
  /** Not 0 for pages that were free when the guest was suspended. */
  readonly free?: Uint8Array | undefined;
}

function withoutFreePages(runs: readonly PageRun[], free: Uint8Array): PageRun[] {
  const kept: PageRun[] = [];
  for (const run of runs) {
    for (let end = run.page; end < run.page + run.count; end++) {
      const page = end;
      while (end < run.page + run.count && !free[end]) end++;
      if (end > page) kept.push({ page, count: end - page });
    }
  }
  return kept;
}

/**
 * Saves a guest's memory as a layer. Flushes nothing; after a failure the caller removes `to`.
 * @throws Error, or the signal's reason
 */
export async function writeLayer(input: LayerInput): Promise<MemoryLayer> {
  const { from, dropped = new Uint8Array(), free = new Uint8Array() } = input;
  const written = { runs: withoutFreePages(input.written.runs, free), read: input.written.read };
  const full = await input.digests.describeFullMemory(from);
  const unchanged = toPageTable(full.memoryPages, from.layer?.runs ?? []);
  for (const { page, count } of written.runs) unchanged.fill(IN_FULL_MEMORY, page, page + count);
  for (const marks of [dropped, free]) {
    for (let page = 0; page < marks.length; page++)
      if (marks[page]) unchanged[page] = IN_FULL_MEMORY;
  }
  const kept = choosePacks(from.layer?.packs ?? [], unchanged);
  return compose({ ...input, full, written, unchanged, reused: keepPacks(from, kept) });
}

/**
 * Writes the memory `from` again, as a layer that links the packs of `earlier` wherever they have
 * the same pages. A node that has `earlier` then lacks only the index and one pack.
 * @throws Error when the two have different full files
 */
export async function writeLayerAfter(
  input: Target & { readonly from: SavedMemory; readonly earlier: SavedMemory },
): Promise<MemoryLayer> {
  const { from, earlier, digests } = input;
  const full = await digests.describeFullMemory(from);
  if ((await digests.describeFullMemory(earlier)).fullDigest !== full.fullDigest) {
    throw new Error("the two layers have different bases");
  }
  const unchanged = toPageTable(full.memoryPages, from.layer?.runs ?? []);
  const kept = [...earlier.packPaths.keys()].slice(0, MAX_PACKS - 1);
  const written = { runs: [], read: () => undefined };
  return compose({ ...input, full, written, unchanged, reused: keepPacks(earlier, kept) });
}

/** Returns the positions of the packs to keep, the most used first. */
function choosePacks(packs: readonly MemoryPack[], unchanged: PageTable): number[] {
  if (packs.length === 0) return [];
  const used = packs.map(({ pages }, position) => ({ position, pages, live: 0 }));
  for (const { pack, count } of toRuns(unchanged)) {
    const source = used[pack];
    if (source !== undefined) source.live += count;
  }
  return used
    .filter(({ pages, live }) => live >= Math.max(MIN_KEPT_PAGES, pages / 2))
    .sort((a, b) => b.live - a.live)
    .slice(0, MAX_KEPT_PACKS)
    .map(({ position }) => position);
}

/**
 * Returns the memory with only the packs at these positions, and the full memory in place of the
 * others.
 */
function keepPacks(memory: SavedMemory, positions: readonly number[]): SavedMemory {
  const { fullPath, layer, packPaths } = memory;
  if (layer === undefined) return memory;
  const runs = layer.runs.flatMap(({ page, count, pack, packPage }) =>
    positions.includes(pack) ? { page, count, pack: positions.indexOf(pack), packPage } : [],
  );
  const packs = positions.flatMap((at) => layer.packs[at] ?? []);
  const paths = positions.flatMap((at) => packPaths[at] ?? []);
  return { fullPath, layer: { ...layer, packs, runs }, packPaths: paths };
}

interface Composition extends Target {
  readonly full: Omit<MemoryLayer, "packs" | "runs">;
  readonly from: SavedMemory;
  readonly written: WrittenMemory;
  /** Where `from` has the pages that are not written. */
  readonly unchanged: PageTable;
  /** Has the packs that the new layer may link. */
  readonly reused: SavedMemory;
}

async function compose(input: Composition): Promise<MemoryLayer> {
  const { full, from, written, unchanged, reused, to, digests } = input;
  const packs = [...(reused.layer?.packs ?? [])];
  const linked = toRuns(unchanged).map(({ page, count, pack, packPage }) => {
    const digest = from.layer?.packs[pack]?.digest;
    return { page, count, pack: packs.findIndex((pack) => pack.digest === digest), packPage };
  });
  const table = toPageTable(
    full.memoryPages,
    linked.filter(({ pack }) => pack >= 0),
  );
  const beneath = toPageTable(full.memoryPages, reused.layer?.runs ?? []);
  const path = join(to, NEW_PACK);
  const pages = await withPages(from, unchanged, (readFrom) =>
    withPages(reused, beneath, (readBeneath) => {
      const candidates = [
        ...written.runs.map(({ page, count }) => ({ page, count, read: written.read })),
        ...linked.flatMap(({ page, count, pack }) =>
          pack < 0 ? { page, count, read: readFrom } : [],
        ),
      ].sort((a, b) => a.page - b.page);
      const pack = { path, position: packs.length, signal: input.signal };
      return writePack(pack, candidates, { table: beneath, read: readBeneath }, table);
    }),
  );
  if (pages > 0) packs.push({ digest: await digests.digestFile(path), pages });

  // A pack may have no page left, and the new pack may equal a linked one.
  const runs = toRuns(table);
  const names = packs.map(({ digest }) => memoryPackName(digest));
  const used = [...new Set(runs.map(({ pack }) => names.indexOf(names[pack] ?? "")))];
  for (const position of used) {
    const [source, target] = [reused.packPaths[position], join(to, names[position] ?? "")];
    await (source === undefined ? rename(path, target) : linkOrCopy(source, target));
  }
  await rm(path, { force: true });
  await linkOrCopy(from.fullPath, join(to, MEMORY_FILES.linkedFull));
  const positions = names.map((name) => used.indexOf(names.indexOf(name)));
  const layer: MemoryLayer = {
    ...full,
    packs: used.flatMap((position) => packs[position] ?? []),
    runs: runs.map(({ page, count, pack, packPage }) => {
      return { page, count, pack: positions[pack] ?? 0, packPage };
    }),
  };
  await writeIndex(to, layer);
  return layer;
}

/**
 * Writes the candidates that differ from the pages beneath them, and enters all into `table`.
 * @returns the number of pages written
 */
async function writePack(
  { path, position, signal }: { path: string; position: number; signal: AbortSignal | undefined },
  candidates: readonly (PageRun & { readonly read: ReadPages })[],
  beneath: { readonly table: PageTable; readonly read: ReadPages },
  table: PageTable,
): Promise<number> {
  const file = await open(path, "wx", LAYER_MODE);
  try {
    const buffer = Buffer.allocUnsafe(BATCH_PAGES * PAGE_BYTES);
    const other = Buffer.allocUnsafe(buffer.length);
    let pages = 0;
    for (const batch of inBatches(candidates)) {
      signal?.throwIfAborted();
      let filled = 0;
      for (const { page, count, read } of batch) {
        const run = buffer.subarray(filled, filled + count * PAGE_BYTES);
        read(page, run);
        beneath.read(page, other.subarray(0, run.length));
        for (let at = 0; at < count; at++) {
          const [start, end] = [at * PAGE_BYTES, (at + 1) * PAGE_BYTES];
          if (run.compare(other, start, end, start, end) === 0) {
            table[page + at] = beneath.table[page + at] ?? IN_FULL_MEMORY;
            continue;
          }
          // Closes the gaps that equal pages have left.
          if (run.byteOffset + start !== buffer.byteOffset + filled)
            run.copy(buffer, filled, start, end);
          filled += PAGE_BYTES;
          table[page + at] = toLocation(position, pages++);
        }
      }
      // Unlike `write`, this fails on a full disk instead of writing a part.
      await (filled > 0 ? file.appendFile(buffer.subarray(0, filled)) : nextTurn());
    }
    return pages;
  } finally {
    await file.close();
  }
}
