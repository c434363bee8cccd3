/** The open files of a served folder, and their content. */
import { randomBytes } from "node:crypto";
import {
  type BigIntStats,
  chmodSync,
  closeSync,
  constants,
  fstatSync,
  fsync,
  ftruncateSync,
  openSync,
  readFileSync,
  readSync,
  writeSync,
} from "node:fs";
import { promisify } from "node:util";
import { trySystem } from "../../system/system-calls.ts";
import type { NoteState } from "./change-journal.ts";
import { type FileOwners, SET_ID_BITS } from "./file-owners.ts";
import { type FileNode, type FolderTree, O_PATH, toBirth, toPath, toStamp } from "./folder-tree.ts";
import {
  type FuseRequest,
  MAX_DATA_BYTES,
  errnoError,
  inodeNotice,
  pack,
  splitTime,
} from "./fuse-messages.ts";
import type { ProtectedParts } from "./protected-parts.ts";
import { UTIME_OMIT, callSystem } from "./system-calls.ts";

const { O_RDONLY, O_WRONLY, O_RDWR, O_APPEND } = constants;
const ACCESS_MODE = O_WRONLY | O_RDWR;
const F_SETFL = 4;
/** The write comes from mapped pages. */
const WRITE_CACHE = 1;
/** The kernel sets this flag for writes that bypass its page cache. */
const WRITE_LOCKOWNER = 2;
export const DIRECT_IO = 1;
/** Lets the agent send a new file's first changes only when the file is closed (new-files.c). */
const DEFERS = 1 << 30;
/**
 * A handle tells the client's next process how to open the file again: it has this mark, the access
 * mode, a digest of the file's birth, and a serial number. A handle without the mark tells nothing.
 */
const HANDLE = { mark: 1n << 63n, modeShift: 61n, birthShift: 40n, birthBits: 21, serialBits: 40 };
/** The largest prime of 21 bits. */
const BIRTH_MODULUS = 2_097_143n;

export const toOpenFlags = (flags: number): number => flags & (ACCESS_MODE | O_APPEND);
const digestBirth = (birth: bigint): bigint => BigInt.asUintN(64, birth) % BIRTH_MODULUS;

/** One guest must not take the descriptors that the client needs for others. */
function readMaxDescriptors(): number {
  const [, limit = 1_024] =
    /open files +(\d+)/.exec(readFileSync("/proc/self/limits", "utf8")) ?? [];
  return Math.min(Number(limit) / 4, 65_536);
}

export interface Descriptor {
  readonly fd: number;
  readonly stats: BigIntStats;
}

interface OpenFile {
  readonly node: FileNode;
  readonly fd: number;
  flags: number;
}

interface OpenFilesDeps {
  readonly tree: FolderTree;
  readonly parts: ProtectedParts;
  readonly owners: FileOwners;
  readonly notify: (notice: Buffer) => void;
  readonly isReadOnly: boolean;
}

export class OpenFiles {
  readonly #deps: OpenFilesDeps;
  readonly #handles = new Map<bigint, OpenFile>();
  readonly #byNode = new WeakMap<FileNode, Set<OpenFile>>();
  readonly #maxDescriptors = readMaxDescriptors();
  /** Handles of the client's previous process must not name other files. */
  #serial = randomBytes(8).readBigUInt64LE();

  constructor(deps: OpenFilesDeps) {
    this.#deps = deps;
  }

