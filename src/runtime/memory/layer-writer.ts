/**
 * Writes memory layers. A layer never rests on another layer: its index has all pages that differ
 * from the full memory. It links the packs of earlier layers that are worth keeping, and writes at
 * most two packs. The changed pages get the first, and the pages from other packs the second,
 * because pages that have outlasted a save are likely to outlast the next.
 */
import { rename, rm } from "node:fs/promises";
import { join } from "node:path";
import { linkOrCopy } from "../../system/files/file-copy.ts";
import type { MemoryDigests } from "./memory-digests.ts";
import { chooseKeptPacks } from "./pack-plan.ts";
import { writePack, type NewPack } from "./pack-writer.ts";
import { withMemoryFiles, type ReadFrom, type ReadPages } from "./page-reader.ts";
import { IN_FULL_MEMORY, findEnd, toPageTable, toRuns, type PageTable } from "./page-table.ts";
import {
  MEMORY_FILES,
  memoryPackName,
  toTemplateLayer,
  writeIndex,
  type LayerRun,
  type MemoryLayer,
  type MemoryPack,
  type PageRun,
  type SavedMemory,
} from "./saved-memory.ts";

const NEW_PACKS = { changed: "memory.changed", copied: "memory.copied" } as const;

/** The pages that a guest has written since it was restored. */
export interface WrittenMemory {
  readonly runs: readonly PageRun[];
  readonly read: ReadPages;
}

export interface LayerInput {
  /** The memory that the guest was restored from. */
  readonly from: SavedMemory;
  /** The guest's previous save, over the same full memory. Its packs must be intact. */
  readonly previous?: SavedMemory | undefined;
  readonly written: WrittenMemory;
  /**
   * Not 0 for each page that the guest has reported as free at some time before it was suspended.
   * Unless the guest has written such a page again, its content does not matter.
   */
  readonly dropped?: Uint8Array;
  /** Not 0 for pages that were free when the guest was suspended. */
  readonly free?: Uint8Array | undefined;
  /** Marks the packs as a template's. */
  readonly isOfTemplate?: boolean | undefined;
  /** Existing folder without saved memory. */
  readonly to: string;
  readonly digests: MemoryDigests;
  readonly signal?: AbortSignal | undefined;
}

interface PackFile {
  readonly pack: MemoryPack;
  readonly path: string;
  readonly isNew?: boolean;
}

function filterPages(runs: readonly PageRun[], isKept: (page: number) => boolean): PageRun[] {
  const kept: PageRun[] = [];
  for (const run of runs) {
    for (let end = run.page; end < run.page + run.count; end++) {
      const page = end;
      while (end < run.page + run.count && isKept(end)) end++;
      if (end > page) kept.push({ page, count: end - page });
    }
  }
  return kept;
}

/** Adds the memory's packs to `files`, unless they are there. @returns its runs in these files */
function addPacks(files: PackFile[], memory: SavedMemory | undefined): LayerRun[] {
  const positions = (memory?.layer?.packs ?? []).map((pack, at) => {
    const known = files.findIndex((file) => file.pack.digest === pack.digest);
    return known < 0 ? files.push({ pack, path: memory?.packPaths[at] ?? "" }) - 1 : known;
  });
  return renumber(memory?.layer?.runs ?? [], positions);
}

const renumber = (runs: readonly LayerRun[], positions: readonly number[]): LayerRun[] =>
  runs.map(({ page, count, pack, packPage }) => {
    return { page, count, pack: positions[pack] ?? 0, packPage };
  });

/**
 * Saves a guest's memory as a layer. Flushes nothing; after a failure the caller removes `to`.
 * @throws Error, or the signal's reason
 */
