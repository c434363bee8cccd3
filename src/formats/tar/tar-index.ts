/**
 * Lists the members of a tar file by name, in one pass over the headers, without unpacking
 * anything.
 */
import type { FileHandle } from "node:fs/promises";
import { AppError, isAppError } from "../../domain/core.ts";
import { parsePaxHeader, parsePaxNumber } from "./pax-header.ts";
import {
  BLOCK_BYTES,
  hasValidChecksum,
  isZeroBlock,
  parseTarHeader,
  type TarHeader,
} from "./tar-header.ts";

export interface TarMember {
  readonly kind: "file" | "link";
  readonly offset: number;
  readonly sizeBytes: number;
  /** For links: name of another member, from the archive's root. */
  readonly target?: string;
}

/** Images need a few members per layer. */
const MAX_MEMBERS = 100_000;
/** Size of a long name or PAX header. */
const MAX_HEADER_BYTES = 1024 * 1024;

const notTar = (detail: string): AppError =>
  new AppError("image_refused", `the image archive is not a valid tar file: ${detail}`, {
    meta: { reason: "invalid_archive" },
  });

/** Runs a parser that is shared with layers, whose errors would name a layer. */
function parseInArchive<T>(parse: () => T, detail: string): T {
  try {
    return parse();
  } catch (error) {
    throw isAppError(error, "image_refused") ? notTar(detail) : error;
  }
}

/** Headers hold byte strings, while the image's JSON files name members in UTF-8. */
const decodeName = (name: string): string => Buffer.from(name, "latin1").toString("utf8");

/**
 * Normalises a path inside the archive: `./a//b/../c` becomes `a/c`. Returns undefined if it leaves
 * the archive.
 */
export function memberName(name: string): string | undefined {
  const parts: string[] = [];
  for (const part of name.split("/")) {
    if (part === "" || part === ".") continue;
    if (part !== "..") parts.push(part);
    else if (parts.pop() === undefined) return undefined;
  }
  return parts.join("/");
}

/** Fields from headers that precede a member. */
interface Overrides {
  path?: string | undefined;
  linkpath?: string | undefined;
  size?: number | undefined;
}

/** If a name occurs twice, the last member counts. Only files and links are listed. */
export async function indexTar(
  handle: FileHandle,
  sizeBytes: number,
): Promise<ReadonlyMap<string, TarMember>> {
  const members = new Map<string, TarMember>();
  let overrides: Overrides = {};
  let count = 0;
  for (let at = 0; ;) {
    const block = await readExactly(handle, at, BLOCK_BYTES);
    // Some writers omit the two zero blocks at the end.
    if (block === undefined || isZeroBlock(block, 0)) {
      if (at === 0) throw notTar("it is empty");
      return members;
    }
    if (!hasValidChecksum(block, 0)) throw notTar("a header's checksum is wrong");
    const header = parseInArchive(() => parseTarHeader(block, 0), "a number is malformed");
    const { type } = header;
    const isMeta = "xgLK".includes(type);
    const size = (isMeta ? undefined : overrides.size) ?? header.size;
    // A negative size would move the reader backwards.
    if (size < 0) throw notTar("a number is out of range");
    const offset = at + BLOCK_BYTES;
    const hasData = !"123456".includes(type);
    if (hasData && size > sizeBytes - offset) throw notTar("a member exceeds the file's size");
    at = offset + (hasData ? Math.ceil(size / BLOCK_BYTES) * BLOCK_BYTES : 0);
    count += 1;
    if (count > MAX_MEMBERS) throw notTar("it has too many members");
    if (isMeta) {
      overrides = { ...overrides, ...(await readMeta(handle, type, offset, size)) };
      continue;
    }
    addMember(members, header, { offset, sizeBytes: size, overrides });
    overrides = {};
  }
}

function addMember(
  members: Map<string, TarMember>,
  header: TarHeader,
  found: { offset: number; sizeBytes: number; overrides: Overrides },
): void {
  const { offset, sizeBytes, overrides } = found;
  const { type } = header;
  const name = memberName(decodeName(overrides.path ?? header.name));
  if (name === undefined || name === "") return;
  if (type === "0" || type === "\0" || type === "7") {
    members.set(name, { kind: "file", offset, sizeBytes });
  } else if (type === "1" || type === "2") {
    const raw = decodeName(overrides.linkpath ?? header.linkName);
    const folder = name.slice(0, name.lastIndexOf("/") + 1);
    const target = memberName(type === "2" && !raw.startsWith("/") ? `${folder}${raw}` : raw);
    if (target === undefined) members.delete(name);
    else members.set(name, { kind: "link", offset, sizeBytes: 0, target });
  } else {
    members.delete(name);
  }
}

async function readExactly(
  handle: FileHandle,
  at: number,
  length: number,
): Promise<Buffer | undefined> {
  const buffer = Buffer.alloc(length);
  const { bytesRead } = await handle.read(buffer, 0, length, at);
  if (bytesRead === 0) return undefined;
  if (bytesRead === length) return buffer;
  if (buffer.every((byte) => byte === 0)) return undefined;
  throw notTar("it is truncated");
}

async function readMeta(
  handle: FileHandle,
  type: string,
  offset: number,
  size: number,
): Promise<Overrides> {
  if (size > MAX_HEADER_BYTES) throw notTar("a header is too large");
  const data = size === 0 ? Buffer.alloc(0) : await readExactly(handle, offset, size);
  if (data === undefined) throw notTar("it is truncated");
  if (type === "L") return { path: data.toString("latin1").replace(/\0.*$/s, "") };
  if (type === "K") return { linkpath: data.toString("latin1").replace(/\0.*$/s, "") };
  return type === "x" ? readPax(data) : {};
}

function readPax(data: Buffer): Overrides {
  const found: Overrides = {};
  const { records } = parseInArchive(() => parsePaxHeader(data), "a PAX record is malformed");
  for (const [key, value] of records) {
    if (key === "path" || key === "linkpath") found[key] = value;
    if (key !== "size") continue;
    found.size = parsePaxNumber(value);
    if (found.size === undefined) throw notTar("a PAX size is malformed");
  }
  return found;
}
