/** Messages of the kernel's FUSE protocol 7.31. Requests come from a guest, and are not trusted. */
import type { BigIntStats } from "node:fs";
import { constants } from "node:os";

export const OPCODE = {
  lookup: 1,
  forget: 2,
  getattr: 3,
  setattr: 4,
  readlink: 5,
  symlink: 6,
  mknod: 8,
  mkdir: 9,
  unlink: 10,
  rmdir: 11,
  rename: 12,
  link: 13,
  open: 14,
  read: 15,
  write: 16,
  statfs: 17,
  release: 18,
  fsync: 20,
  init: 26,
  fsyncdir: 30,
  access: 34,
  create: 35,
  batchForget: 42,
  fallocate: 43,
  readdirplus: 44,
  rename2: 45,
  tmpfile: 51,
} as const;
export const REQUEST_BYTES = { min: 40, max: 65_536 };
export const RESPONSE_HEAD_BYTES = 16;
export const MAX_DATA_BYTES = 61_440;
/** From 1000 on, they are for the agent. The kernel ignores those that reach it. */
const NOTICE = {
  inode: 2,
  entry: 3,
  lookUp: 1_000,
  dropCaches: 1_001,
  summary: 1_002,
  list: 1_003,
};
/** The agent passes a notice through a pipe, in one piece. */
export const MAX_NOTICE_PATH = 4_000;
const NS_PER_S = 1_000_000_000n;

export const errnoError = (code: keyof typeof constants.errno): Error =>
  Object.assign(new Error(code), { code });

export const hasCode = (error: unknown, ...codes: readonly string[]): boolean =>
  codes.includes((error as NodeJS.ErrnoException).code ?? "");

/** Reading beyond its end throws a RangeError. */
export class FuseRequest {
  readonly opcode: number;
  readonly unique: bigint;
  readonly nodeId: bigint;
  readonly uid: number;
  readonly gid: number;
  /** The agent has sent it on an earlier connection. */
  readonly isRepeated: boolean;
  /** See `FUSE_SESSION.flags`. */
  readonly flags: number;
  readonly #bytes: Buffer;
  #at = 4;

  constructor(bytes: Uint8Array) {
    this.#bytes = Buffer.from(bytes.buffer, bytes.byteOffset, bytes.length);
    this.opcode = this.u32();
    this.unique = this.u64();
    this.nodeId = this.u64();
    this.uid = this.u32();
    this.gid = this.u32();
    const marks = this.skip(4).u32();
    this.flags = marks & 0xffff;
    this.isRepeated = marks >>> 16 !== 0;
  }

  skip(bytes: number): this {
    this.#at += bytes;
    return this;
  }

  u32(): number {
    return this.#bytes.readUInt32LE(this.skip(4).#at - 4);
  }

  u64(): bigint {
    return this.#bytes.readBigUInt64LE(this.skip(8).#at - 8);
  }

  /** A position in a file. Node.js takes larger numbers for the current position. */
  offset(): number {
    const offset = Number(this.u64());
    if (offset > Number.MAX_SAFE_INTEGER - REQUEST_BYTES.max) throw errnoError("EFBIG");
    return offset;
  }

  rest(): Buffer {
    return this.#bytes.subarray(this.#at);
  }

  /** One character for each byte, because names need not be UTF-8. */
  text(): string {
    const [from, end] = [this.#at, this.#bytes.indexOf(0, this.#at)];
    if (end < 0) throw errnoError("EINVAL");
    this.#at = end + 1;
    return this.#bytes.toString("latin1", from, end);
  }

  /** One part of a path, which leads nowhere else. */
  name(): string {
    const name = this.text();
    if (["", ".", ".."].includes(name) || name.includes("/")) throw errnoError("EINVAL");
    return name;
  }
}

/** A number takes 4 bytes, and a bigint 8. */
export function pack(...values: readonly (number | bigint)[]): Buffer {
  const bytes = Buffer.allocUnsafe(8 * values.length);
  let at = 0;
  for (const value of values)
    at =
      typeof value === "bigint"
        ? bytes.writeBigUInt64LE(BigInt.asUintN(64, value), at)
        : bytes.writeUInt32LE(value >>> 0, at);
  return bytes.subarray(0, at);
}

export const toResponse = (unique: bigint, code: number, ...parts: readonly Buffer[]): Buffer =>
  Buffer.concat([
    pack(
      parts.reduce((sum, { length }) => sum + length, RESPONSE_HEAD_BYTES),
      code,
      unique,
    ),
    ...parts,
  ]);

export function toErrorResponse(unique: bigint, error: unknown): Buffer {
  const { code = "", errno } = error as NodeJS.ErrnoException;
  const numbers: Partial<Record<string, number>> = constants.errno;
  return toResponse(unique, errno ?? -(numbers[code] ?? constants.errno.EINVAL));
}

/** The nanoseconds are never negative, also before 1970. */
export function splitTime(ns: bigint): [seconds: bigint, nanoseconds: bigint] {
  const rest = ((ns % NS_PER_S) + NS_PER_S) % NS_PER_S;
  return [(ns - rest) / NS_PER_S, rest];
}

export interface Ownership {
  readonly uid: number;
  readonly gid: number;
  /** With the file's type. */
  readonly mode: number;
}

export function packAttributes(
  id: bigint,
  { mode, uid, gid }: Ownership,
  {
    size = 0n,
    blocks = 0n,
    atimeNs = 0n,
    mtimeNs = 0n,
    ctimeNs = 0n,
    nlink = 1n,
  }: Partial<BigIntStats> = {},
): Buffer {
  const times = [atimeNs, mtimeNs, ctimeNs].map(splitTime);
  return pack(
    id,
    size,
    blocks,
    ...times.map(([seconds]) => seconds),
    ...times.map(([, nanoseconds]) => Number(nanoseconds)),
    mode,
    Number(nlink),
    uid,
    gid,
    0,
    4_096,
    0,
  );
}

/** Makes the kernel forget a node's attributes and content. */
export const inodeNotice = (id: bigint): Buffer => toResponse(0n, NOTICE.inode, pack(id, 0n, 0n));

/** With the zero byte that ends a text in C. */
export const packText = (text: string): Buffer => Buffer.from(`${text}\0`, "latin1");

/**
 * Makes the kernel look a name up again, and detaches the mounts at and below the name.
 * @param onlyExpires spares these mounts, from Linux 6.2 on
 */
export const entryNotice = (parent: bigint, name: string, onlyExpires: boolean): Buffer =>
  toResponse(0n, NOTICE.entry, pack(parent, name.length, Number(onlyExpires)), packText(name));

/** Makes the agent look a renamed folder up, for which the kernel moves its entry and its mounts. */
export const lookUpNotice = (path: string): Buffer => toResponse(0n, NOTICE.lookUp, packText(path));

/** Makes the agent list a folder. */
export const listNotice = (id: bigint, path: string): Buffer =>
  toResponse(0n, NOTICE.list, pack(id), packText(path));

/** Makes the kernel forget all names and files that are not in use. */
export const dropCachesNotice = (): Buffer => toResponse(0n, NOTICE.dropCaches);

export const summaryNotice = (id: bigint, attributes: readonly Buffer[], names: Buffer): Buffer =>
  toResponse(0n, NOTICE.summary, pack(id), ...attributes, names);
