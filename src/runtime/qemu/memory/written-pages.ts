/**
 * Lists the pages of its memory that a guest has written. A sandbox maps its snapshot's memory
 * files copy-on-write, so its memory equals these files except for the written pages. The kernel
 * tells which they are: they no longer belong to a file (Linux
 * Documentation/admin-guide/mm/pagemap.rst). QEMU's own record of written pages, used for
 * migration, is unsuitable: under TCG it misses some.
 */
import { readSync } from "node:fs";
import { open, stat, type FileHandle } from "node:fs/promises";
import { basename } from "node:path";
import { setImmediate as nextTurn } from "node:timers/promises";
import { LRUCache } from "lru-cache";
import { DamagedFile } from "../../../domain/index.ts";
import { startTicks } from "../../../system/processes/process-id.ts";
import {
  MEMORY_FILES,
  PAGE_BYTES,
  type PageRun,
  type SavedMemory,
} from "../../memory/saved-memory.ts";
import { scanWrittenPages } from "./page-scan.ts";
import { readMaps, type FileMapping } from "../process/process-maps.ts";

/** Flags in the upper half of a page's entry: in memory, on swap, in a file or shared. */
const ENTRY = { present: 0x8000_0000, swapped: 0x4000_0000, file: 0x2000_0000 } as const;
const ENTRY_BYTES = 8;
/** Most of a machine's memory is offline or untouched, and is skipped in blocks of this size. */
const BLOCK_PAGES = 2_048;
/** The entries of one read fit into a processor's cache. */
const READ_PAGES = 32 * BLOCK_PAGES;
/** Read in one turn of the event loop, which takes a few milliseconds. */
const TURN_PAGES = 8 * READ_PAGES;

interface GrowingRun {
  readonly page: number;
  count: number;
}

export interface GuestMemory {
  /** Where it begins in QEMU's process. */
  readonly address: number;
  readonly bytes: number;
  /** How much of it is mapped from packs. */
  readonly layerBytes: number;
}

export class WrittenPages {
  readonly address: number;
  readonly memoryPages: number;
  readonly #pagemap: FileHandle;

  private constructor({ address, bytes }: GuestMemory, pagemap: FileHandle) {
    this.address = address;
    this.memoryPages = bytes / PAGE_BYTES;
    this.#pagemap = pagemap;
  }

  /** @throws Error when the process does not map that memory as a whole */
  static async open(pid: number, memory: SavedMemory): Promise<WrittenPages> {
    const found = await findGuestMemory(pid, memory);
    return new WrittenPages(found, await open(`/proc/${pid}/pagemap`, "r"));
  }

  /** Lists the pages written until now, in their order. */
  async list(): Promise<PageRun[]> {
    const runs = scanWrittenPages(this.#pagemap.fd, this.address, this.memoryPages);
    if (runs === undefined) return this.readEntries();
    // The scan finds nothing in a process that has ended.
    this.#read(Buffer.alloc(ENTRY_BYTES), 0);
    return runs;
  }

  /** Like `list`, for kernels that cannot scan. Takes some milliseconds for each GiB. */
  async readEntries(): Promise<PageRun[]> {
    const buffer = Buffer.allocUnsafeSlow(READ_PAGES * ENTRY_BYTES);
    const runs: GrowingRun[] = [];
    for (let first = 0; first < this.memoryPages; first += READ_PAGES) {
      const entries = buffer.subarray(0, (this.memoryPages - first) * ENTRY_BYTES);
      if (first % TURN_PAGES === 0) await nextTurn();
      this.#read(entries, first);
      addWrittenRuns(runs, entries, first);
    }
    return runs;
  }

  /** Synchronous, because a suspended guest would wait for the thread pool at every read. */
  #read(entries: Buffer, firstPage: number): void {
    const at = (this.address / PAGE_BYTES + firstPage) * ENTRY_BYTES;
    // The file of a process that has ended is empty, as if no page had been written.
    if (readSync(this.#pagemap.fd, entries, 0, entries.length, at) !== entries.length)
      throw new Error("the guest's pages could not be listed");
  }

  close(): Promise<void> {
    return this.#pagemap.close();
  }
}

/** A page of a file that the kernel is moving counts as swapped, which only costs a comparison. */
const isWritten = (entry: number): boolean =>
  (entry & ENTRY.swapped) !== 0 || ((entry & ENTRY.present) !== 0 && (entry & ENTRY.file) === 0);

function addWrittenRuns(runs: GrowingRun[], entries: Buffer, firstPage: number): void {
  const halves = new Uint32Array(entries.buffer);
  const pages = entries.length / ENTRY_BYTES;
  for (let first = 0; first < pages; first += BLOCK_PAGES) {
    const end = Math.min(pages, first + BLOCK_PAGES);
    const block = entries.subarray(first * ENTRY_BYTES, end * ENTRY_BYTES);
    const isUniform = block.subarray(ENTRY_BYTES).equals(block.subarray(0, -ENTRY_BYTES));
    if (isUniform && !isWritten(halves[first * 2 + 1] ?? 0)) continue;
    for (let at = first; at < end; at++) {
      if (!isWritten(halves[at * 2 + 1] ?? 0)) continue;
      const [last, page] = [runs.at(-1), firstPage + at];
      if (last !== undefined && last.page + last.count === page) last.count++;
      else runs.push({ page, count: 1 });
    }
  }
}

/** A process never moves its guest's memory, and listing a layer's mappings takes milliseconds. */
const located = new LRUCache<string, GuestMemory>({ max: 4_096 });

/**
 * @param read the process's mappings, if the caller has read them
 * @throws Error when the process does not map that memory as a whole
 */
export async function findGuestMemory(
  pid: number,
  memory: SavedMemory,
  read?: readonly FileMapping[],
): Promise<GuestMemory> {
  const [full, packs] = await Promise.all([
    stat(memory.fullPath, { bigint: true }),
    Promise.all(memory.packPaths.map((path) => stat(path, { bigint: true }))),
  ]);
  const packInodes = packs.map(({ ino }) => ino);
  const key = [pid, await startTicks(pid), full.ino, full.size, ...packInodes].join();
  const known = located.get(key);
  if (known !== undefined) return known;
  const mappings = read ?? readMaps(pid);
  try {
    const found = locateMemory(mappings, full.ino, packInodes, Number(full.size));
    located.set(key, found);
    return found;
  } catch (cause) {
    throw new DamagedFile(memory.fullPath, "or one of its packs is not mapped as expected", cause);
  }
}

/** @throws Error unless private mappings of these inodes fill one range of `bytes` */
export function locateMemory(
  all: readonly FileMapping[],
  full: bigint,
  packs: readonly bigint[],
  bytes: number,
): GuestMemory {
  const mappings = all.filter(
    ({ inode, path, isShared }) =>
      // A library on another filesystem may have the same inode.
      !isShared && [full, ...packs].includes(inode) && basename(path).startsWith(MEMORY_FILES.full),
  );
  const address = mappings[0]?.address ?? 0;
  let [mapped, layerBytes] = [0, 0];
  for (const mapping of mappings) {
    if (
      mapping.address !== address + mapped ||
      (mapping.inode === full && mapping.offset !== mapped)
    )
      break;
    mapped += mapping.bytes;
    if (mapping.inode !== full) layerBytes += mapping.bytes;
  }
  if (mapped === 0 || mapped !== bytes)
    throw new Error("the guest's memory is not mapped as expected");
  return { address, bytes, layerBytes };
}
