/**
 * The files of a served folder that a guest knows, and the only way to them. Each part of a path is
 * opened below the descriptor of the previous part, and no link is followed. So no link or rename
 * leads out of the folder, also while another guest changes it.
 */
import {
  type BigIntStats,
  type FSWatcher,
  closeSync,
  constants,
  fstatSync,
  lstatSync,
  openSync,
  readlinkSync,
  statfsSync,
  watch,
} from "node:fs";
import { basename, dirname } from "node:path";
import { AppError } from "../../domain/index.ts";
import { errnoError, hasCode, packText } from "./fuse-messages.ts";

/** Node.js does not name this flag of Linux. It opens a place, and not the file's content. */
export const O_PATH = 0o10000000;
const ROOT_ID = 1n;
const MAX_NODES = 1_000_000;
const MAX_DEPTH = 512;
const MAX_WATCHED = 20_000;
/** Marks the id of a file whose inode gave its id to a mount point before. */
const SECOND_ID = 1n << 63n;
/** An id with this mark has a digest of the file's birth above its inode. The modulus is a prime. */
const DATED = { mark: 1n << 62n, inodeBits: 40n, modulus: 4_194_301n };
/** ext4 and XFS give a deleted file's inode to the next file. On overlayfs, a birth can change. */
const REUSING_TYPES = [0xef53, 0x58465342];
/** How long a guest may keep what it was told. A notice can be lost, so both times are short. */
export const VALID_S = { watched: 30n, other: 1n };
/** NFS, FUSE, 9p, CIFS and SMB2, whose changes by other machines cause no event. */
const REMOTE_TYPES = [0x6969, 0x65735546, 0x1021997, 0xff534d42, 0xfe534d42];

/** The time of birth tells a file from a deleted file that had its inode. It is 0 if unknown. */
interface Identity {
  inode: bigint;
  birth: bigint;
}

export interface FileNode extends Identity {
  /** Follows from the inode, so that it stays the same for the client's next process. */
  readonly id: bigint;
  parent?: FileNode;
  name: string;
  /** How often the guest has looked the node up, and has not forgotten that since. */
  lookups: number;
  /**
   * The guest may have the node from this client's previous process. The number of those look-ups is
   * unknown, so the node is never forgotten.
   */
  isRecovered?: boolean;
  isFolder: boolean;
  /** A mount lies at or below the node. See `MountPoints`. */
  isPinned?: boolean;
  /** A search for the node has failed. */
  isLost?: boolean;
  /** Tells a new folder from a deleted folder that had its inode. */
  generation: bigint;
  /** Of the attributes that the guest has. */
  stamp: string;
  /** The file was seen deleted or with several names, so a change may come with an unknown name. */
  mayLackEvents?: boolean;
  shownMtimeNs?: bigint;
  shownInode?: bigint;
  children?: Map<string, FileNode>;
  /** Null if the folder cannot be watched. */
  watcher?: FSWatcher | null;
}

export const toPath = (fd: number, name?: string): Buffer =>
  Buffer.from(`/proc/self/fd/${fd}${name === undefined ? "" : `/${name}`}`, "latin1");
/** The same path for `callSystem`. */
export const toSystemPath = (fd: number, name?: string): Buffer =>
  packText(toPath(fd, name).toString("latin1"));
export const toStamp = ({ ino, ctimeNs, mtimeNs, size, mode, nlink }: BigIntStats): string =>
  `${ino} ${ctimeNs} ${mtimeNs} ${size} ${mode} ${nlink}`;
export const statEntry = (fd: number, name: string) =>
  lstatSync(toPath(fd, name), { bigint: true, throwIfNoEntry: false });

let hasBirths: boolean | undefined;
/** Without `statx`, Node.js reports the last change as the birth, even in /proc, which has none. */
export const toBirth = ({ birthtimeNs }: BigIntStats): bigint =>
  (hasBirths ??= lstatSync("/proc/self").birthtimeMs === 0) ? birthtimeNs : 0n;

/** The parts of the node's path in the served folder. */
export function listNames(node: FileNode): string[] {
  const names: string[] = [];
  for (let at: FileNode | undefined = node; at?.name; at = at.parent) {
    if (names.unshift(at.name) > MAX_DEPTH) throw errnoError("ELOOP");
  }
  return names;
}

