/** Looks up and lists the names in a served folder. */
import { createHash } from "node:crypto";
import { type BigIntStats, readdirSync, readlinkSync } from "node:fs";
import type { FileAttributes } from "./file-attributes.ts";
import type { FolderScans } from "./folder-scans.ts";
import { type FileNode, type FolderTree, statEntry, toPath } from "./folder-tree.ts";
import { type FuseRequest, MAX_DATA_BYTES, pack } from "./fuse-messages.ts";
import type { MountPoints } from "./mount-points.ts";

/** The kernel caps it. */
const FOR_EVER_S = 2n ** 32n;
const INODE_AT = 40;
const MODE_AT = 100;
const ENTRY_BYTES = 128;
const DIRENT_BYTES = 24;
const FOLDER_TYPE = 4;
const DOTS = [
  { name: ".", position: 1 },
  { name: "..", position: 2 },
];

/** A position follows from the name, so that it holds while a program deletes what it has read. */
const listFolder = (names: readonly string[]) => [
  ...DOTS,
  ...[...new Set(names)]
    .map((name) => ({
      name,
      position: 3 + createHash("sha256").update(name).digest().readUIntLE(0, 6),
    }))
    .sort((a, b) => a.position - b.position),
];

export class FolderEntries {
  readonly #tree: FolderTree;
  readonly #mounts: MountPoints;
  readonly #attributes: FileAttributes;
  readonly #scans: FolderScans;
  /** Of the folders that the guest is reading. */
  readonly #listings = new WeakMap<FileNode, ReturnType<typeof listFolder>>();

  constructor(
    tree: FolderTree,
    mounts: MountPoints,
    attributes: FileAttributes,
    scans: FolderScans,
  ) {
    this.#tree = tree;
    this.#mounts = mounts;
    this.#attributes = attributes;
    this.#scans = scans;
  }

  lookUp(folder: FileNode, name: string): Buffer {
    try {
      return this.#use(folder, (fd, stats) => {
        const entry = this.#find(folder, name, fd);
        // Without attributes, the guest remembers that the name does not exist.
        if (entry === undefined)
          return Buffer.concat([pack(0n, 0n, this.#tree.validSeconds(folder))], ENTRY_BYTES);
        const isFolder = entry.readUInt32LE(MODE_AT) >> 12 === FOLDER_TYPE;
        if (stats && !isFolder) this.#scans.noteLookup(folder, stats);
        return entry;
      });
    } catch (error) {
      const pinned = this.#mounts.findShown(folder, name);
      if (pinned === undefined) throw error;
      return this.toEntry(folder, name, pinned);
    }
  }

  readLink = (node: FileNode): Buffer =>
    this.#tree.use(node, () =>
      this.#tree.useFolder(node.parent, (fd) => readlinkSync(toPath(fd, node.name), "buffer")),
    );

  list(folder: FileNode, request: FuseRequest): Buffer[] {
    const after = request.skip(8).offset();
    let room = Math.min(request.u32(), MAX_DATA_BYTES);
    return this.#use(folder, (fd) => {
      const listing =
        (after === 0 ? undefined : this.#listings.get(folder)) ??
        listFolder([
          ...(fd === undefined ? [] : readdirSync(toPath(fd), "latin1")),
          ...this.#mounts.listNames(folder),
        ]);
      const parts: Buffer[] = [];
      for (const { name, position } of listing) {
        if (position <= after) continue;
        const text = Buffer.alloc((name.length + 7) & ~7);
        const bytes = ENTRY_BYTES + DIRENT_BYTES + text.length;
        if (bytes > room) break;
        const isDot = position <= DOTS.length;
        const entry = isDot ? Buffer.alloc(ENTRY_BYTES) : this.#find(folder, name, fd, true);
        if (entry === undefined) continue;
        room -= bytes;
        text.write(name, "latin1");
        const type = isDot ? FOLDER_TYPE : entry.readUInt32LE(MODE_AT) >> 12;
        const inode = isDot ? (folder.shownInode ?? folder.id) : entry.readBigUInt64LE(INODE_AT);
        parts.push(entry, pack(inode, BigInt(position), name.length, type), text);
      }
      if (parts.length > 0) this.#listings.set(folder, listing);
      else this.#listings.delete(folder);
      if (parts.length === 0) this.#scans.noteListed(folder);
      return parts;
    });
  }

  /** Notes that the guest gets the node under this name. */
  toEntry(
    parent: FileNode,
    name: string,
    node: FileNode,
    attributes = this.#attributes.read(node),
  ): Buffer {
    const valid = this.#mounts.isPermanent(node) ? FOR_EVER_S : this.#tree.validSeconds(parent);
    this.#mounts.noteShown(node, { parent, name });
    node.lookups++;
    return Buffer.concat([
      pack(node.id, node.generation, valid, this.#attributes.validSeconds(node), 0n),
      attributes,
    ]);
  }

  /** A pinned folder that the host has deleted has no descriptor, and holds only mount points. */
  #use<T>(folder: FileNode, work: (fd?: number, stats?: BigIntStats) => T): T {
    const isMissing = () => folder.isPinned === true && this.#tree.tryStat(folder) === undefined;
    if (isMissing()) this.#mounts.settle();
    return isMissing() ? work() : this.#tree.useFolder(folder, work);
  }

  #find(
    folder: FileNode,
    name: string,
    fd: number | undefined,
    isListing = false,
  ): Buffer | undefined {
    const stats = fd === undefined ? undefined : statEntry(fd, name);
    const pinned = this.#mounts.find(folder, name, stats);
    if (pinned !== undefined) return this.toEntry(folder, name, pinned);
    if (fd === undefined || stats === undefined) {
      // A listing that leaves a name out does not make the guest forget the name.
      if (!isListing) this.#tree.remove(folder, name);
      return undefined;
    }
    const node = this.#tree.place(folder, name, stats);
    // The first use starts the watch that keeps a folder's attributes current.
    const current = node.isFolder && node.watcher === undefined ? this.#tree.tryStat(node) : stats;
    return this.toEntry(
      folder,
      name,
      node,
      this.#attributes.show(node, current ?? stats, fd, name),
    );
  }
}
