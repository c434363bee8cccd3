/** The memory of a tiny guest, with only the kernel's data by which free pages are found. */
import { findFreePages } from "../../src/runtime/memory/free-pages.ts";

const PAGE = 4_096;
const PAGES = 1_024;
/** The kernel maps the first GiB here. */
const DIRECT_MAP = 0xffff_8000_0000_0000n;
export const KERNEL_AT = {
  root: 0x1000,
  table: 0x2000,
  roots: 0x3000,
  section: 0x3100,
  pages: 0x4000,
};
const FIELDS = { head: 8, order: 40, type: 48, references: 52 };
export const FREE_TYPE = -129;

export const KERNEL_NOTE = `PAGESIZE=4096
SYMBOL(mem_section)=ffff800000003000
SIZE(mem_section)=16
OFFSET(mem_section.section_mem_map)=0
NUMBER(SECTION_SIZE_BITS)=27
SIZE(page)=64
OFFSET(page._refcount)=${FIELDS.references}
OFFSET(page._mapcount)=${FIELDS.type}
OFFSET(page.private)=${FIELDS.order}
OFFSET(page.compound_head)=${FIELDS.head}
NUMBER(PAGE_BUDDY_MAPCOUNT_VALUE)=${FREE_TYPE}
NUMBER(phys_base)=-8192
SYMBOL(init_top_pgt)=ffffffff80003000
NUMBER(pgtable_l5_enabled)=0
`;

export type Descriptors = Readonly<Record<number, Partial<typeof FIELDS>>>;

/** Other pages have no type and no references, like the further pages of any block. */
export function makeKernelMemory(descriptors: Descriptors, note = KERNEL_NOTE): Buffer {
  const { root, table, roots, section, pages } = KERNEL_AT;
  const memory = Buffer.alloc(pages + PAGES * 64);
  memory.write("VMCOREINFO", 12);
  memory.writeUInt32LE(memory.write(note, 24, PAGE - 24), 4);
  memory.writeUInt32LE(table | 1, root + 256 * 8);
  memory.writeUInt32LE(0x81, table);
  memory.writeBigUInt64LE(DIRECT_MAP + BigInt(section), roots);
  memory.writeBigUInt64LE(DIRECT_MAP + BigInt(pages | 7), section);
  for (let page = 0; page < PAGES; page++) {
    for (const [field, value] of Object.entries({ type: -1, ...descriptors[page] }))
      memory.writeInt32LE(value, pages + page * 64 + FIELDS[field as keyof typeof FIELDS]);
  }
  return memory;
}

export async function listFreePages(memory: Buffer, noteAddress = 0): Promise<number[]> {
  const free = await findFreePages({
    from: { fullPath: "/dev/zero", packPaths: [] },
    written: {
      runs: [{ page: 0, count: Math.min(PAGES, Math.floor(memory.length / PAGE)) }],
      read: (page, into) => void memory.copy(into, 0, page * PAGE),
    },
    layout: { pages: PAGES, start: 0, split: PAGES },
    noteAddress,
  });
  return [...free.keys()].filter((page) => free[page]);
}
