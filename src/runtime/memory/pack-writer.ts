/** Writes pages of a guest's memory to a new pack. */
import { open } from "node:fs/promises";
import { setImmediate as nextTurn } from "node:timers/promises";
import { BATCH_PAGES, inBatches, type ReadPages } from "./page-reader.ts";
import { IN_FULL_MEMORY, toLocation, type PageTable } from "./page-table.ts";
import { LAYER_MODE, PAGE_BYTES, type PageRun } from "./saved-memory.ts";

export interface ReadableRun extends PageRun {
  readonly read: ReadPages;
}

/** A saved state of the same memory. */
export interface StoredPages {
  readonly table: PageTable;
  readonly read: ReadPages;
}

export interface NewPack {
  readonly path: string;
  /** The pack's number in the locations of its pages. */
  readonly position: number;
  /** Gets the location of each page. */
  readonly table: PageTable;
  readonly signal?: AbortSignal | undefined;
}

const NOT_STORED = -1;

const locate = ({ table }: StoredPages, page: number): number => table[page] ?? IN_FULL_MEMORY;

/** Gives each page of the run the location of the first stored page that equals it. */
function findStored(
  { page, count }: PageRun,
  content: Buffer,
  states: readonly StoredPages[],
  scratch: Buffer,
): number[] {
  const locations = new Array<number>(count).fill(NOT_STORED);
  for (const [order, state] of states.entries()) {
    const isOpen = (at: number) =>
      locations[at] === NOT_STORED &&
      !states.some(
        (other, before) => before < order && locate(other, page + at) === locate(state, page + at),
      );
    if (!locations.some((_, at) => isOpen(at))) continue;
    state.read(page, scratch.subarray(0, content.length));
    for (let at = 0; at < count; at++) {
      const [start, end] = [at * PAGE_BYTES, (at + 1) * PAGE_BYTES];
      if (isOpen(at) && content.compare(scratch, start, end, start, end) === 0)
        locations[at] = locate(state, page + at);
    }
  }
  return locations;
}

/**
 * Writes the pages that none of the states has at the same address.
 * @param runs ordered by page
 * @returns the number of pages written
 */
export async function writePack(
  { path, position, table, signal }: NewPack,
  runs: readonly ReadableRun[],
  states: readonly StoredPages[] = [],
): Promise<number> {
  await using file = await open(path, "wx", LAYER_MODE);
  const buffer = Buffer.allocUnsafe(BATCH_PAGES * PAGE_BYTES);
  const scratch = Buffer.allocUnsafe(buffer.length);
  let pages = 0;
  for (const batch of inBatches(runs)) {
    signal?.throwIfAborted();
    let filled = 0;
    for (const run of batch) {
      const first = filled;
      const content = buffer.subarray(first, first + run.count * PAGE_BYTES);
      run.read(run.page, content);
      for (const [at, stored] of findStored(run, content, states, scratch).entries()) {
        table[run.page + at] = stored === NOT_STORED ? toLocation(position, pages++) : stored;
        if (stored !== NOT_STORED) continue;
        const start = first + at * PAGE_BYTES;
        // Closes the gaps that stored pages have left.
        if (start !== filled) buffer.copyWithin(filled, start, start + PAGE_BYTES);
        filled += PAGE_BYTES;
      }
    }
    // Unlike `write`, this fails on a full disk instead of writing a part.
    await (filled > 0 ? file.appendFile(buffer.subarray(0, filled)) : nextTurn());
  }
  return pages;
}
