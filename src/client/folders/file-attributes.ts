/** Reads and changes the attributes of a served folder's files. */
import { type BigIntStats, constants, fstatSync, utimesSync } from "node:fs";
import { hasSystemCalls } from "../../system/system-calls.ts";
import type { FileOwners } from "./file-owners.ts";
import {
  type FileNode,
  type FolderTree,
  VALID_S,
  toPath,
  toStamp,
  toSystemPath,
} from "./folder-tree.ts";
import { type FuseRequest, errnoError, pack, packAttributes } from "./fuse-messages.ts";
import type { OpenFiles } from "./open-files.ts";
import { AT_FDCWD, UTIME_NOW, UTIME_OMIT, callSystem } from "./system-calls.ts";

const SET = {
  mode: 1,
  uid: 2,
  gid: 4,
  size: 8,
  atime: 16,
  mtime: 32,
  atimeNow: 128,
  mtimeNow: 256,
};
const EXECUTE_BITS = 0o111n;

interface Time {
  readonly isSet: boolean;
  readonly isNow: boolean;
  readonly seconds: bigint;
  readonly ns: bigint;
}

function setTimes(fd: number, stats: BigIntStats, atime: Time, mtime: Time): void {
  if (hasSystemCalls()) {
    const times = [atime, mtime].flatMap(({ isSet, isNow, seconds, ns }) => [
      seconds,
      isNow ? UTIME_NOW : isSet ? ns : UTIME_OMIT,
    ]);
    callSystem("utimensat", AT_FDCWD, toSystemPath(fd), pack(...times), 0);
    return;
  }
  // Node.js takes a negative number for the present time, but not a negative text.
  const toText = ({ isSet, seconds, ns }: Time, keptNs: bigint) =>
    String(isSet ? Number(BigInt.asIntN(64, seconds)) + Number(ns) / 1e9 : Number(keptNs) / 1e9);
  utimesSync(toPath(fd), toText(atime, stats.atimeNs), toText(mtime, stats.mtimeNs));
}

export class FileAttributes {
  readonly #tree: FolderTree;
  readonly #files: OpenFiles;
  readonly #owners: FileOwners;

  constructor(tree: FolderTree, files: OpenFiles, owners: FileOwners) {
    this.#tree = tree;
    this.#files = files;
    this.#owners = owners;
  }

  /** Notes that the guest gets these attributes. Takes the place as `FileOwners.read` does. */
  show(node: FileNode, stats: BigIntStats, fd: number, name?: string): Buffer {
    node.stamp = toStamp(stats);
    node.shownMtimeNs = stats.mtimeNs;
    if (stats.isFile() && stats.nlink !== 1n) node.mayLackEvents = true;
    node.shownInode = this.#tree.toShownInode(node, stats);
    return packAttributes(node.shownInode, this.#owners.read(stats, fd, name), stats);
  }

  /** A pinned node has attributes even without a file. */
  read(node: FileNode): Buffer {
    try {
      return this.#files.use(node, (fd, stats) => this.show(node, stats, fd));
    } catch (error) {
      if (!node.isPinned) throw error;
      node.stamp = "";
      const mode = node.isFolder ? constants.S_IFDIR | 0o755 : constants.S_IFREG;
      return packAttributes(node.id, { uid: 0, gid: 0, mode });
    }
  }

  /** A folder's time changes without an event in its parent. */
  validSeconds = (node: FileNode): bigint =>
    !node.isFolder && node.mayLackEvents
      ? VALID_S.other
      : this.#tree.validSeconds(node.isFolder ? node : (node.parent ?? node));

  get(node: FileNode, attributes = this.read(node)): Buffer[] {
    return [pack(this.validSeconds(node), 0n), attributes];
  }

  set(node: FileNode, request: FuseRequest): Buffer[] {
    const [what, handle, size] = [request.u32(), request.skip(4).u64(), request.offset()];
    const has = (flags: number) => (what & flags) !== 0;
    const [accessed, modified] = [request.skip(8).u64(), request.u64()];
    const atime = {
      isSet: has(SET.atime),
      isNow: has(SET.atimeNow),
      seconds: accessed,
      ns: BigInt(request.skip(8).u32()),
    };
    const mtime = {
      isSet: has(SET.mtime),
      isNow: has(SET.mtimeNow),
      seconds: modified,
      ns: BigInt(request.u32()),
    };
    const choose = (flag: number, given: number) => (has(flag) ? given : undefined);
    const ownership = {
      mode: choose(SET.mode, request.skip(4).u32()),
      uid: choose(SET.uid, request.skip(4).u32()),
      gid: choose(SET.gid, request.u32()),
    };
    if (has(SET.size)) this.#files.truncate(node, handle, size);
    return this.#files.use(node, (fd, stats) => {
      if (has(SET.mode | SET.uid | SET.gid)) this.#owners.change(stats, fd, ownership);
      // Truncating has set the time already, which otherwise only the file's owner may do.
      if (atime.isSet || (mtime.isSet && !(mtime.isNow && has(SET.size))))
        setTimes(fd, stats, atime, mtime);
      return this.get(node, this.show(node, fstatSync(fd, { bigint: true }), fd));
    });
  }

  /** Only a guest that checks no permissions asks. Each of its users has the client's rights. */
  checkAccess(node: FileNode, mask: number): void {
    if (node.isFolder || !(mask & constants.X_OK)) return;
    if (this.#files.use(node, (_fd, { mode }) => mode & EXECUTE_BITS) === 0n)
      throw errnoError("EACCES");
  }
}
