/** The names in a served folder: looks them up, lists, creates, moves and removes them. */
import { createHash } from "node:crypto";
import {
  type BigIntStats,
  chmodSync,
  chownSync,
  constants,
  linkSync,
  mkdirSync,
  openSync,
  readdirSync,
  readlinkSync,
  renameSync,
  rmdirSync,
  symlinkSync,
  unlinkSync,
  closeSync,
} from "node:fs";
import { type FileNode, type FolderTree, statEntry, toPath } from "./folder-tree.ts";
import { FuseRequest, MAX_DATA_BYTES, errnoError, pack, packAttributes } from "./fuse-messages.ts";
import { OpenFiles, toFileMode, toOpenFlags } from "./open-files.ts";

const ENTRY_BYTES = 128;
const DIRENT_BYTES = 24;
const FOLDER_TYPE = 4;
const DOTS = [
  { name: ".", position: 1 },
  { name: "..", position: 2 },
];

/** A position follows from the name, so that it holds while a program deletes what it has read. */
const listFolder = (fd: number) => [
  ...DOTS,
  ...readdirSync(toPath(fd), "latin1")
    .map((name) => ({
      name,
      position: 3 + createHash("sha256").update(name).digest().readUIntLE(0, 6),
    }))
    .sort((a, b) => a.position - b.position),
];

export class FolderEntries {
  readonly #tree: FolderTree;
  readonly #files: OpenFiles;
  /** Of the folders that the guest is reading. */
  readonly #listings = new WeakMap<FileNode, ReturnType<typeof listFolder>>();

  constructor(tree: FolderTree, files: OpenFiles) {
    this.#tree = tree;
    this.#files = files;
  }

  lookUp = (folder: FileNode, name: string): Buffer =>
    this.#tree.useFolder(folder, (fd) => this.#toEntry(folder, name, statEntry(fd, name)));

  readLink = ({ parent, name }: FileNode): Buffer =>
    this.#tree.useFolder(parent, (fd) => readlinkSync(toPath(fd, name), "buffer"));

  list(folder: FileNode, request: FuseRequest): Buffer[] {
    const after = request.skip(8).offset();
    let room = Math.min(request.u32(), MAX_DATA_BYTES);
    return this.#tree.useFolder(folder, (fd) => {
      const listing = (after === 0 ? undefined : this.#listings.get(folder)) ?? listFolder(fd);
      const parts: Buffer[] = [];
      for (const { name, position } of listing) {
        if (position <= after) continue;
        const isDot = position <= DOTS.length;
        const stats = isDot ? undefined : statEntry(fd, name);
        if (stats === undefined && !isDot) continue;
        const text = Buffer.alloc((name.length + 7) & ~7);
        if ((room -= ENTRY_BYTES + DIRENT_BYTES + text.length) < 0) break;
        text.write(name, "latin1");
        const entry = this.#toEntry(folder, name, stats);
        parts.push(
          entry,
          pack(
            entry.readBigUInt64LE(0) || folder.id,
            BigInt(position),
            name.length,
            stats ? Number(stats.mode) >> 12 : FOLDER_TYPE,
          ),
          text,
        );
      }
      if (parts.length > 0) this.#listings.set(folder, listing);
      else this.#listings.delete(folder);
      return parts;
    });
  }

  createFile(folder: FileNode, request: FuseRequest): Buffer[] {
    const [flags, mode, name] = [request.u32(), toFileMode(request.u32()), request.skip(8).name()];
    const fd = this.#tree.useFolder(folder, (at) => {
      // The guest took the name for free. This error makes it look the name up again.
      if (!(flags & constants.O_EXCL) && statEntry(at, name) !== undefined)
        throw errnoError("ESTALE");
      return openSync(
        toPath(at, name),
        toOpenFlags(flags) | constants.O_CREAT | constants.O_EXCL,
        mode,
      );
    });
    let entry: Buffer;
    try {
      entry = this.#finish(folder, name, request, mode);
    } catch (error) {
      closeSync(fd);
      throw error;
    }
    return [entry, this.#files.add(this.#tree.get(entry.readBigUInt64LE(0)), fd)];
  }

  createFolder(folder: FileNode, request: FuseRequest): Buffer {
    const [mode, name] = [toFileMode(request.u32()), request.skip(4).name()];
    this.#tree.useFolder(folder, (fd) => mkdirSync(toPath(fd, name), mode));
    return this.#finish(folder, name, request, mode);
  }

  createLink(folder: FileNode, request: FuseRequest): Buffer {
    const [name, target] = [request.name(), Buffer.from(request.text(), "latin1")];
    this.#tree.useFolder(folder, (fd) => symlinkSync(target, toPath(fd, name)));
    return this.#finish(folder, name, request);
  }

  createHardLink(folder: FileNode, request: FuseRequest): Buffer {
    const tree = this.#tree;
    const [node, name] = [tree.get(request.u64()), request.name()];
    tree.use(node, () =>
      tree.useFolder(node.parent, (from) =>
        tree.useFolder(folder, (to) => linkSync(toPath(from, node.name), toPath(to, name))),
      ),
    );
    return this.lookUp(folder, name);
  }

  rename(folder: FileNode, request: FuseRequest): void {
    const tree = this.#tree;
    const [target, name, newName] = [tree.get(request.u64()), request.name(), request.name()];
    tree.useFolder(target, (to) => {
      tree.useFolder(folder, (from) => renameSync(toPath(from, name), toPath(to, newName)));
      folder.children?.delete(name);
      tree.remove(target, newName);
      const stats = statEntry(to, newName);
      if (stats !== undefined) tree.place(target, newName, stats);
    });
  }

  remove(folder: FileNode, name: string, isFolder: boolean): void {
    this.#tree.useFolder(folder, (fd) => (isFolder ? rmdirSync : unlinkSync)(toPath(fd, name)));
    const node = this.#tree.remove(folder, name);
    if (isFolder && node !== undefined) node.generation++;
  }

  /** Undoes this process's umask. As with docker, root gives a new file to the guest's user. */
  #finish(folder: FileNode, name: string, { uid, gid }: FuseRequest, mode = 0): Buffer {
    const tree = this.#tree;
    const made = tree.useFolder(folder, (fd) => statEntry(fd, name));
    if (made === undefined) throw errnoError("ENOENT");
    tree.use(tree.place(folder, name, made), (fd, stats) => {
      try {
        if ((mode & ~Number(stats.mode)) !== 0)
          chmodSync(toPath(fd), mode | (stats.isDirectory() ? Number(stats.mode) & 0o7777 : 0));
        if (uid !== 0 && process.getuid?.() === 0) chownSync(toPath(fd), uid, gid);
      } catch {
        // Some file systems have no modes or owners.
      }
    });
    return this.lookUp(folder, name);
  }

  /** Without attributes, the guest remembers that the name does not exist. */
  #toEntry(folder: FileNode, name: string, stats: BigIntStats | undefined): Buffer {
    const valid = this.#tree.validSeconds(folder);
    if (stats === undefined) {
      this.#tree.remove(folder, name);
      return Buffer.concat([pack(0n, 0n, valid)], ENTRY_BYTES);
    }
    const node = this.#tree.place(folder, name, stats);
    node.lookups++;
    return Buffer.concat([
      pack(node.id, node.generation, valid, valid, 0n),
      packAttributes(node.id, stats),
    ]);
  }
}
