/**
 * Parses a 512-byte header block: ustar (POSIX.1-1988), GNU and the old V7 format. Fields are read
 * as Go's archive/tar reads them, so docker, skopeo and umoci see the same entries.
 */
import { imageError } from "../image-error.ts";

export const BLOCK_BYTES = 512;

export interface TarHeader {
  readonly type: string;
  readonly name: string;
  readonly linkName: string;
  readonly mode: number;
  readonly uid: number;
  readonly gid: number;
  readonly size: number;
  readonly mtime: number;
  readonly deviceMajor: number;
  readonly deviceMinor: number;
}

/** Reports whether the 512 bytes from `offset` on are zero. Two such blocks end an archive. */
export function isZeroBlock(buffer: Buffer, offset: number): boolean {
  for (let i = offset; i < offset + BLOCK_BYTES; i++) if (buffer[i] !== 0) return false;
  return true;
}

/**
 * Reports whether the header's checksum is right. Some old writers summed signed bytes, so both
 * sums are accepted.
 */
export function hasValidChecksum(buffer: Buffer, offset: number): boolean {
  let sum = 0;
  for (let i = offset; i < offset + BLOCK_BYTES; i++) sum += buffer[i] as number;
  // The checksum's own field counts as spaces.
  for (let i = offset + 148; i < offset + 156; i++) sum += 32 - (buffer[i] as number);
  const stored = parseOctal(buffer, offset + 148, 8);
  if (stored === sum) return true;
  const block = buffer.subarray(offset, offset + BLOCK_BYTES);
  const negative = block.filter((byte, at) => byte >= 128 && (at < 148 || at >= 156));
  return stored === sum - 256 * negative.length;
}

/** @throws AppError image_refused (bad_number) */
export function parseTarHeader(buffer: Buffer, offset: number): TarHeader {
  const magic = buffer.toString("latin1", offset + 257, offset + 265);
  const posix = magic.startsWith("ustar\0");
  const extended = posix || magic === "ustar  \0";
  const hasPrefix = posix || (extended && isOldGoPrefix(buffer, offset));
  const prefix = hasPrefix ? textField(buffer, offset + 345, prefixBytes(buffer, offset)) : "";
  const short = textField(buffer, offset, 100);
  const name = prefix === "" ? short : `${prefix}/${short}`;
  const number = (field: string, at: number, length: number): number =>
    numberField(buffer, offset + at, length, field, name);
  const type = String.fromCharCode(buffer[offset + 156] as number);
  const device = extended && (type === "3" || type === "4");
  return {
    type,
    name,
    linkName: textField(buffer, offset + 157, 100),
    mode: number("mode", 100, 8),
    uid: number("uid", 108, 8),
    gid: number("gid", 116, 8),
    size: number("size", 124, 12),
    mtime: number("mtime", 136, 12),
    deviceMajor: device ? number("device major", 329, 8) : 0,
    deviceMinor: device ? number("device minor", 337, 8) : 0,
  };
}

/** The star format has times after a prefix of 131 bytes, and is marked by a trailer. */
function prefixBytes(buffer: Buffer, offset: number): number {
  return buffer.toString("latin1", offset + 508, offset + 512) === "tar\0" ? 131 : 155;
}

/**
 * Go before 1.8, and so docker before 17.03, wrote a prefix into GNU headers, where access and
 * change time belong. A prefix is recognised by not being a valid time.
 */
function isOldGoPrefix(buffer: Buffer, offset: number): boolean {
  const first = buffer[offset + 345] as number;
  if (first === 0 || first >= 0x80) return false;
  const areTimes = [345, 357].every((at) => {
    const isBinary = (buffer[offset + at] as number) >= 0x80;
    return isBinary || parseOctal(buffer, offset + at, 12) !== undefined;
  });
  return !areTimes && /^[\0-\x7f]*$/.test(textField(buffer, offset + 345, 155));
}

/** Reads a text field up to the first NUL. Some writers leave old bytes behind it. */
function textField(buffer: Buffer, start: number, length: number): string {
  const end = start + length;
  let stop = start;
  while (stop < end && buffer[stop] !== 0) stop++;
  return buffer.toString("latin1", start, stop);
}

/**
 * Parses octal digits between spaces, up to a NUL, or a GNU base-256 number (first bit set, two's
 * complement).
 * @throws AppError image_refused (bad_number)
 */
export function numberField(
  buffer: Buffer,
  start: number,
  length: number,
  field: string,
  path: string,
): number {
  const first = buffer[start] as number;
  const value =
    first >= 0x80 ? parseBase256(buffer, start, length) : parseOctal(buffer, start, length);
  if (value === undefined || !Number.isSafeInteger(value)) {
    throw imageError("bad_number", `the ${field} of a layer entry is not a usable number`, {
      path,
    });
  }
  return value;
}

function parseBase256(buffer: Buffer, start: number, length: number): number {
  // Bit 6 of the first byte is the sign. The marker bit is not part of the number.
  let value = (buffer[start] as number) & 0x7f;
  if (value >= 0x40) value -= 0x80;
  for (let i = start + 1; i < start + length; i++) value = value * 256 + (buffer[i] as number);
  return value;
}

function parseOctal(buffer: Buffer, start: number, length: number): number | undefined {
  const end = start + length;
  let at = start;
  while (at < end && (buffer[at] === 32 || buffer[at] === 0)) at++;
  let value = 0;
  let negative = false;
  // Some old writers store times before 1970 as "-" and octal digits.
  if (buffer[at] === 45 && at < end) {
    negative = true;
    at++;
  }
  for (; at < end; at++) {
    const digit = (buffer[at] as number) - 48;
    if (digit < 0 || digit > 7) break;
    value = value * 8 + digit;
  }
  for (; at < end && buffer[at] !== 0; at++) if (buffer[at] !== 32) return undefined;
  return negative ? -value : value;
}
