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
  readdirSync,
  readlinkSync,
  statfsSync,
  watch,
} from "node:fs";
import { basename, dirname } from "node:path";
import { AppError } from "../../domain/index.ts";
import { entryNotice, errnoError, inodeNotice } from "./fuse-messages.ts";

/** Node.js does not name this flag of Linux. It opens a place, and not the file's content. */
const O_PATH = 0o10000000;
const ROOT_ID = 1n;
const MAX_NODES = 1_000_000;
const MAX_DEPTH = 512;
const MAX_WATCHED = 20_000;
const MAX_SEARCHED = 50_000;
/** How long a guest may keep what it was told. A notice can be lost, so both times are short. */
const VALID_S = { watched: 30n, other: 1n };
/** NFS, FUSE, 9p, CIFS and SMB2, whose changes by other machines cause no event. */
const REMOTE_TYPES = [0x6969, 0x65735546, 0x1021997, 0xff534d42, 0xfe534d42];

export interface FileNode {
  /** Follows from the inode, so that it stays the same for the client's next process. */
  readonly id: bigint;
  parent?: FileNode;
  name: string;
  lookups: number;
  /** Tells a new folder from a deleted folder that had its inode. */
  generation: bigint;
  /** Of the attributes that the guest has. */
  stamp: string;
  children?: Map<string, FileNode>;
  /** Null if the folder cannot be watched. */
  watcher?: FSWatcher | null;
}

export const toPath = (fd: number, name?: string): Buffer =>
  Buffer.from(`/proc/self/fd/${fd}${name === undefined ? "" : `/${name}`}`, "latin1");
export const toStamp = ({ ino, ctimeNs, size, mode }: BigIntStats): string =>
  `${ino} ${ctimeNs} ${size} ${mode}`;
export const statEntry = (fd: number, name: string) =>
  lstatSync(toPath(fd, name), { bigint: true, throwIfNoEntry: false });

export class FolderTree {
  readonly #base: number;
  readonly #device: bigint;
  /** Has a name if it is a single file, which an editor may replace in its folder. */
  readonly #root: FileNode;
  readonly #nodes = new Map<bigint, FileNode>();
  readonly #notify: (notice: Buffer) => void;
  #watched = 0;
  #hasSearched = false;

