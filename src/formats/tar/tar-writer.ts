/** Writes the headers of a tar archive, in GNU's format. */
import type { TarEntry, TarEntryKind } from "./tar-entry.ts";
import { BLOCK_BYTES } from "./tar-header.ts";

const NAME_BYTES = 100;
/** Archives end with two empty blocks. */
export const ARCHIVE_END = Buffer.alloc(2 * BLOCK_BYTES);

const TYPES: Readonly<Record<TarEntryKind, string>> = {
  file: "0",
  hardlink: "1",
  symlink: "2",
  chardev: "3",
  blockdev: "4",
  directory: "5",
  fifo: "6",
};

export const paddingFor = (bytes: number): Buffer =>
  Buffer.alloc((BLOCK_BYTES - (bytes % BLOCK_BYTES)) % BLOCK_BYTES);

/** Writes octal digits, or a binary number where they do not suffice. */
function putNumber(block: Buffer, value: number, at: number, length: number): void {
  const digits = Math.max(0, Math.floor(value)).toString(8);
  if (digits.length < length) {
    block.write(digits.padStart(length - 1, "0"), at, "latin1");
    return;
  }
  let rest = value;
  for (let i = at + length - 1; i > at; i--) {
    block[i] = rest % 256;
    rest = Math.floor(rest / 256);
  }
  block[at] = 0x80;
}

type Header = Pick<TarEntry, "name" | "linkName" | "mode" | "uid" | "gid" | "sizeBytes"> &
  Pick<TarEntry, "mtimeSeconds" | "deviceMajor" | "deviceMinor">;

function headerBlock(entry: Header, type: string): Buffer {
  const block = Buffer.alloc(BLOCK_BYTES);
  block.write(entry.name.slice(0, NAME_BYTES), 0, "latin1");
  putNumber(block, entry.mode, 100, 8);
  putNumber(block, entry.uid, 108, 8);
  putNumber(block, entry.gid, 116, 8);
  putNumber(block, entry.sizeBytes, 124, 12);
  putNumber(block, entry.mtimeSeconds, 136, 12);
  block.fill(" ", 148, 156);
  block.write(type, 156, "latin1");
  block.write(entry.linkName.slice(0, NAME_BYTES), 157, "latin1");
  block.write(type === "x" ? "ustar\u000000" : "ustar  \0", 257, "latin1");
  if (type === "3" || type === "4") {
    putNumber(block, entry.deviceMajor, 329, 8);
    putNumber(block, entry.deviceMinor, 337, 8);
  }
  let sum = 0;
  for (let at = 0; at < BLOCK_BYTES; at++) sum += block[at] as number;
  block.write(`${sum.toString(8).padStart(6, "0")}\0 `, 148, "latin1");
  return block;
}

const NOTHING = { mode: 0, uid: 0, gid: 0, mtimeSeconds: 0, deviceMajor: 0, deviceMinor: 0 };

function longText(text: string, type: "L" | "K"): Buffer[] {
  if (text.length <= NAME_BYTES) return [];
  const content = Buffer.from(`${text}\0`, "latin1");
  const header = { ...NOTHING, name: "././@LongLink", linkName: "", sizeBytes: content.length };
  return [headerBlock(header, type), content, paddingFor(content.length)];
}

/** A record begins with its length, which includes the digits of that length. */
function paxRecord(key: string, value: Uint8Array): Buffer {
  const rest = key.length + value.length + " =\n".length;
  let length = rest;
  while (length !== rest + String(length).length) length++;
  return Buffer.concat([Buffer.from(`${length} ${key}=`, "latin1"), value, Buffer.from("\n")]);
}

/** GNU's format has no place for extended attributes, so they get a PAX header, as in docker. */
function xattrHeader(xattrs: TarEntry["xattrs"] | undefined): Buffer[] {
  if (xattrs === undefined || xattrs.size === 0) return [];
  const content = Buffer.concat(
    [...xattrs].map(([name, value]) => paxRecord(`SCHILY.xattr.${name}`, value)),
  );
  const header = { ...NOTHING, name: "././@PaxHeader", linkName: "", sizeBytes: content.length };
  return [headerBlock(header, "x"), content, paddingFor(content.length)];
}

/** Returns everything that precedes the entry's data. */
export const tarHeaders = (
  entry: Header & Pick<TarEntry, "kind"> & Partial<Pick<TarEntry, "xattrs">>,
): Buffer[] => [
  ...xattrHeader(entry.xattrs),
  ...longText(entry.linkName, "K"),
  ...longText(entry.name, "L"),
  headerBlock(entry, TYPES[entry.kind]),
];

/** Joins the parts of an archive up to a size: a write costs more than a header or a small file. */
export function* joinPieces(parts: Iterable<Buffer>, pieceBytes: number): Generator<Buffer> {
  let joined: Buffer[] = [];
  let bytes = 0;
  for (const part of parts) {
    joined.push(part);
    bytes += part.length;
    if (bytes < pieceBytes) continue;
    yield joined.length === 1 ? part : Buffer.concat(joined);
    [joined, bytes] = [[], 0];
  }
  if (bytes > 0) yield Buffer.concat(joined);
}
