/** Says for each page of a guest's memory where it is stored. */
import type { LayerRun, PageRun } from "./saved-memory.ts";

/** The location of every page that is in the full memory. */
export const IN_FULL_MEMORY = 0;
/** Leaves numbers for 31 packs: those of two layers, and the new packs of a third. */
const PACK_PAGES = 2 ** 27;

/** Pages that follow each other in a pack have locations that follow each other. */
export const toLocation = (pack: number, packPage: number): number =>
  (pack + 1) * PACK_PAGES + packPage;
/** -1 for the full memory. */
export const packAt = (location: number): number => Math.floor(location / PACK_PAGES) - 1;
export const packPageAt = (location: number): number => location % PACK_PAGES;

/** The location of each page. The pages after its end are in the full memory. */
export type PageTable = Uint32Array;

/** Returns the page after the last of the runs. Most of a machine's memory is offline, and follows that. */
export const findEnd = (runs: readonly PageRun[]): number =>
  runs.reduce((end, { page, count }) => Math.max(end, page + count), 0);

export function toPageTable(runs: readonly LayerRun[], pages = findEnd(runs)): PageTable {
  const table = new Uint32Array(pages);
  for (const { page, count, pack, packPage } of runs) {
    const first = toLocation(pack, packPage);
    for (let at = 0; at < count; at++) table[page + at] = first + at;
  }
  return table;
}

/** Counts the pages from `page` on, up to `limit`, that one read of one file gives. */
export function countAdjacent(table: PageTable, page: number, limit: number): number {
  const first = table[page] ?? IN_FULL_MEMORY;
  const step = first === IN_FULL_MEMORY ? 0 : 1;
  let count = 1;
  while (count < limit && (table[page + count] ?? IN_FULL_MEMORY) === first + count * step) count++;
  return count;
}

export function toRuns(table: PageTable): LayerRun[] {
  const runs: LayerRun[] = [];
  for (let page = 0; page < table.length;) {
    const location = table[page] ?? IN_FULL_MEMORY;
    if (location === IN_FULL_MEMORY) {
      page++;
      continue;
    }
    const count = countAdjacent(table, page, table.length - page);
    runs.push({ page, count, pack: packAt(location), packPage: packPageAt(location) });
    page += count;
  }
  return runs;
}
