/**
 * Reads pages of saved memory. Reads are synchronous, because they are many and short, and a guest
 * has just used these files. Callers yield to the event loop between batches.
 */
import { readSync } from "node:fs";
import { open, type FileHandle } from "node:fs/promises";
import { countAdjacent, IN_FULL_MEMORY, packAt, packPageAt, type PageTable } from "./page-table.ts";
import { PAGE_BYTES, type PageRun, type SavedMemory } from "./saved-memory.ts";

/** Limits of what is read in one turn of the event loop. */
export const BATCH_PAGES = 256;
const BATCH_RUNS = 64;

/** Fills `into` with the pages from `page` on. */
export type ReadPages = (page: number, into: Buffer) => void;

/** @throws Error when the file ends before `into` is full */
export function readExactly(fd: number, into: Buffer, position: number): void {
  if (readSync(fd, into, 0, into.length, position) !== into.length) {
    throw new Error("the guest's memory could not be read");
  }
}

/** Returns a function that reads each page from its location in the table. */
export type ReadFrom = (table: PageTable) => ReadPages;

/** Keeps the memory's files open during the work. */
export async function withMemoryFiles<T>(
  { fullPath, packPaths }: SavedMemory,
  work: (readFrom: ReadFrom) => Promise<T>,
): Promise<T> {
  const files: FileHandle[] = [];
  try {
    for (const path of [fullPath, ...packPaths]) files.push(await open(path, "r"));
    return await work((table) => (first, into) => {
      for (let done = 0, total = into.length / PAGE_BYTES; done < total;) {
        const page = first + done;
        const location = table[page] ?? IN_FULL_MEMORY;
        const count = countAdjacent(table, page, total - done);
        const part = into.subarray(done * PAGE_BYTES, (done + count) * PAGE_BYTES);
        const from = location === IN_FULL_MEMORY ? page : packPageAt(location);
        readExactly(files[packAt(location) + 1]?.fd ?? -1, part, from * PAGE_BYTES);
        done += count;
      }
    });
  } finally {
    await Promise.all(files.map((file) => file.close()));
  }
}

/** Groups runs into batches, and splits the runs that do not fit. */
export function* inBatches<Run extends PageRun>(runs: Iterable<Run>): Generator<Run[]> {
  let batch: Run[] = [];
  let pages = 0;
  for (const run of runs) {
    for (let done = 0; done < run.count;) {
      const count = Math.min(run.count - done, BATCH_PAGES - pages);
      batch.push({ ...run, page: run.page + done, count });
      done += count;
      pages += count;
      if (pages < BATCH_PAGES && batch.length < BATCH_RUNS) continue;
      yield batch;
      batch = [];
      pages = 0;
    }
  }
  if (batch.length > 0) yield batch;
}
