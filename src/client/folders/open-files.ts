/** The content and the attributes of a served folder's files. */
import { randomBytes } from "node:crypto";
import {
  type BigIntStats,
  chmodSync,
  chownSync,
  closeSync,
  constants,
  fstatSync,
  fsync,
  ftruncateSync,
  openSync,
  readSync,
  utimesSync,
  writeSync,
} from "node:fs";
import { promisify } from "node:util";
import { type FileNode, type FolderTree, toPath, toStamp } from "./folder-tree.ts";
import { FuseRequest, MAX_DATA_BYTES, errnoError, pack, packAttributes } from "./fuse-messages.ts";

const { O_RDONLY, O_WRONLY, O_RDWR, O_APPEND } = constants;
const MAX_OPEN_FILES = 4_096;
const SET = { mode: 1, uid: 2, gid: 4, size: 8, atime: 16, mtime: 32 };
/** The guest's programs must not become programs that run as the client's user. */
const SET_ID_BITS = 0o6000;

export const toOpenFlags = (flags: number): number => flags & (O_WRONLY | O_RDWR | O_APPEND);
export const toFileMode = (mode: number): number => mode & 0o7777 & ~SET_ID_BITS;

/** Opens no device or pipe of this machine. */
function openContent(place: number, stats: BigIntStats, flags: number): number {
  if (!stats.isFile() && !stats.isDirectory()) throw errnoError("EPERM");
  const mode = Number(stats.mode);
  if (flags !== O_RDONLY && stats.isFile() && (mode & SET_ID_BITS) !== 0)
    chmodSync(toPath(place), toFileMode(mode));
  return openSync(toPath(place), flags);
}

export class OpenFiles {
  readonly #tree: FolderTree;
  readonly #handles = new Map<bigint, { readonly fd: number; readonly node: FileNode }>();
  /** Handles of the client's previous process must not name other files. */
  #next = BigInt(randomBytes(6).readUIntLE(0, 6)) << 8n;

  constructor(tree: FolderTree) {
    this.#tree = tree;
  }

  /** Takes the descriptor over. */
  add(node: FileNode, fd: number): Buffer {
    if (this.#handles.size >= MAX_OPEN_FILES) {
      closeSync(fd);
      throw errnoError("ENFILE");
    }
    this.#handles.set(++this.#next, { fd, node });
    return pack(this.#next, 0n);
  }

  open = (node: FileNode, flags: number): Buffer => this.add(node, this.#open(node, flags));

  release(handles: Iterable<bigint> = this.#handles.keys()): void {
    for (const handle of handles) {
      const { fd } = this.#handles.get(handle) ?? {};
      this.#handles.delete(handle);
      if (fd !== undefined) closeSync(fd);
    }
  }

  read(node: FileNode, request: FuseRequest): Buffer {
    const [handle, offset] = [request.u64(), request.offset()];
    const bytes = Buffer.allocUnsafe(Math.min(request.u32(), MAX_DATA_BYTES));
    return this.#useContent(node, handle, O_RDONLY, (fd) =>
      bytes.subarray(0, readSync(fd, bytes, 0, bytes.length, offset)),
    );
  }

  write(node: FileNode, request: FuseRequest): Buffer {
    const [handle, offset, bytes] = [request.u64(), request.offset(), request.skip(24).rest()];
    return this.#useContent(node, handle, O_WRONLY, (fd) => {
      const written = writeSync(fd, bytes, 0, bytes.length, offset);
      node.stamp = toStamp(fstatSync(fd, { bigint: true }));
      return pack(written, 0);
    });
  }

  /** The only work that may take seconds, and so the only work outside of this thread. */
  async sync(node: FileNode, handle: bigint): Promise<void> {
    const known = this.#handles.get(handle)?.fd;
    const fd = known ?? this.#open(node, O_RDONLY);
    await promisify(fsync)(fd).finally(() => known ?? closeSync(fd));
  }

  getAttributes(node: FileNode): Buffer[] {
    const stats = this.#use(node, (_fd, found) => found);
    node.stamp = toStamp(stats);
    return [pack(this.#tree.validSeconds(node.parent ?? node), 0n), packAttributes(node.id, stats)];
  }

  setAttributes(node: FileNode, request: FuseRequest): Buffer[] {
    const [what, handle, size] = [request.u32(), request.skip(4).u64(), request.offset()];
    const seconds = [request.skip(8).u64(), request.u64()];
    request.skip(8);
    const [atime = 0, mtime = 0] = seconds.map(
      (whole) => Math.max(0, Number(BigInt.asIntN(64, whole))) + request.u32() / 1e9,
    );
    const [mode, uid, gid] = [request.skip(4).u32(), request.skip(4).u32(), request.u32()];
    const choose = (flag: number, given: number, kept: number) => (what & flag ? given : kept);
    if (what & SET.size) this.#useContent(node, handle, O_WRONLY, (fd) => ftruncateSync(fd, size));
    this.#use(node, (fd, stats) => {
      if (what & (SET.uid | SET.gid))
        chownSync(toPath(fd), choose(SET.uid, uid, -1), choose(SET.gid, gid, -1));
      if (what & SET.mode && !stats.isSymbolicLink())
        chmodSync(toPath(fd), stats.isDirectory() ? mode & 0o7777 : toFileMode(mode));
      if (what & (SET.atime | SET.mtime))
        utimesSync(
          toPath(fd),
          choose(SET.atime, atime, Number(stats.atimeNs) / 1e9),
          choose(SET.mtime, mtime, Number(stats.mtimeNs) / 1e9),
        );
    });
    return this.getAttributes(node);
  }

  /** Also reaches an open file that was deleted. */
  #use<T>(node: FileNode, work: (fd: number, stats: BigIntStats) => T): T {
    try {
      return this.#tree.use(node, work);
    } catch (error) {
      const { fd } = [...this.#handles.values()].find((one) => one.node === node) ?? {};
      if (fd === undefined || (error as NodeJS.ErrnoException).code !== "ESTALE") throw error;
      return work(fd, fstatSync(fd, { bigint: true }));
    }
  }

  #open = (node: FileNode, flags: number): number =>
    this.#tree.use(node, (place, stats) => openContent(place, stats, flags));

  /** A handle is unknown after a rollback of the guest, or a restart of this client. */
  #useContent<T>(node: FileNode, handle: bigint, flags: number, work: (fd: number) => T): T {
    const known = this.#handles.get(handle)?.fd;
    const fd = known ?? this.#open(node, flags);
    try {
      return work(fd);
    } finally {
      if (known === undefined) closeSync(fd);
    }
  }
}
