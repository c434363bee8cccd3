/**
 * Checks a table of LevelDB. Its footer points to two blocks that list all the others. Each block
 * is followed by its kind of compression (1 byte) and a checksum (4).
 */
import type { CheckedFile, Summed } from "./checksum.ts";
import { Cursor } from "./cursor.ts";

const FOOTER_BYTES = 48;
const MAGIC = Buffer.from("57fb808b247547db", "hex");
const SNAPPY = 1;

function readHandle(cursor: Cursor): Summed {
  const start = cursor.varint();
  const end = start + cursor.varint() + 1;
  return { start, end, sumAt: end };
}

/** Decodes Snappy. The input has passed its checksum. */
function uncompress(packed: Buffer): Buffer {
  const input = new Cursor(packed);
  const output = Buffer.alloc(input.varint());
  for (let at = 0; !input.isDone;) {
    const tag = input.fixed(1);
    const [kind, rest] = [tag & 3, tag >> 2];
    if (kind === 0) {
      // Literals of an index are a few bytes long, too few for a native copy.
      const length = 1 + (rest < 60 ? rest : input.fixed(rest - 59));
      for (const end = Math.min(at + length, output.length); at < end; at++) {
        output[at] = input.fixed(1);
      }
      continue;
    }
    const end = at + (kind === 1 ? 4 + (rest & 7) : 1 + rest);
    const back = kind === 1 ? (rest >> 3) * 256 + input.fixed(1) : input.fixed(kind === 2 ? 2 : 4);
    for (; at < end; at++) output[at] = output[at - back] ?? 0;
  }
  return output;
}

function* listedIn(bytes: Buffer, { start, end }: Summed): Iterable<Summed> {
  const stored = bytes.subarray(start, end - 1);
  const block = bytes[end - 1] === SNAPPY ? uncompress(stored) : stored;
  // The rows are followed by offsets for searching, and the count of those.
  const rows = new Cursor(block.subarray(0, -4 * (1 + block.readUInt32LE(block.length - 4))));
  while (!rows.isDone) {
    const [, keyBytes] = [rows.varint(), rows.varint(), rows.varint()];
    rows.skip(keyBytes);
    yield readHandle(rows);
  }
}

/** Returns the offset of the first damage that can't be corrected, if there is any. */
export function checkTable(file: CheckedFile): number | undefined {
  const { bytes } = file;
  const footerAt = bytes.length - FOOTER_BYTES;
  if (footerAt < 0) return 0;
  const lists = () => {
    const footer = new Cursor(bytes.subarray(footerAt));
    return [readHandle(footer), readHandle(footer)] as const;
  };
  // The footer has no checksum, but its two blocks lie right before it.
  const fits = () => {
    const [meta, index] = lists();
    const isInPlace = meta.sumAt + 4 === index.start && index.sumAt + 4 === footerAt;
    return isInPlace && MAGIC.equals(bytes.subarray(-MAGIC.length));
  };
  const isValid = () => fits() && lists().every((list) => file.matches(list));
  if (!fits() && !file.tryBits(footerAt, FOOTER_BYTES, isValid)) return footerAt;
  for (const list of lists()) {
    if (!file.repair(list)) return list.start;
    for (const block of listedIn(bytes, list)) if (!file.repair(block)) return block.start;
  }
  return undefined;
}
