/**
 * Finds the pages that were free when a guest was suspended, as tools for crash dumps do: by the
 * kernel's descriptor of each page. The balloon reports free pages too, but takes up to half a
 * minute, and leaves out small blocks. A guest that falsifies its descriptors loses only own pages.
 */
import { setImmediate as nextTurn } from "node:timers/promises";
import { KernelMemory } from "./kernel-memory.ts";
import type { WrittenMemory } from "./layer-writer.ts";
import { toGuestAddress, toMemoryPage, type MemoryLayout } from "./memory-layout.ts";
import { withMemoryFiles } from "./page-reader.ts";
import { toPageTable } from "./page-table.ts";
import { PAGE_BYTES, type SavedMemory } from "./saved-memory.ts";

/** The kernel's largest free block has 2^10 pages, and each block is aligned to its size. */
const MAX_ORDER = 10;
const GROUP_PAGES = 2 ** MAX_ORDER;
const GROUPS_PER_TURN = 32;
/** The low bits of a section's pointer are flags. These say: present, with descriptors, online. */
const SECTION = { usable: 7n, flags: 63n } as const;
const NO_PAGE_TYPE = -1;

/** The kernel's `struct page`, and where it keeps them. */
class PageDescriptors {
  readonly #kernel: KernelMemory;
  readonly #bytes: number;
  readonly #at: Readonly<Record<"type" | "order" | "references" | "head", number>>;
  readonly #freeType: number;

  constructor(kernel: KernelMemory) {
    this.#kernel = kernel;
    this.#bytes = kernel.numberWithin("SIZE(page)", 56, 128);
    const find = (field: string) =>
      kernel.numberWithin(`OFFSET(page.${field})`, 0, this.#bytes - 4);
    this.#at = {
      type: find("_mapcount"),
      order: find("private"),
      references: find("_refcount"),
      // Newer kernels have renamed this field.
      head: find(kernel.has("OFFSET(page.compound_head)") ? "compound_head" : "compound_info"),
    };
    this.#freeType = Number(BigInt.asIntN(32, kernel.value("NUMBER(PAGE_BUDDY_MAPCOUNT_VALUE)")));
  }

  /** Marks the free pages of the group at that physical address. */
  markFree(address: number, marks: Uint8Array): void {
    const group = this.#readGroup(address);
    if (group === undefined) return;
    const read = (page: number, at: number) => group.readInt32LE(page * this.#bytes + at);
    const { type, order, references, head } = this.#at;
    const isUnused = (page: number, wantedType: number) =>
      read(page, type) === wantedType && read(page, references) === 0 && !(read(page, head) & 1);
    for (let page = 0; page < GROUP_PAGES;) {
      const first = page++;
      if (!isUnused(first, this.#freeType)) continue;
      const count = 2 ** (read(first, order) >>> 0);
      if (count > GROUP_PAGES || first % count !== 0) continue;
      // The guest may have been suspended between setting a block's type and its order.
      while (page < first + count && isUnused(page, NO_PAGE_TYPE)) page++;
      if (page === first + count) marks.fill(1, first, page);
    }
  }

  /** Undefined for memory that is offline. */
  #readGroup(address: number): Buffer | undefined {
    const kernel = this.#kernel;
    const readPointer = (at: bigint) => kernel.read(at, 8).readBigUInt64LE();
    const sectionBytes = BigInt(kernel.numberWithin("SIZE(mem_section)", 8, PAGE_BYTES));
    const perRoot = BigInt(PAGE_BYTES) / sectionBytes;
    const section =
      BigInt(address) >> BigInt(kernel.numberWithin("NUMBER(SECTION_SIZE_BITS)", 22, 32));
    const root = readPointer(kernel.value("SYMBOL(mem_section)") + (section / perRoot) * 8n);
    if (root === 0n) return undefined;
    const field = kernel.value("OFFSET(mem_section.section_mem_map)");
    const map = readPointer(root + (section % perRoot) * sectionBytes + field);
    if ((map & SECTION.usable) !== SECTION.usable) return undefined;
    // The pointer is that of the descriptor which the page at address 0 would have.
    const first = (map & ~SECTION.flags) + BigInt((address / PAGE_BYTES) * this.#bytes);
    return kernel.read(first, GROUP_PAGES * this.#bytes);
  }
}

export interface CapturedMemory {
  /** The memory that the guest was restored from. */
  readonly from: SavedMemory;
  readonly written: WrittenMemory;
  readonly layout: MemoryLayout;
  /** The physical address of the kernel's note VMCOREINFO. */
  readonly noteAddress: number;
}

/**
 * @returns a byte for each page, which is 1 at least for the free pages that a layer would hold
 * @throws UnknownKernel
 */
export function findFreePages({ from, written, layout, noteAddress }: CapturedMemory) {
  const layerRuns = from.layer?.runs ?? [];
  const isWritten = new Uint8Array(layout.pages);
  for (const { page, count } of written.runs) isWritten.fill(1, page, page + count);
  const groups = new Set<number>();
  for (const { page, count } of [...written.runs, ...layerRuns]) {
    for (let first = page - (page % GROUP_PAGES); first < page + count; first += GROUP_PAGES)
      groups.add(first);
  }
  return withMemoryFiles(from, async (readFrom) => {
    const readSaved = readFrom(toPageTable(layerRuns));
    const frame = Buffer.allocUnsafe(PAGE_BYTES);
    const readFrame = (address: number) => {
      const page = toMemoryPage(layout, address);
      if (page === undefined) return undefined;
      (isWritten[page] ? written.read : readSaved)(page, frame);
      return frame;
    };
    const descriptors = new PageDescriptors(new KernelMemory(readFrame, noteAddress));
    const free = new Uint8Array(layout.pages);
    let done = 0;
    for (const first of groups) {
      descriptors.markFree(
        toGuestAddress(layout, first),
        free.subarray(first, first + GROUP_PAGES),
      );
      if (++done % GROUPS_PER_TURN === 0) await nextTurn();
    }
    return free;
  });
}