export class FolderTree {
  /** Has a name if it is a single file, which an editor may replace in its folder. */
  readonly root: FileNode;
  /** Called for each event in a watched folder, also for those that the guest has caused. */
  onEvent: (folder: FileNode, name: string) => void = () => undefined;
  /** Called for each name that may be new in a folder. */
  onName: (folder: FileNode, name: string) => void = () => undefined;
  /** Called for an id that the guest may have from this client's previous process. */
  onUnknown: () => void = () => undefined;
  /** Earlier agents find a file's mappings only if its number and its id have the same low half. */
  showsHostInodes = false;
  readonly #base: number;
  readonly #device: bigint;
  readonly #datesIds: boolean;
  readonly #nodes = new Map<bigint, FileNode>();
  #watched = 0;
  #held: { readonly folder: FileNode; readonly fd: number; stats: BigIntStats } | undefined;

  /**
   * @param source without links
   * @param datesIds keeps the id of a deleted file from naming a later file. It must not
   * change during a sandbox's life, because the guest needs the ids that it knows.
   * @throws AppError invalid_request if a link has taken the source's place
   */
  constructor(source: string, isFile: boolean, datesIds = false) {
    const folder = isFile ? dirname(source) : source;
    this.#base = openSync(folder, O_PATH | constants.O_DIRECTORY);
    if (readlinkSync(toPath(this.#base)) !== folder) {
      closeSync(this.#base);
      throw new AppError(
        "invalid_request",
        `${source} is not served: a link has replaced a part of it`,
      );
    }
    this.#device = fstatSync(this.#base, { bigint: true }).dev;
    this.#datesIds = datesIds && REUSING_TYPES.includes(statfsSync(toPath(this.#base)).type);
    this.root = Object.assign(this.add(ROOT_ID), {
      name: isFile ? Buffer.from(basename(source)).toString("latin1") : "",
      isFolder: !isFile,
    });
    this.#watch(this.root, this.#base);
  }

  /** After ESTALE, the kernel looks the path up again. */
  get(id: bigint): FileNode {
    if (!this.#nodes.has(id)) this.onUnknown();
    const node = this.#nodes.get(id);
    if (node === undefined) throw errnoError("ESTALE");
    return node;
  }

  /** Returns the node with this id. A new node has no place yet. */
  add(id: bigint): FileNode {
    const known = this.#nodes.get(id);
    if (known !== undefined) return known;
    if (this.#nodes.size >= MAX_NODES) throw errnoError("ENFILE");
    const node = {
      id,
      inode: 0n,
      birth: 0n,
      name: "",
      lookups: 0,
      isFolder: false,
      generation: 0n,
      stamp: "",
    };
    this.#nodes.set(id, node);
    return node;
  }

  find = (stats: BigIntStats): FileNode | undefined => this.#nodes.get(this.#toId(stats));

  identify = (stats: BigIntStats): Identity => ({
    inode: this.#toInode(stats),
    birth: toBirth(stats),
  });

  isSame = ({ inode, birth }: Identity, stats: BigIntStats | undefined): boolean =>
    stats !== undefined && inode === this.#toInode(stats) && birth === toBirth(stats);

  /** The descriptor is closed after the work. That of a link stands for the link itself. */
  use<T>(node: FileNode, work: (fd: number, stats: BigIntStats) => T): T {
    const check = (fd: number): T => {
      const stats = fstatSync(fd, { bigint: true });
      const isSame =
        node === this.root ? node.isFolder || stats.isFile() : this.#toInode(stats) === node.inode;
      if (!isSame) throw errnoError("ESTALE");
      if (stats.isDirectory()) this.#watch(node, fd);
      return work(fd, stats);
    };
    const held = this.#held;
    if (held?.folder === node) return work(held.fd, held.stats);
    if (held !== undefined && held.folder === node.parent)
      return this.usePath([node.name], check, held.fd);
    return this.usePath(listNames(node), check);
  }

  /** Opens the folder's path once for work that uses the folder and its entries several times. */
  hold<T>(folder: FileNode, work: () => T): T {
    return this.useFolder(folder, (fd, stats) => {
      this.#held = { folder, fd, stats };
      try {
        return work();
      } finally {
        this.#held = undefined;
      }
    });
  }

  /** Notes a change by the guest, whose kernel needs no notice of it. */
  noteChange(folder: FileNode, fd: number): void {
    const stats = fstatSync(fd, { bigint: true });
    folder.stamp = toStamp(stats);
    if (this.#held?.folder === folder) this.#held.stats = stats;
  }

  usePath<T>(names: readonly string[], work: (fd: number) => T, from = this.#base): T {
    let fd = from;
    const replace = (next: number): void => {
      if (fd !== from) closeSync(fd);
      fd = next;
    };
    try {
      try {
        for (const name of names)
          replace(openSync(toPath(fd, name), O_PATH | constants.O_NOFOLLOW));
      } catch (error) {
        throw hasCode(error, "ENOENT", "ENOTDIR") ? errnoError("ESTALE") : error;
      }
      return work(fd);
    } finally {
      replace(from);
    }
  }

  useFolder<T>(node: FileNode | undefined, work: (fd: number, stats: BigIntStats) => T): T {
    if (node === undefined) throw errnoError("EPERM");
    return this.use(node, (fd, stats) => {
      if (!stats.isDirectory()) throw errnoError("ENOTDIR");
      return work(fd, stats);
    });
  }

  /** Returns the attributes of a node or of its entry, and undefined if they cannot be read. */
  tryStat(node: FileNode, name?: string): BigIntStats | undefined {
    try {
      return name === undefined
        ? this.use(node, (_fd, stats) => stats)
        : this.useFolder(node, (fd) => statEntry(fd, name));
    } catch {
      return undefined;
    }
  }

  /** Notes where a file is now. A file without a name can only be reached by its descriptors. */
  place(parent: FileNode, name: string, stats: BigIntStats): FileNode {
    const node = this.add(this.#toId(stats));
    if (node.isFolder && !this.isSame(node, stats)) {
      this.unwatch(node);
      // In the same place, overlayfs may only have copied the folder to its upper layer.
      const isElsewhere = node.parent !== parent || node.name !== name;
      if (isElsewhere && node.lookups > 0 && !node.isRecovered) node.generation++;
    }
    this.move(node, parent, name);
    return Object.assign(node, this.identify(stats), {
      isFolder: stats.isDirectory(),
      isLost: false,
    });
  }

  move(node: FileNode, parent: FileNode, name: string): void {
    Object.assign(node, { parent, name });
    (parent.children ??= new Map()).set(name, node);
    this.onName(parent, name);
  }

  /** Notes that a name is gone. */
  remove(parent: FileNode, name: string): FileNode | undefined {
    const node = parent.children?.get(name);
    parent.children?.delete(name);
    return node;
  }

  forget(id: bigint, count: bigint): void {
    const node = this.#nodes.get(id);
    if (node === undefined || node === this.root || node.isRecovered) return;
    node.lookups -= Number(count);
    if (node.lookups > 0 || node.isPinned) return;
    this.#nodes.delete(id);
    this.unwatch(node);
    if (node.parent?.children?.get(node.name) === node) node.parent.children.delete(node.name);
  }

  /** For what is in the folder. */
  validSeconds = (folder: FileNode): bigint => (folder.watcher ? VALID_S.watched : VALID_S.other);

  #watch(folder: FileNode, fd: number): void {
    if (folder.watcher !== undefined) return;
    folder.watcher = null;
    try {
      if (this.#watched >= MAX_WATCHED || REMOTE_TYPES.includes(statfsSync(toPath(fd)).type))
        return;
      folder.watcher = watch(
        toPath(fd),
        { encoding: "latin1", persistent: false },
        (_event, name) => {
          this.onName(folder, name ?? "");
          this.onEvent(folder, name ?? "");
        },
      );
      folder.watcher.on("error", () => this.unwatch(folder));
      this.#watched++;
    } catch {
      // The user's limit of watches is reached.
    }
  }

  close(): void {
    for (const node of this.#nodes.values()) this.unwatch(node);
    closeSync(this.#base);
  }

  /** The next use of the folder watches it again. */
  unwatch(node: FileNode): void {
    if (node.watcher) this.#watched--;
    node.watcher?.close();
    node.watcher = undefined;
  }

  /** The host's own number, which git's index records. Other file systems differ in the high bits. */
  toShownInode(node: FileNode, stats: BigIntStats): bigint {
    if (this.showsHostInodes && node !== this.root) return this.#toNumber(stats);
    const { id, inode } = node;
    // Programs of 32 bits need small numbers. Another file may have a pinned node's first inode.
    return this.#datesIds && id & DATED.mark && id === inode ? id % (1n << DATED.inodeBits) : id;
  }

  #toNumber = ({ ino, dev }: BigIntStats): bigint => ino ^ ((dev ^ this.#device) << 40n);

  #toInode(stats: BigIntStats): bigint {
    const inode = BigInt.asUintN(63, this.#toNumber(stats)) + 2n;
    if (!this.#datesIds || inode >> DATED.inodeBits !== 0n) return inode;
    const digest = BigInt.asUintN(64, toBirth(stats)) % DATED.modulus;
    return DATED.mark | (digest << DATED.inodeBits) | inode;
  }

  #toId(stats: BigIntStats): bigint {
    const inode = this.#toInode(stats);
    return this.#nodes.get(inode)?.isPinned ? inode ^ SECOND_ID : inode;
  }
}
