/** Reads the entries of files as the agent writes them (native/guest/agent/files.c). */
import { posix } from "node:path";
import type { GuestFile } from "../../domain/index.ts";
import { splitFileName } from "./frames.ts";

const HEAD_BYTES = 44;
const PERMISSIONS = 0o7777;
const KIND = { all: 0o170000, file: 0o100000, folder: 0o040000, link: 0o120000 } as const;

function parseType(mode: number): GuestFile["type"] {
  const kind = mode & KIND.all;
  return kind === KIND.file ? "file" : kind === KIND.folder ? "folder" : "other";
}

/** The years 0 to 9999, which RFC 3339 can write. `touch` sets any time on tmpfs. */
const TIME_MS = { first: -62_167_219_200_000, last: 253_402_300_799_000 } as const;

function timeAt(bytes: Buffer, at: number): number {
  const ms = Number(bytes.readBigInt64LE(at)) * 1_000 + Number(bytes.readBigInt64LE(at + 8)) / 1e6;
  return Math.min(Math.max(ms, TIME_MS.first), TIME_MS.last);
}

/** Names and values take turns. The last text is blank. */
function parseAttributes(pairs: readonly string[]): Record<string, string> | undefined {
  if (pairs.length < 2) return undefined;
  const names = pairs.filter((_, index) => index % 2 === 0 && index + 1 < pairs.length);
  return Object.fromEntries(names.map((name, index) => [name, pairs[2 * index + 1] ?? ""]));
}

/** @param folder in which the names lie. Stops at an entry that is not whole. */
export function readEntries(bytes: Buffer, folder: string): GuestFile[] {
  const found: GuestFile[] = [];
  for (let at = 0; at + HEAD_BYTES <= bytes.length;) {
    const size = bytes.readUInt32LE(at);
    if (size <= HEAD_BYTES || at + size > bytes.length) break;
    const mode = bytes.readUInt32LE(at + 4);
    const isLink = (mode & KIND.all) === KIND.link;
    const [name, afterName] = splitFileName(bytes.subarray(at + HEAD_BYTES, at + size));
    const [target, pairs] = splitFileName(afterName);
    const targetMode = bytes.readUInt32LE(at + 16);
    const attributes = parseAttributes(pairs.toString().split("\0"));
    found.push({
      name: posix.basename(name),
      path: posix.join(folder, name),
      type: parseType(isLink ? targetMode : mode),
      sizeBytes: Number(bytes.readBigUInt64LE(at + 20)),
      mode: mode & PERMISSIONS,
      uid: bytes.readUInt32LE(at + 8),
      gid: bytes.readUInt32LE(at + 12),
      modifiedMs: timeAt(bytes, at + 28),
      ...(isLink ? { target } : {}),
      ...(isLink && targetMode !== 0 ? { targetMode: targetMode & PERMISSIONS } : {}),
      ...(attributes === undefined ? {} : { attributes }),
    });
    at += size;
  }
  return found;
}
