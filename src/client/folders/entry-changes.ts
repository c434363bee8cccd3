/** Creates, moves and removes the names in a served folder. */
import {
  type BigIntStats,
  closeSync,
  constants,
  fstatSync,
  linkSync,
  mkdirSync,
  openSync,
  renameSync,
  rmdirSync,
  statfsSync,
  symlinkSync,
  unlinkSync,
} from "node:fs";
import { hasSystemCalls } from "../../system/system-calls.ts";
import type { NoteState } from "./change-journal.ts";
import type { FileAttributes } from "./file-attributes.ts";
import { type FileOwners, SET_GROUP_ID, SET_ID_BITS } from "./file-owners.ts";
import type { FolderEntries } from "./folder-entries.ts";
import {
  type FileNode,
  type FolderTree,
  statEntry,
  toPath,
  toStamp,
  toSystemPath,
} from "./folder-tree.ts";
import { type FuseRequest, errnoError, hasCode, pack } from "./fuse-messages.ts";
import type { MountPoints } from "./mount-points.ts";
import { type Descriptor, type OpenFiles, toOpenFlags } from "./open-files.ts";
import type { Entry, ProtectedParts } from "./protected-parts.ts";
import { AT_FDCWD, callSystem } from "./system-calls.ts";

const { O_CREAT, O_EXCL, O_WRONLY, S_IFMT, S_IFIFO, S_IFREG, S_IFSOCK } = constants;
const O_TMPFILE = 0o20000000 | constants.O_DIRECTORY;
const AT_SYMLINK_FOLLOW = 0x400;
const RENAME = { noReplace: 1, exchange: 2 };

/** ext4, XFS, Btrfs, tmpfs, overlayfs, ZFS and F2FS, which are local, and take any mode and time. */
const RELIABLE_TYPES = [
  0xef53, 0x58465342, 0x9123683e, 0x1021994, 0x794c7630, 0x2fc12fc1, 0xf2f52010,
];
const MIN_FREE_BYTES = 64 * 1_048_576;

/** Some programs do not check `close`, so where errors are likely, each change waits for its own. */
function expectsNoErrors(fd: number): boolean {
  try {
    const { type, bavail, bsize } = statfsSync(toPath(fd));
    return RELIABLE_TYPES.includes(type) && bavail * bsize >= MIN_FREE_BYTES;
  } catch {
    return false;
  }
}

const toFileMode = (mode: number): number => mode & 0o7777 & ~SET_ID_BITS;

interface EntryChangesDeps {
  readonly tree: FolderTree;
  readonly mounts: MountPoints;
  readonly parts: ProtectedParts;
  readonly owners: FileOwners;
  readonly files: OpenFiles;
  readonly entries: FolderEntries;
  readonly attributes: FileAttributes;
}

export class EntryChanges {
  readonly #deps: EntryChangesDeps;

  constructor(deps: EntryChangesDeps) {
    this.#deps = deps;
  }

