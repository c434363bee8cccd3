/**
 * Checks LevelDB's logs and manifests. They consist of blocks of 32 KiB with fragments of records:
 * checksum (4 bytes), length (2), type (1), data.
 */
import type { CheckedFile, Summed } from "./checksum.ts";
import { Cursor } from "./cursor.ts";

const BLOCK_BYTES = 32 * 1024;
const HEAD_BYTES = 7;
const TYPES = { full: 1, first: 2, last: 4 } as const;
const SECTOR_BYTES = 512;

export interface LogContent {
  /** The fragments of each record, up to the first that can't be read. */
  readonly records: readonly (readonly Buffer[])[];
  /**
   * Set if valid fragments follow the unreadable fragment. Otherwise that is a write that a crash
   * has cut off.
   */
  readonly gap?: {
    readonly at: number;
    /** True if it has a sector of zeros, as a power failure leaves among unflushed writes. */
    readonly isHole: boolean;
  };
}

/** Returns the logs among the names of a catalog's files, oldest first. */
export const listLogs = (names: readonly string[]): string[] =>
  names
    .filter((name) => /^\d+\.log$/.test(name))
    .sort((a, b) => Number.parseInt(a, 10) - Number.parseInt(b, 10));

/** LevelDB numbers its operations. A log's record begins with its first number, and their count. */
export function readSequences(record: readonly Buffer[]): { first: number; next: number } {
  const head = new Cursor(Buffer.concat(record, 12));
  const first = head.fixed(8);
  return { first, next: first + head.fixed(4) };
}

const nextMultiple = (at: number, size: number): number => at - (at % size) + size;

function fragmentAt({ bytes }: CheckedFile, at: number): Summed | undefined {
  const end = at + HEAD_BYTES + bytes.readUInt16LE(at + 4);
  const fits = end <= Math.min(bytes.length, nextMultiple(at, BLOCK_BYTES));
  return fits ? { start: at + HEAD_BYTES - 1, end, sumAt: at } : undefined;
}

function isValidAt(file: CheckedFile, at: number): boolean {
  const type = file.bytes.readUInt8(at + HEAD_BYTES - 1);
  const fragment = type >= TYPES.full && type <= TYPES.last ? fragmentAt(file, at) : undefined;
  return fragment !== undefined && file.matches(fragment);
}

function repairFragmentAt(file: CheckedFile, at: number): Summed | undefined {
  // The checksum does not cover the length.
  const isValid = file.tryBits(at + 4, 2, () => isValidAt(file, at));
  const fragment = fragmentAt(file, at);
  return fragment !== undefined && (isValid || file.repair(fragment)) ? fragment : undefined;
}

function gapAt(file: CheckedFile, at: number): Pick<LogContent, "gap"> {
  const { bytes } = file;
  let next = at + 1;
  while (next + HEAD_BYTES <= bytes.length && !isValidAt(file, next)) next++;
  if (next + HEAD_BYTES > bytes.length) return {};
  let isHole = false;
  for (let from = at; from < next; from = nextMultiple(from, SECTOR_BYTES)) {
    isHole ||= bytes.subarray(from, nextMultiple(from, SECTOR_BYTES)).every((byte) => byte === 0);
  }
  return { gap: { at, isHole } };
}

export function checkLog(file: CheckedFile): LogContent {
  const records: Buffer[][] = [];
  let parts: Buffer[] = [];
  for (let at = 0; at + HEAD_BYTES <= file.bytes.length;) {
    const fragment = repairFragmentAt(file, at);
    if (fragment === undefined) return { records, ...gapAt(file, at) };
    const type = file.bytes[fragment.start];
    if (type === TYPES.full || type === TYPES.first) parts = [];
    parts.push(file.bytes.subarray(fragment.start + 1, fragment.end));
    if (type === TYPES.full || type === TYPES.last) records.push(parts);
    const blockEnd = nextMultiple(at, BLOCK_BYTES);
    at = blockEnd - fragment.end < HEAD_BYTES ? blockEnd : fragment.end;
  }
  return { records };
}
