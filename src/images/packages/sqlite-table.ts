/**
 * Reads the rows of one table from an SQLite database (https://sqlite.org/fileformat.html).
 * Indexes, encodings and changes are left out. The databases of images are untrusted: node:sqlite
 * would parse their schema's SQL in native code, in a call that nothing can limit or interrupt.
 */
const MAGIC = "SQLite format 3\0";
const LEAF = 13;
const INTERIOR = 5;
const SCHEMA_PAGE = 1;
/** Databases of packages have two levels; the pages of a damaged database may form a loop. */
const MAX_PAGES = 1_000_000;

export type Column = Buffer | number | null;

/** @throws RangeError, Error for a damaged database */
export function* readTable(file: Buffer, table: string): Generator<readonly Column[]> {
  if (file.toString("latin1", 0, 16) !== MAGIC) throw new Error("it is not an SQLite database");
  const size = file.readUInt16BE(16);
  const pages = new Pages(file, size === 1 ? 65_536 : size, file[20] ?? 0);
  for (const [type, name, , root] of pages.rows(SCHEMA_PAGE)) {
    if (String(type) !== "table" || String(name) !== table) continue;
    yield* pages.rows(Number(root));
    return;
  }
  throw new Error(`it has no table ${table}`);
}

class Pages {
  readonly #file: Buffer;
  readonly #size: number;
  readonly #usable: number;
  #read = 0;

  constructor(file: Buffer, size: number, reserved: number) {
    if (size < 512) throw new Error("its pages have no valid size");
    this.#file = file;
    this.#size = size;
    this.#usable = size - reserved;
  }

  #page(number: number): Buffer {
    if (++this.#read > MAX_PAGES) throw new Error("its pages form a loop");
    const start = (number - 1) * this.#size;
    const page = this.#file.subarray(start, start + this.#size);
    if (number < 1 || page.length < this.#size) throw new Error(`page ${number} is missing`);
    return page;
  }

  /** Yields the rows of the tree below a page, in order. */
  *rows(number: number, depth = 0): Generator<readonly Column[]> {
    if (depth > 20) throw new Error("its tree is too deep");
    const page = this.#page(number);
    // The first page begins with the header of the file.
    const at = number === 1 ? 100 : 0;
    const type = page[at];
    if (type !== LEAF && type !== INTERIOR) throw new Error(`page ${number} is not a table page`);
    const cells = at + (type === LEAF ? 8 : 12);
    for (let index = 0; index < page.readUInt16BE(at + 3); index++) {
      const cell = page.readUInt16BE(cells + index * 2);
      if (type === INTERIOR) yield* this.rows(page.readUInt32BE(cell), depth + 1);
      else yield parseColumns(this.#payload(page, cell));
    }
    if (type === INTERIOR) yield* this.rows(page.readUInt32BE(at + 8), depth + 1);
  }

  /** Reads a row that may continue on other pages. */
  #payload(page: Buffer, cell: number): Buffer {
    const [length, afterLength] = varint(page, cell);
    const [, start] = varint(page, afterLength);
    const maxLocal = this.#usable - 35;
    if (length <= maxLocal) return page.subarray(start, start + length);
    if (length > this.#file.length) throw new Error("a row is longer than the file");
    const least = Math.floor(((this.#usable - 12) * 32) / 255) - 23;
    const wanted = least + ((length - least) % (this.#usable - 4));
    const here = wanted <= maxLocal ? wanted : least;
    const parts = [page.subarray(start, start + here)];
    let next = page.readUInt32BE(start + here);
    for (let left = length - here; left > 0;) {
      const more = this.#page(next);
      parts.push(more.subarray(4, 4 + Math.min(left, this.#usable - 4)));
      left -= this.#usable - 4;
      next = more.readUInt32BE(0);
    }
    return Buffer.concat(parts);
  }
}

/** Reads a number of 1 to 9 bytes, and where it ends. */
function varint(bytes: Buffer, start: number): [number, number] {
  let value = 0;
  for (let at = start; at < start + 8; at++) {
    const byte = bytes.readUInt8(at);
    value = value * 128 + (byte & 0x7f);
    if (byte < 0x80) return [value, at + 1];
  }
  return [value * 256 + bytes.readUInt8(start + 8), start + 9];
}

const INTEGER_BYTES = [0, 1, 2, 3, 4, 6, 8] as const;

function parseColumns(row: Buffer): Column[] {
  const [end, first] = varint(row, 0);
  const columns: Column[] = [];
  let data = end;
  for (let at = first; at < end;) {
    const [type, next] = varint(row, at);
    at = next;
    const size =
      type >= 12 ? Math.floor((type - 12) / 2) : type === 7 ? 8 : (INTEGER_BYTES[type] ?? 0);
    const bytes = row.subarray(data, data + size);
    data += size;
    if (type >= 12) columns.push(bytes);
    else if (type === 8 || type === 9) columns.push(type - 8);
    else if (type === 0 || type === 7) columns.push(null);
    else columns.push(Number(BigInt.asIntN(size * 8, BigInt(`0x${bytes.toString("hex") || "0"}`))));
  }
  return columns;
}