export async function writeLayer(input: LayerInput): Promise<MemoryLayer> {
  const { from, to, digests, signal } = input;
  const full = await digests.describeFullMemory(from);
  const files: PackFile[] = [];
  const origin = addPacks(files, from);
  const originPacks = files.length;
  const previous = addPacks(files, input.previous);
  const table = toPageTable(origin, Math.max(findEnd(origin), findEnd(input.written.runs)));
  const addPack = async (name: string, write: (pack: NewPack) => Promise<number>) => {
    const path = join(to, name);
    const pages = await write({ path, position: files.length, table, signal });
    if (pages > 0)
      files.push({ pack: { digest: await digests.digestFile(path), pages }, path, isNew: true });
  };
  const earlier = [...files];
  const paths = { fullPath: from.fullPath, packPaths: earlier.map(({ path }) => path) };
  await withMemoryFiles(paths, async (readFrom) => {
    const layers = { origin, previous, originPacks };
    await addPack(NEW_PACKS.changed, (pack) => writeChanged(pack, input, layers, readFrom));
    const copied = listCopied(earlier, table);
    const read = readFrom(table);
    const runs = copied.map(({ page, count }) => ({ page, count, read }));
    if (runs.length > 0) await addPack(NEW_PACKS.copied, (pack) => writePack(pack, runs));
  });
  const layer = { ...full, ...(await placePacks(files, toRuns(table), to)) };
  await linkOrCopy(from.fullPath, join(to, MEMORY_FILES.linkedFull));
  const marked = input.isOfTemplate === true ? toTemplateLayer(layer) : layer;
  await writeIndex(to, marked);
  return marked;
}

interface EarlierLayers {
  readonly origin: readonly LayerRun[];
  readonly previous: readonly LayerRun[];
  /** The positions below this number are those of the origin's packs. */
  readonly originPacks: number;
}

/** Writes the pages that no earlier layer has. The pack's table begins as that of the origin. */
function writeChanged(
  pack: NewPack,
  { written, dropped = new Uint8Array(), free = new Uint8Array() }: LayerInput,
  { origin, previous, originPacks }: EarlierLayers,
  readFrom: ReadFrom,
): Promise<number> {
  const { table } = pack;
  const states = [previous, origin, []].map((runs) => {
    const table = toPageTable(runs);
    return { table, read: readFrom(table) };
  });
  const unused = filterPages(origin, (page) => Boolean(dropped[page] || free[page]));
  for (const { page, count } of [...written.runs, ...unused])
    table.fill(IN_FULL_MEMORY, page, page + count);
  // The previous save may have copied unwritten pages, which must not be copied at every save.
  const moved = filterPages(
    previous.filter((run) => run.pack >= originPacks),
    (page) => (table[page] ?? IN_FULL_MEMORY) !== IN_FULL_MEMORY,
  );
  const readOrigin = readFrom(table);
  const runs = [
    ...filterPages(written.runs, (page) => !free[page]).map(({ page, count }) => {
      return { page, count, read: written.read };
    }),
    ...moved.map(({ page, count }) => ({ page, count, read: readOrigin })),
  ].sort((a, b) => a.page - b.page);
  return writePack(pack, runs, states);
}

/** Lists the pages that lie in those earlier packs which the new layer does not link. */
function listCopied(earlier: readonly PackFile[], table: PageTable): LayerRun[] {
  const runs = toRuns(table);
  const uses = earlier.map(({ pack }) => ({ pack, usedPages: 0 }));
  for (const { pack, count } of runs) {
    const use = uses[pack];
    if (use !== undefined) use.usedPages += count;
  }
  const kept = chooseKeptPacks(uses);
  const isCopied = uses.map((use) => !kept.includes(use));
  return runs.filter(({ pack }) => isCopied[pack]);
}

/** Gives the packs that have pages of the layer their names in the folder. */
async function placePacks(files: readonly PackFile[], runs: readonly LayerRun[], to: string) {
  const used = new Set(runs.map(({ pack }) => pack));
  // A new pack may equal an earlier pack.
  const packs = new Map<string, MemoryPack>();
  for (const [position, { pack, path, isNew = false }] of files.entries()) {
    if (!used.has(position) || packs.has(pack.digest)) continue;
    packs.set(pack.digest, pack);
    await (isNew ? rename : linkOrCopy)(path, join(to, memoryPackName(pack.digest)));
  }
  for (const name of Object.values(NEW_PACKS)) await rm(join(to, name), { force: true });
  const digests = [...packs.keys()];
  const positions = files.map(({ pack }) => digests.indexOf(pack.digest));
  return { packs: [...packs.values()], runs: renumber(runs, positions) };
}
