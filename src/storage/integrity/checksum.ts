/** Checks a part of a LevelDB file against its checksum, and corrects a flipped bit in memory. */
import { crc32c, crc32cFlippedBit } from "../../domain/index.ts";

/** LevelDB stores a checksum rotated, and with this number added. */
const MASK = 0xa282ead8;
const masked = (crc: number): number => (((crc >>> 15) | (crc << 17)) + MASK) >>> 0;
const unmasked = (stored: number): number => ((stored - MASK) >>> 17) | ((stored - MASK) << 15);

/** Offsets of the bytes that a checksum covers, and of the checksum. */
export interface Summed {
  readonly start: number;
  readonly end: number;
  readonly sumAt: number;
}

export class CheckedFile {
  readonly bytes: Buffer;
  /** Offsets of the bytes that now differ from those on the disk. */
  readonly corrected: number[] = [];

  constructor(bytes: Buffer) {
    this.bytes = bytes;
  }

  matches(part: Summed): boolean {
    return masked(this.#sum(part)) === this.bytes.readUInt32LE(part.sumAt);
  }

  /** Reports whether the part matches its checksum, after the correction of at most one bit. */
  repair(part: Summed): boolean {
    const sum = this.#sum(part);
    const stored = () => this.bytes.readUInt32LE(part.sumAt);
    if (this.tryBits(part.sumAt, 4, () => masked(sum) === stored())) return true;
    const bit = crc32cFlippedBit(sum ^ unmasked(stored()), part.end - part.start);
    if (bit === undefined) return false;
    this.corrected.push(this.#flip(part.start, bit));
    return true;
  }

  /**
   * Reports whether the predicate is true, if necessary after flipping one bit of a short field.
   */
  tryBits(start: number, length: number, predicate: () => boolean): boolean {
    if (predicate()) return true;
    for (let bit = 0; bit < length * 8; bit++) {
      const at = this.#flip(start, bit);
      if (predicate()) {
        this.corrected.push(at);
        return true;
      }
      this.#flip(start, bit);
    }
    return false;
  }

  #sum({ start, end }: Summed): number {
    return ~crc32c(0xffffffff, this.bytes, start, end);
  }

  #flip(start: number, bit: number): number {
    const at = start + (bit >>> 3);
    this.bytes.writeUInt8(this.bytes.readUInt8(at) ^ (1 << (bit & 7)), at);
    return at;
  }
}