  createFile(folder: FileNode, request: FuseRequest, note: NoteState): Buffer[] {
    const { parts, files, entries, attributes } = this.#deps;
    const [given, mode, name] = [request.u32(), toFileMode(request.u32()), request.skip(8).name()];
    const flags = toOpenFlags(given);
    let fd: number | undefined;
    try {
      fd = this.#change(folder, name, note, (at, created) => {
        parts.assertCreatable(created);
        return openSync(toPath(at, name), flags | O_CREAT | O_EXCL, mode);
      });
    } catch (error) {
      // The guest took the name for free. This error makes it look the name up again.
      throw hasCode(error, "EEXIST") && !(given & O_EXCL) ? errnoError("ESTALE") : error;
    }
    try {
      const made = fd === undefined ? undefined : { fd, stats: fstatSync(fd, { bigint: true }) };
      const node = this.#finish(folder, name, request, mode, made);
      const entry = entries.toEntry(
        folder,
        name,
        node,
        made && attributes.show(node, fstatSync(made.fd, { bigint: true }), made.fd),
      );
      // The agent has created a mount point. This handle reaches no file.
      if (parts.isProtected(node)) return [entry, pack(0n, 0, 0)];
      if (made === undefined) return [entry, files.open(node, flags)];
      const opened = files.add(node, made, flags, flags === O_WRONLY && expectsNoErrors(made.fd));
      fd = undefined;
      return [entry, opened];
    } finally {
      if (fd !== undefined) closeSync(fd);
    }
  }

  createUnnamed(folder: FileNode, request: FuseRequest): Buffer[] {
    const { tree, parts, files, entries } = this.#deps;
    parts.assertWritable(folder);
    const [flags, mode] = [toOpenFlags(request.u32()), toFileMode(request.u32())];
    const fd = tree.useFolder(folder, (at) => openSync(toPath(at), flags | O_TMPFILE, mode));
    let node: FileNode, stats: BigIntStats;
    try {
      stats = fstatSync(fd, { bigint: true });
      node = tree.place(folder, "", stats);
      tree.remove(folder, "");
    } catch (error) {
      closeSync(fd);
      throw error;
    }
    const handle = files.add(node, { fd, stats }, flags);
    this.#setOwner(folder, node, request, mode);
    return [entries.toEntry(folder, "", node), handle];
  }

  createFolder(folder: FileNode, request: FuseRequest, note: NoteState): Buffer {
    const [mode, name] = [toFileMode(request.u32()), request.skip(4).name()];
    this.#change(folder, name, note, (fd, entry) => {
      this.#deps.parts.assertCreatable(entry);
      mkdirSync(toPath(fd, name), mode);
    });
    return this.#deps.entries.toEntry(folder, name, this.#finish(folder, name, request, mode));
  }

  /** A pipe or a socket connects only the guest's programs. */
  createSpecial(folder: FileNode, request: FuseRequest, note: NoteState): Buffer {
    const [given, name] = [request.u32(), request.skip(12).name()];
    const [type, mode] = [given & S_IFMT, toFileMode(given)];
    if (![S_IFIFO, S_IFSOCK, S_IFREG].includes(type)) throw errnoError("EPERM");
    this.#change(folder, name, note, (fd, entry) => {
      this.#deps.parts.assertUnrelated(entry);
      callSystem("mknodat", AT_FDCWD, toSystemPath(fd, name), type | mode, 0);
    });
    return this.#deps.entries.toEntry(folder, name, this.#finish(folder, name, request, mode));
  }

  createLink(folder: FileNode, request: FuseRequest, note: NoteState): Buffer {
    const [name, target] = [request.name(), Buffer.from(request.text(), "latin1")];
    this.#change(folder, name, note, (fd, entry) => {
      this.#deps.parts.assertUnrelated(entry);
      symlinkSync(target, toPath(fd, name));
    });
    return this.#deps.entries.toEntry(folder, name, this.#finish(folder, name, request, 0o777));
  }

  createHardLink(folder: FileNode, request: FuseRequest, note: NoteState): Buffer {
    const { tree, parts, files, entries } = this.#deps;
    const [node, name] = [tree.get(request.u64()), request.name()];
    this.#change(folder, name, note, (to, entry) =>
      files.use(node, (fd) => {
        parts.assertWritable(node);
        parts.assertUnrelated(entry);
        // This follows only the link in /proc, also if the file is a link itself.
        if (hasSystemCalls())
          callSystem(
            "linkat",
            AT_FDCWD,
            toSystemPath(fd),
            AT_FDCWD,
            toSystemPath(to, name),
            AT_SYMLINK_FOLLOW,
          );
        else
          tree.useFolder(node.parent, (from) =>
            linkSync(toPath(from, node.name), toPath(to, name)),
          );
      }),
    );
    return entries.lookUp(folder, name);
  }

  rename(folder: FileNode, request: FuseRequest, note: NoteState, hasFlags: boolean): void {
    const { tree, mounts, parts, owners } = this.#deps;
    const [target, flags] = [tree.get(request.u64()), hasFlags ? request.u32() : 0];
    const [name, newName] = [request.skip(hasFlags ? 4 : 0).name(), request.name()];
    // The remaining flag would create a device.
    if (flags & ~(RENAME.noReplace | RENAME.exchange)) throw errnoError("EINVAL");
    const moves = [{ parent: target, name: newName, pinned: mounts.findShown(folder, name) }];
    if (flags & RENAME.exchange)
      moves.push({ parent: folder, name, pinned: mounts.findShown(target, newName) });
    this.#change(folder, name, note, (from, moved) =>
      this.#useWritable(target, (to) => {
        const replaced = { folder: target, name: newName, stats: statEntry(to, newName) };
        parts.assertMovable(moved, replaced);
        if (flags & RENAME.exchange) parts.assertMovable(replaced, moved);
        if (flags === 0) mounts.release(target, newName);
        if (flags === 0) renameSync(toPath(from, name), toPath(to, newName));
        else
          callSystem(
            "renameat2",
            AT_FDCWD,
            toSystemPath(from, name),
            AT_FDCWD,
            toSystemPath(to, newName),
            flags,
          );
        if (flags === 0) owners.noteRemoval(replaced.stats);
      }),
    );
    tree.remove(folder, name);
    if (flags === 0) this.#noteRemoval(target, newName);
    for (const { pinned, ...place } of moves) {
      const stats = tree.tryStat(place.parent, place.name);
      if (pinned !== undefined) mounts.noteRename(pinned, place);
      else if (stats !== undefined)
        tree.place(place.parent, place.name, stats).stamp = toStamp(stats);
    }
  }

  remove(folder: FileNode, name: string, note: NoteState, isFolder: boolean): void {
    const { mounts, parts, owners } = this.#deps;
    this.#change(folder, name, note, (fd, entry) => {
      if (isFolder) parts.assertRemovable(entry);
      else parts.assertUnrelated(entry);
      mounts.release(folder, name);
      (isFolder ? rmdirSync : unlinkSync)(toPath(fd, name));
      owners.noteRemoval(entry.stats);
    });
    this.#noteRemoval(folder, name);
  }

  /** Another folder may get the inode, and needs a watch of its own. */
  #noteRemoval(folder: FileNode, name: string): void {
    const { tree } = this.#deps;
    const node = tree.remove(folder, name);
    if (node?.isFolder !== true || tree.isSame(node, tree.tryStat(folder, name))) return;
    tree.unwatch(node);
    node.generation++;
    node.isLost = true;
    if (!node.isRecovered) return;
    // The guest may now forget the node, and with it a generation that no later process would know.
    node.isRecovered = false;
    node.lookups = 1;
  }

  /** Skips the work if the client's previous process has changed what the name stands for. */
  #change<T>(
    folder: FileNode,
    name: string,
    note: NoteState,
    work: (fd: number, entry: Entry) => T,
  ): T | undefined {
    return this.#useWritable(folder, (fd) => {
      const stats = statEntry(fd, name);
      const inode = BigInt.asUintN(64, stats?.ino ?? 0n);
      return (note(inode) ?? inode) === inode ? work(fd, { folder, name, stats }) : undefined;
    });
  }

  #useWritable<T>(folder: FileNode, work: (fd: number) => T): T {
    return this.#deps.tree.useFolder(folder, (fd, stats) => {
      const result = this.#deps.owners.withAccess(stats, fd, () => work(fd));
      this.#deps.tree.noteChange(folder, fd);
      return result;
    });
  }

  #finish(
    folder: FileNode,
    name: string,
    request: FuseRequest,
    mode: number,
    made?: Descriptor,
  ): FileNode {
    const stats = made?.stats ?? this.#deps.tree.tryStat(folder, name);
    if (stats === undefined) throw errnoError("ENOENT");
    const node = this.#deps.mounts.place(folder, name, stats);
    this.#setOwner(folder, node, request, mode, made);
    return node;
  }

  /** Gives a new file to the guest's user, as docker does, and undoes this process's umask. */
  #setOwner(
    folder: FileNode,
    node: FileNode,
    { uid, gid }: FuseRequest,
    mode: number,
    made?: Descriptor,
  ): void {
    const { tree, files, owners } = this.#deps;
    const above = tree.use(folder, (fd, stats) => owners.read(stats, fd));
    const inherited = above.mode & SET_GROUP_ID;
    const change = (fd: number, stats: BigIntStats): void => {
      const owner = owners.canGiveAway ? { uid, gid: inherited ? above.gid : gid } : undefined;
      const bits = node.isFolder ? mode | inherited : mode;
      const isOwned =
        owner === undefined || (uid === Number(stats.uid) && owner.gid === Number(stats.gid));
      if (isOwned && bits === (Number(stats.mode) & 0o7777) && !node.isFolder) return;
      try {
        owners.change(stats, fd, { mode: bits, ...(!isOwned && owner) });
      } catch (error) {
        // Some file systems have no modes or owners.
        if (hasCode(error, "ENOSPC", "EIO")) throw error;
      }
    };
    if (made === undefined) files.use(node, change);
    else change(made.fd, made.stats);
  }
}
