/**
 * Parses maps of sparse files, which list the data regions between the holes. There are four
 * formats: old GNU (in the header and the following blocks) and GNU's PAX versions 0.0, 0.1 and
 * 1.0.
 */
import { imageError } from "../image-error.ts";
import { BLOCK_BYTES, numberField } from "./tar-header.ts";
import { parsePaxNumber } from "./pax-header.ts";

export interface SparseRegion {
  readonly offset: number;
  readonly length: number;
}

const bad = (path: string, why: string) =>
  imageError("bad_sparse_map", `the sparse map of a layer entry ${why}`, { path });

/**
 * @param archivedBytes size of the file's data in the archive, which must be the sum of the regions
 * @throws AppError image_refused (bad_sparse_map) unless the regions are sorted, don't overlap and
 * end within the file
 */
export function checkSparseMap(
  regions: readonly SparseRegion[],
  realBytes: number,
  archivedBytes: number,
  path: string,
): void {
  let at = 0;
  let total = 0;
  for (const { offset, length } of regions) {
    if (offset < at) throw bad(path, "has regions out of order");
    at = offset + length;
    total += length;
    if (at > realBytes) throw bad(path, "exceeds the file's size");
  }
  if (total !== archivedBytes) throw bad(path, "does not match the data in the archive");
}

/**
 * Reads up to `slots` entries in the old GNU format (offset and length of 12 bytes each).
 * @returns true if the list ends here
 */
export function readOldSparse(
  buffer: Buffer,
  start: number,
  slots: number,
  into: SparseRegion[],
  path: string,
): boolean {
  for (let slot = 0; slot < slots; slot++) {
    const at = start + slot * 24;
    if (buffer[at] === 0) return true;
    const offset = numberField(buffer, at, 12, "sparse offset", path);
    const length = numberField(buffer, at + 12, 12, "sparse length", path);
    if (offset < 0 || length < 0) throw bad(path, "has a negative number");
    into.push({ offset, length });
  }
  return false;
}

/** PAX 0.0 and 0.1: a list of alternating offsets and lengths. */
export function pairSparse(numbers: readonly string[], path: string): SparseRegion[] {
  if (numbers.length % 2 !== 0) throw bad(path, "has an odd count of numbers");
  const regions: SparseRegion[] = [];
  for (let i = 0; i < numbers.length; i += 2) {
    const offset = parsePaxNumber(numbers[i] as string);
    const length = parsePaxNumber(numbers[i + 1] as string);
    if (offset === undefined || length === undefined) throw bad(path, "has a malformed number");
    regions.push({ offset, length });
  }
  return regions;
}

/**
 * PAX 1.0: the map precedes the data as decimal lines, beginning with their count, padded to a
 * block.
 */
export class SparseMapReader {
  readonly #lines: string[] = [];
  #line = "";
  #expected: number | undefined;
  readonly #maxBytes: number;
  readonly #path: string;
  /** Number of bytes read so far. */
  bytes = 0;

  constructor(maxBytes: number, path: string) {
    this.#maxBytes = maxBytes;
    this.#path = path;
  }

  /** Reads one block. @returns the regions once the map is complete */
  block(buffer: Buffer, start: number): SparseRegion[] | undefined {
    this.bytes += BLOCK_BYTES;
    if (this.bytes > this.#maxBytes) throw bad(this.#path, "is longer than the limit");
    for (let i = start; i < start + BLOCK_BYTES; i++) {
      const byte = buffer[i] as number;
      if (byte !== 10) {
        this.#line += String.fromCharCode(byte);
        if (this.#line.length > 20) throw bad(this.#path, "has a malformed number");
        continue;
      }
      if (this.#expected === undefined) {
        const count = parsePaxNumber(this.#line);
        if (count === undefined) throw bad(this.#path, "has a malformed count");
        this.#expected = count * 2;
      } else this.#lines.push(this.#line);
      this.#line = "";
      if (this.#lines.length === this.#expected) return pairSparse(this.#lines, this.#path);
    }
    return undefined;
  }
}
