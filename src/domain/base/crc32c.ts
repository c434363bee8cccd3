/**
 * CRC-32C (Castagnoli, RFC 3720 §12.1) as ext4 uses it: without the final inversion, and with a
 * given seed. Values are signed until they are returned, because V8 allocates larger numbers.
 */
const TABLE = makeTable();

function shifted(crc: number): number {
  return crc & 1 ? (crc >>> 1) ^ 0x82f63b78 : crc >>> 1;
}

/** Entry `256 * k + n` is the remainder of the byte `n` with `k` zero bytes after it. */
function makeTable(): Int32Array {
  const table = new Int32Array(8 * 256);
  for (let n = 0; n < 256; n++) {
    let crc = n;
    for (let bit = 0; bit < 8; bit++) crc = shifted(crc);
    table[n] = crc;
  }
  for (let n = 256; n < table.length; n++) {
    const before = table[n - 256] as number;
    table[n] = (before >>> 8) ^ (table[before & 0xff] as number);
  }
  return table;
}

/** Returns the remainder of a little-endian word with `zeros` zero bytes after it. */
function wordRemainder(word: number, zeros: 0 | 4): number {
  const first = zeros * 256;
  return (
    (TABLE[first + 768 + (word & 0xff)] as number) ^
    (TABLE[first + 512 + ((word >>> 8) & 0xff)] as number) ^
    (TABLE[first + 256 + ((word >>> 16) & 0xff)] as number) ^
    (TABLE[first + (word >>> 24)] as number)
  );
}

const addWord = (crc: number, word: number): number => wordRemainder(crc ^ word, 0);

/** Shorter inputs are summed byte by byte, which needs no view. */
const VIEW_BYTES = 32;

/** Continues `seed` over the bytes from `start` to `end`. A new checksum begins with 0xffffffff. */
export function crc32c(seed: number, bytes: Uint8Array, start = 0, end = bytes.length): number {
  let crc = seed | 0;
  let at = start;
  const wordsEnd = Math.min(end, bytes.length) - 8;
  if (wordsEnd - at >= VIEW_BYTES) {
    const view = new DataView(bytes.buffer, bytes.byteOffset, bytes.length);
    for (; at <= wordsEnd; at += 8) {
      const high = wordRemainder(view.getInt32(at + 4, true), 0);
      crc = high ^ wordRemainder(crc ^ view.getInt32(at, true), 4);
    }
  }
  for (; at < end; at++) {
    crc = (crc >>> 8) ^ (TABLE[(crc ^ (bytes[at] as number)) & 0xff] as number);
  }
  return crc >>> 0;
}

/** Checksum over 32-bit numbers in little-endian order. */
export const crc32cWords = (seed: number, ...words: number[]): number =>
  words.reduce(addWord, seed) >>> 0;

/**
 * Finds the one bit whose flip explains a wrong checksum. In less than 256 MiB each bit changes the
 * checksum in its own way, and two bits never change it as one does.
 * @param difference the XOR of the right and the wrong checksum
 * @returns the bit's number, where 0 is the lowest bit of the first byte
 */
export function crc32cFlippedBit(difference: number, lengthBytes: number): number | undefined {
  for (let bit = lengthBytes * 8 - 1, effect = 1; bit >= 0; bit--) {
    effect = shifted(effect);
    if ((effect ^ difference) === 0) return bit;
  }
  return undefined;
}
