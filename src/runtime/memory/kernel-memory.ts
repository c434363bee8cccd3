/**
 * Reads the kernel's data from the memory of a suspended guest. Linux describes its layout for
 * crash dumps, in the note VMCOREINFO (Documentation/admin-guide/kdump/vmcoreinfo.rst). The guest
 * controls every value here, so each read stays within its own memory, and each loop is bounded.
 */
import { PAGE_BYTES } from "./saved-memory.ts";

/** The guest's kernel does not describe itself as expected. */
export class UnknownKernel extends Error {}

/** Returns the page at a physical address of the guest. Undefined if it has no memory there. */
export type ReadFrame = (address: number) => Buffer | undefined;

const NOTE = { name: "VMCOREINFO\0", nameAt: 12, textAt: 24, maxBytes: 65_536 } as const;
/** The address at which amd64 maps the kernel's image. */
const KERNEL_MAP = 0xffff_ffff_8000_0000n;
const PAGE_BITS = 12n;
const LEVEL_BITS = 9n;
const ADDRESS_MASK = 0xffff_ffff_f000n;

interface PageTables {
  readonly root: bigint;
  readonly addressBits: bigint;
  /** Whether an entry above the last level maps memory, and not another table. */
  readonly isBlock: (entry: bigint) => boolean;
}

export class KernelMemory {
  readonly #readFrame: ReadFrame;
  readonly #values: ReadonlyMap<string, string>;
  readonly #tables: PageTables;
  /** Entries of the page tables, by their physical address. */
  readonly #entries = new Map<bigint, bigint>();

  /** @throws UnknownKernel, as all methods do */
  constructor(readFrame: ReadFrame, noteAddress: number) {
    this.#readFrame = readFrame;
    const header = this.#readPhysical(BigInt(noteAddress), NOTE.textAt);
    const bytes = header.readUInt32LE(4);
    if (!header.toString("latin1", NOTE.nameAt).startsWith(NOTE.name) || bytes > NOTE.maxBytes)
      throw new UnknownKernel("the kernel's note is missing");
    const text = this.#readPhysical(BigInt(noteAddress + NOTE.textAt), bytes).toString("latin1");
    this.#values = new Map(text.split("\n").map((line) => line.split("=", 2) as [string, string]));
    this.numberWithin("PAGESIZE", PAGE_BYTES, PAGE_BYTES);
    this.#tables = this.#findTables();
  }

  has = (name: string): boolean => this.#values.has(name);

  /** Returns a value of the note, such as `SIZE(page)`. */
  value(name: string): bigint {
    const text = (name.startsWith("SYMBOL") ? "0x" : "") + (this.#values.get(name) ?? "");
    if (!/^(-?\d{1,20}|0x[\da-f]{1,16})$/.test(text))
      throw new UnknownKernel(`the kernel's note lacks ${name}`);
    return BigInt(text);
  }

  numberWithin(name: string, least: number, most: number): number {
    const value = Number(this.value(name));
    if (value < least || value > most) throw new UnknownKernel(`${name} is ${value}`);
    return value;
  }

  /** Reads at a virtual address of the kernel. */
  read(address: bigint, bytes: number): Buffer {
    return this.#readPages(address, bytes, (at) => this.#translate(at));
  }

  #findTables(): PageTables {
    if (this.has("NUMBER(kimage_voffset)")) {
      return {
        root: this.value("SYMBOL(swapper_pg_dir)") - this.value("NUMBER(kimage_voffset)"),
        addressBits: BigInt(64 - this.numberWithin("NUMBER(TCR_EL1_T1SZ)", 12, 25)),
        isBlock: (entry) => (entry & 2n) === 0n,
      };
    }
    return {
      root: this.value("SYMBOL(init_top_pgt)") - KERNEL_MAP + this.value("NUMBER(phys_base)"),
      addressBits: this.value("NUMBER(pgtable_l5_enabled)") === 0n ? 48n : 57n,
      isBlock: (entry) => (entry & 0x80n) !== 0n,
    };
  }

  #translate(virtual: bigint): bigint {
    const { root, addressBits, isBlock } = this.#tables;
    const address = BigInt.asUintN(Number(addressBits), virtual);
    let table = root;
    let shift = PAGE_BITS + ((addressBits - PAGE_BITS - 1n) / LEVEL_BITS) * LEVEL_BITS;
    for (; ; shift -= LEVEL_BITS) {
      const at = table + BigInt.asUintN(Number(LEVEL_BITS), address >> shift) * 8n;
      const entry = this.#entries.get(at) ?? this.#readPhysical(at, 8).readBigUInt64LE();
      this.#entries.set(at, entry);
      if ((entry & 1n) === 0n) throw new UnknownKernel("an address of the kernel is not mapped");
      table = entry & ADDRESS_MASK;
      if (shift === PAGE_BITS || isBlock(entry))
        return ((table >> shift) << shift) + BigInt.asUintN(Number(shift), address);
    }
  }

  #readPhysical(address: bigint, bytes: number): Buffer {
    return this.#readPages(address, bytes, (at) => at);
  }

  #readPages(address: bigint, bytes: number, toPhysical: (address: bigint) => bigint): Buffer {
    const result = Buffer.allocUnsafe(bytes);
    for (let done = 0; done < bytes;) {
      const physical = Number(BigInt.asUintN(64, toPhysical(address + BigInt(done))));
      const offset = physical % PAGE_BYTES;
      const page = this.#readFrame(physical - offset);
      if (page === undefined) throw new UnknownKernel("an address lies outside of the memory");
      done += page.copy(result, done, offset);
    }
    return result;
  }
}