  /** Takes the descriptor over. Beyond the limit, the file is opened anew for each request. */
  add(node: FileNode, { fd, stats }: Descriptor, flags: number, mayDefer = false): Buffer {
    const handle =
      HANDLE.mark |
      (BigInt(flags & ACCESS_MODE) << HANDLE.modeShift) |
      (digestBirth(toBirth(stats)) << HANDLE.birthShift) |
      BigInt.asUintN(HANDLE.serialBits, ++this.#serial);
    if (!this.#keep(handle, { node, fd, flags })) closeSync(fd);
    // The page cache would split an append at a page's end, where another writer could get between.
    const mode = flags === (O_WRONLY | O_APPEND) ? DIRECT_IO : mayDefer ? DEFERS : 0;
    const inode = BigInt.asUintN(32, this.#deps.tree.toShownInode(node, stats));
    return pack(handle, mode, Number(inode));
  }

  open(node: FileNode, flags: number): Buffer {
    const fd = this.#open(node, flags);
    return this.add(node, { fd, stats: fstatSync(fd, { bigint: true }) }, flags);
  }

  openPlace = (node: FileNode, handle: bigint): number =>
    this.#useContent(node, handle, O_RDONLY, ({ fd }) => openSync(toPath(fd), O_PATH));

  release(handles: Iterable<bigint> = this.#handles.keys()): void {
    for (const handle of handles) {
      const file = this.#handles.get(handle);
      if (file === undefined) continue;
      this.#handles.delete(handle);
      this.#byNode.get(file.node)?.delete(file);
      closeSync(file.fd);
    }
  }

  read(node: FileNode, request: FuseRequest): Buffer {
    const [handle, offset] = [request.u64(), request.offset()];
    const bytes = Buffer.allocUnsafe(Math.min(request.u32(), MAX_DATA_BYTES));
    return this.#useContent(node, handle, O_RDONLY, ({ fd }) =>
      bytes.subarray(0, readSync(fd, bytes, 0, bytes.length, offset)),
    );
  }

  write(node: FileNode, request: FuseRequest, note: NoteState): Buffer {
    const [handle, offset, kind] = [request.u64(), request.offset(), request.skip(4).u32()];
    const [flags, bytes] = [request.skip(8).u32(), request.skip(4).rest()];
    // Each write decides: a program can change the flag, and mapped pages use any writable handle.
    const append = kind & WRITE_CACHE ? 0 : flags & O_APPEND;
    return this.#useContent(node, handle, O_WRONLY | append, (file) =>
      this.#withAppendFlag(file, append, (fd) => {
        const earlier = append ? note(fstatSync(fd, { bigint: true }).size) : undefined;
        const done = earlier === undefined ? 0 : this.#countAppended(node, earlier, bytes);
        const written = done + writeSync(fd, bytes, done, bytes.length - done, offset);
        const stats = fstatSync(fd, { bigint: true });
        node.stamp = toStamp(stats);
        const isShifted = append !== 0 && Number(stats.size) !== offset + written;
        if (isShifted || kind & WRITE_LOCKOWNER) this.#showToReaders(node, fd, stats);
        return pack(written, 0);
      }),
    );
  }

  truncate(node: FileNode, handle: bigint, size: number): void {
    this.#useContent(node, handle, O_WRONLY, ({ fd }) => ftruncateSync(fd, size));
  }

  allocate(node: FileNode, request: FuseRequest): void {
    const [handle, offset, length, mode] = [
      request.u64(),
      request.u64(),
      request.u64(),
      request.u32(),
    ];
    this.#useContent(node, handle, O_WRONLY, ({ fd }) =>
      callSystem("fallocate", fd, mode, offset, length),
    );
  }

  /** The only work that may take seconds, and so the only work outside of this thread. */
  async sync(node: FileNode, handle: bigint): Promise<void> {
    const known = this.#handles.get(handle)?.fd;
    const fd = known ?? this.#open(node, O_RDONLY);
    await promisify(fsync)(fd).finally(() => known ?? closeSync(fd));
  }

  /** Like `FolderTree.use`, and also reaches an open file that was deleted. */
  use<T>(node: FileNode, work: (fd: number, stats: BigIntStats) => T): T {
    const { tree } = this.#deps;
    const [file] = this.#byNode.get(node) ?? [];
    // These nodes stand for whichever file has their name.
    const isByName = (node === tree.root || node.isPinned === true) && file && tree.tryStat(node);
    return file === undefined || isByName
      ? tree.use(node, work)
      : work(file.fd, fstatSync(file.fd, { bigint: true }));
  }

  /** Opens no device or pipe of this machine. */
  #open(node: FileNode, flags: number, birthDigest?: bigint): number {
    const { parts, owners, isReadOnly } = this.#deps;
    if (isReadOnly && flags & ACCESS_MODE) throw errnoError("EROFS");
    if (flags & ACCESS_MODE) parts.assertWritable(node);
    else parts.assertReadable(node);
    return this.use(node, (place, stats) => {
      if (!stats.isFile() && !stats.isDirectory()) throw errnoError("EPERM");
      if (birthDigest !== undefined && birthDigest !== digestBirth(toBirth(stats)))
        throw errnoError("ESTALE");
      const mode = Number(stats.mode);
      if (flags & ACCESS_MODE && stats.isFile() && mode & SET_ID_BITS)
        chmodSync(toPath(place), mode & ~SET_ID_BITS);
      const open = () => openSync(toPath(place), flags);
      return isReadOnly ? open() : owners.withAccess(stats, place, open);
    });
  }

  #keep(handle: bigint, file: OpenFile): boolean {
    if (this.#handles.size >= this.#maxDescriptors) return false;
    this.#handles.set(handle, file);
    this.#byNode.set(file.node, (this.#byNode.get(file.node) ?? new Set<OpenFile>()).add(file));
    return true;
  }

  /** A handle is unknown after a rollback of the guest, or a restart of this client. */
  #useContent<T>(node: FileNode, handle: bigint, needed: number, work: (file: OpenFile) => T): T {
    const known = this.#handles.get(handle);
    if (known !== undefined) return work(known);
    const isMarked = handle >= HANDLE.mark;
    const flags = isMarked
      ? (Number(handle >> HANDLE.modeShift) & ACCESS_MODE) | (needed & O_APPEND)
      : needed;
    const birth = BigInt.asUintN(HANDLE.birthBits, handle >> HANDLE.birthShift);
    const file = { node, flags, fd: this.#open(node, flags, isMarked ? birth : undefined) };
    try {
      return work(file);
    } finally {
      if (!isMarked || !this.#keep(handle, file)) closeSync(file.fd);
    }
  }

  /** Linux ignores the position of a write to a descriptor with `O_APPEND`. */
  #withAppendFlag<T>(file: OpenFile, append: number, work: (fd: number) => T): T {
    const flags = (file.flags & ACCESS_MODE) | append;
    if (flags === file.flags || trySystem("fcntl", file.fd, F_SETFL, append) === 0) {
      file.flags = flags;
      return work(file.fd);
    }
    const fd = openSync(toPath(file.fd), flags);
    try {
      return work(fd);
    } finally {
      closeSync(fd);
    }
  }

  /** Returns how many of the bytes a process has appended at this position before it ended. */
  #countAppended(node: FileNode, position: bigint, bytes: Buffer): number {
    const found = Buffer.alloc(bytes.length);
    const count = this.#useContent(node, 0n, O_RDONLY, ({ fd }) =>
      readSync(fd, found, 0, found.length, position),
    );
    return found.compare(bytes, 0, count, 0, count) === 0 ? count : 0;
  }

  /** After a write that the guest's page cache lacks, or has in another place. */
  #showToReaders(node: FileNode, fd: number, { mtimeNs }: BigIntStats): void {
    const files = [...(this.#byNode.get(node) ?? [])];
    if (files.every(({ flags }) => (flags & ACCESS_MODE) === O_WRONLY)) return;
    this.#deps.notify(inodeNotice(node.id));
    // A read can overtake the notice. It drops the pages if the time differs, but clocks are coarse.
    if (mtimeNs === node.shownMtimeNs)
      trySystem("utimensat", fd, 0, pack(0n, UTIME_OMIT, ...splitTime(mtimeNs + 1n)), 0);
  }
}