  /** @param source without links @throws AppError invalid_request if a link has taken its place */
  constructor(source: string, isFile: boolean, notify: (notice: Buffer) => void) {
    const folder = isFile ? dirname(source) : source;
    this.#base = openSync(folder, O_PATH | constants.O_DIRECTORY);
    if (readlinkSync(toPath(this.#base)) !== folder) {
      closeSync(this.#base);
      throw new AppError(
        "invalid_request",
        `${source} is not served: a link has replaced a part of it`,
      );
    }
    this.#notify = notify;
    this.#device = fstatSync(this.#base, { bigint: true }).dev;
    this.#root = {
      id: ROOT_ID,
      name: isFile ? Buffer.from(basename(source)).toString("latin1") : "",
      lookups: Infinity,
      generation: 0n,
      stamp: "",
    };
    this.#nodes.set(ROOT_ID, this.#root);
    this.watch(this.#root, this.#base);
  }

  /** After ESTALE, the kernel looks the path up again. */
  get(id: bigint): FileNode {
    if (!this.#nodes.has(id) && !this.#hasSearched) this.#search();
    const node = this.#nodes.get(id);
    if (node === undefined) throw errnoError("ESTALE");
    return node;
  }

  /** The descriptor is closed after the work. That of a link stands for the link itself. */
  use<T>(node: FileNode, work: (fd: number, stats: BigIntStats) => T): T {
    const names: string[] = [];
    for (let at: FileNode | undefined = node; at?.name; at = at.parent) {
      if (names.unshift(at.name) > MAX_DEPTH) throw errnoError("ELOOP");
    }
    let fd = this.#base;
    const replace = (next: number): void => {
      if (fd !== this.#base) closeSync(fd);
      fd = next;
    };
    try {
      try {
        for (const name of names)
          replace(openSync(toPath(fd, name), O_PATH | constants.O_NOFOLLOW));
      } catch (error) {
        throw /^(ENOENT|ENOTDIR)$/.test((error as NodeJS.ErrnoException).code ?? "")
          ? errnoError("ESTALE")
          : error;
      }
      const stats = fstatSync(fd, { bigint: true });
      const isSame =
        node === this.#root ? node.name === "" || stats.isFile() : this.#toId(stats) === node.id;
      if (!isSame) throw errnoError("ESTALE");
      return work(fd, stats);
    } finally {
      replace(this.#base);
    }
  }

  useFolder<T>(node: FileNode | undefined, work: (fd: number) => T): T {
    if (node === undefined) throw errnoError("EPERM");
    return this.use(node, (fd, stats) => {
      if (!stats.isDirectory()) throw errnoError("ENOTDIR");
      this.watch(node, fd);
      return work(fd);
    });
  }

  /** Notes where a file is now. */
  place(parent: FileNode, name: string, stats: BigIntStats): FileNode {
    const id = this.#toId(stats);
    if (this.#nodes.size >= MAX_NODES && !this.#nodes.has(id)) throw errnoError("ENFILE");
    const node = Object.assign(this.#nodes.get(id) ?? { id, lookups: 0, generation: 0n }, {
      parent,
      name,
      stamp: toStamp(stats),
    });
    this.#nodes.set(id, node);
    (parent.children ??= new Map()).set(name, node);
    return node;
  }

  /** Notes that a name is gone. Another folder may get the inode, and needs a watch of its own. */
  remove(parent: FileNode, name: string): FileNode | undefined {
    const node = parent.children?.get(name);
    parent.children?.delete(name);
    if (node !== undefined) this.#unwatch(node);
    return node;
  }

  forget(id: bigint, count: bigint): void {
    const node = this.#nodes.get(id);
    if (node === undefined || (node.lookups -= Number(count)) > 0) return;
    this.#nodes.delete(id);
    this.#unwatch(node);
    if (node.parent?.children?.get(node.name) === node) node.parent.children.delete(node.name);
  }

  /** For what is in the folder. */
  validSeconds = (folder: FileNode): bigint => (folder.watcher ? VALID_S.watched : VALID_S.other);

  watch(folder: FileNode, fd: number): void {
    if (folder.watcher !== undefined) return;
    folder.watcher = null;
    try {
      if (this.#watched >= MAX_WATCHED || REMOTE_TYPES.includes(statfsSync(toPath(fd)).type))
        return;
      folder.watcher = watch(
        toPath(fd),
        { encoding: "latin1", persistent: false },
        (_event, name) => this.#compare(folder, name ?? ""),
      );
      folder.watcher.on("error", () => this.#unwatch(folder));
      this.#watched++;
    } catch {
      // The user's limit of watches is reached.
    }
  }

  close(): void {
    for (const node of this.#nodes.values()) this.#unwatch(node);
    closeSync(this.#base);
  }

  #toId = ({ ino, dev }: BigIntStats): bigint =>
    BigInt.asUintN(63, ino ^ ((dev ^ this.#device) << 40n)) + 2n;

  #unwatch(node: FileNode): void {
    if (node.watcher) this.#watched--;
    node.watcher?.close();
    node.watcher = undefined;
  }

  /** The guest's own changes cause events as well, but leave no difference. */
  #compare(folder: FileNode, name: string): void {
    const isOfFile = this.#root.name !== "";
    if (name === "" || (isOfFile && name !== this.#root.name)) return;
    const known = isOfFile ? this.#root : folder.children?.get(name);
    try {
      const now = isOfFile
        ? statEntry(this.#base, name)
        : this.useFolder(folder, (fd) => statEntry(fd, name));
      if (known !== undefined && known.stamp !== (now && toStamp(now))) {
        // A folder that was deleted and created again may have its earlier inode.
        if (!isOfFile && known.watcher) this.#renew(known);
        this.#notify(inodeNotice(known.id));
      }
      if (isOfFile || known?.id === (now && this.#toId(now))) return;
    } catch {
      // The folder itself is gone.
    }
    this.remove(folder, name);
    this.#notify(entryNotice(folder.id, name));
    this.#notify(inodeNotice(folder.id));
  }

  #renew(folder: FileNode): void {
    this.#unwatch(folder);
    for (const name of [...(folder.children?.keys() ?? [])]) this.#compare(folder, name);
  }

  /** Finds the open files and folders that the guest has from this client's previous process. */
  #search(): void {
    this.#hasSearched = true;
    const folders = new Set([this.#root]);
    const add = (folder: FileNode, fd: number): void => {
      for (const name of readdirSync(toPath(fd), "latin1").slice(0, MAX_SEARCHED)) {
        const stats = statEntry(fd, name);
        if (stats === undefined) continue;
        const node = this.place(folder, name, stats);
        if (stats.isDirectory()) folders.add(node);
      }
    };
    for (const folder of folders) {
      try {
        if (this.#nodes.size < MAX_SEARCHED) this.useFolder(folder, (fd) => add(folder, fd));
      } catch {
        // The user may not read it, so the guest has nothing open there.
      }
    }
  }
}
