/** Converts between the pages of a guest's memory file and the guest's physical addresses. */
import { PAGE_BYTES } from "./saved-memory.ts";

/** The guest's memory continues here when it does not fit below its devices. */
export const UPPER_ADDRESS = 0x1_0000_0000;

export interface MemoryLayout {
  readonly pages: number;
  /** The guest's address of the first page. */
  readonly start: number;
  /** The page at `UPPER_ADDRESS`, or `pages` if the memory ends below. */
  readonly split: number;
}

export const toGuestAddress = ({ start, split }: MemoryLayout, page: number): number =>
  page < split ? start + page * PAGE_BYTES : UPPER_ADDRESS + (page - split) * PAGE_BYTES;

/** Undefined if the guest has no memory at the address. */
export function toMemoryPage({ pages, start, split }: MemoryLayout, address: number) {
  const [first, end, base] =
    address < UPPER_ADDRESS ? [0, split, start] : [split, pages, UPPER_ADDRESS];
  const page = first + Math.floor((address - base) / PAGE_BYTES);
  return page >= first && page < end ? page : undefined;
}
