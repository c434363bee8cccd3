/**
 * The content store: `content/HEX`, or `content/HEX.CHUNK_BYTES` for a digest over smaller chunks.
 * Links cannot leave a file system, so a folder that is a disk of its own has its part of the store
 * in `FOLDER/.content`. Nothing is flushed, because the owners' links keep the files.
 */
import type { Stats } from "node:fs";
import { link, lstat, readdir, rm } from "node:fs/promises";
import { dirname, join, relative } from "node:path";
import {
  CHUNK_SIZE_BYTES,
  CONTENT_FOLDER,
  KeyedLock,
  digestToHex,
  noneIfMissing,
  noneIfNoFolder,
  slices,
  type ContentStore,
  type FileIdentity,
  type Log,
  type StoredFile,
} from "../domain/index.ts";
import { makeFolders } from "../system/durable.ts";

const FILE_NAME = /^([0-9a-f]{64})(?:\.(\d+))?$/;
/** Files that are examined together. More would delay others in the thread pool. */
const BATCH_SIZE = 64;

interface Entry extends StoredFile {
  readonly inode: string;
}

const toInode = ({ dev, ino }: FileIdentity): string => `${dev}:${ino}`;

const statIfPresent = (path: string): Promise<Stats | undefined> =>
  lstat(path).catch((error: unknown) => void noneIfMissing(error));

/** Lists the folders that the store may have, its usual folder first. */
export const listContentFolders = (dataDir: string): string[] => [
  join(dataDir, "content"),
  ...["sandboxes", "volumes", "volume-snapshots", "copies"].map((name) =>
    join(dataDir, name, CONTENT_FOLDER),
  ),
];

/** What a copy in another thread needs for `countUses` and `isSuspect`. */
export type ContentChange =
  /** `inode` is `DEV:INO`. */
  | { readonly inode: string; readonly entries: number }
  | { readonly digest: string; readonly isSuspect: boolean };

export class FileContentStore implements ContentStore {
  readonly #folders: readonly string[];
  readonly #dataDir: string;
  readonly #log: Log;
  readonly #entries = new Map<string, Entry>();
  /** A file has one entry for each size of chunks by which it was hashed. */
  readonly #inodes = new Map<string, readonly Entry[]>();
  readonly #lock = new KeyedLock();
  readonly #suspects = new Set<string>();
  readonly #releaseListeners = new Set<() => void>();
  readonly #suspectListeners = new Set<(digest: string) => void>();
  readonly #changeListeners = new Set<(changes: readonly ContentChange[]) => void>();

  constructor(dataDir: string, log: Log) {
    this.#folders = listContentFolders(dataDir);
    this.#dataDir = dataDir;
    this.#log = log;
  }

  /** Finds the files of earlier runs. Never rejects, because their owners do not need the store. */
  async load(): Promise<this> {
    for (const dir of this.#folders) {
      try {
        for (const names of slices(await readdir(dir).catch(noneIfNoFolder), BATCH_SIZE)) {
          await Promise.all(names.map((name) => this.#loadFile(dir, name)));
        }
      } catch (err) {
        this.#log.warn("the content store cannot be read", { dir, err });
      }
    }
    return this;
  }

  async #loadFile(dir: string, name: string): Promise<void> {
    const [, hex, size] = FILE_NAME.exec(name) ?? [];
    if (hex === undefined) return;
    const path = join(dir, name);
    const chunkBytes = size === undefined ? undefined : Number(size);
    this.#remember({
      path,
      digest: `sha256:${hex}`,
      chunkBytes,
      inode: toInode(await lstat(path)),
    });
  }

  find = (digest: string): StoredFile | undefined => this.#entries.get(digest);

  findByIdentity = (file: FileIdentity): StoredFile | undefined =>
    this.#inodes.get(toInode(file))?.[0];

  list = (): StoredFile[] => [...this.#entries.values()];

  countUses = (file: FileIdentity): number =>
    file.nlink - (this.#inodes.get(toInode(file))?.length ?? 0);

  add(file: StoredFile): Promise<void> {
    return this.#lock
      .run(file.digest, () => this.#add(file))
      .catch((err: unknown) => {
        this.#log.debug("a file was not added to the content store", { path: file.path, err });
      });
  }

  async #add({ path: source, digest, chunkBytes: size }: StoredFile): Promise<void> {
    // An equal file that nobody uses gives way, because it is about to be collected.
    await this.#removeUnused(digest);
    if (this.#entries.has(digest)) return;
    const chunkBytes = size === CHUNK_SIZE_BYTES ? undefined : size;
    // Another digest over the same chunks is that of damage, to which no repair may lead.
    const known = this.#inodes.get(toInode(await lstat(source))) ?? [];
    if (known.some((entry) => entry.chunkBytes === chunkBytes)) return;
    const name = digestToHex(digest) + (chunkBytes === undefined ? "" : `.${chunkBytes}`);
    // Sandboxes link the files of these folders, so all are on one file system.
    const place = relative(this.#dataDir, source).replace(
      /^(templates|snapshots|builds)\//,
      "sandboxes/",
    );
    const isAbove = (dir: string) => join(this.#dataDir, place).startsWith(`${dirname(dir)}/`);
    for (const dir of this.#folders.filter(isAbove)) {
      const path = join(dir, name);
      try {
        await makeFolders(dir, 0o700);
        await link(source, path);
        return this.#remember({ path, digest, chunkBytes, inode: toInode(await lstat(path)) });
      } catch (error) {
        if ((error as NodeJS.ErrnoException).code !== "EXDEV") throw error;
      }
    }
  }

  drop = (digest: string): Promise<void> => this.#lock.run(digest, () => this.#remove(digest));

  async collect(kept: ReadonlySet<string> = new Set()): Promise<number> {
    let freed = 0;
    const candidates = [...this.#entries.keys()].filter((digest) => !kept.has(digest));
    for (const digests of slices(candidates, BATCH_SIZE)) {
      const removals = digests.map((digest) =>
        this.#lock.run(digest, () => this.#removeUnused(digest)),
      );
      for (const bytes of await Promise.all(removals)) freed += bytes;
    }
    return freed;
  }

  /** @returns the bytes that have become free */
  async #removeUnused(digest: string): Promise<number> {
    const entry = this.#entries.get(digest);
    const file = entry && (await statIfPresent(entry.path));
    if (file?.isFile() === true && this.countUses(file) > 0) return 0;
    await this.#remove(digest);
    return file?.nlink === 1 ? file.blocks * 512 : 0;
  }

  #remember(entry: Entry): void {
    this.#entries.set(entry.digest, entry);
    this.#inodes.set(entry.inode, [...(this.#inodes.get(entry.inode) ?? []), entry]);
    this.#report(this.#describeInode(entry.inode));
  }

  async #remove(digest: string): Promise<void> {
    const entry = this.#entries.get(digest);
    if (entry === undefined) return;
    await rm(entry.path, { force: true, recursive: true });
    this.#entries.delete(digest);
    const others = this.#inodes.get(entry.inode)?.filter((other) => other !== entry) ?? [];
    if (others.length > 0) this.#inodes.set(entry.inode, others);
    else this.#inodes.delete(entry.inode);
    this.#report(this.#describeInode(entry.inode));
  }

  /** Reports the present state at once, and then each change, until the result is called. */
  watch(listener: (changes: readonly ContentChange[]) => void): () => void {
    listener([
      ...[...this.#inodes.keys()].map(this.#describeInode),
      ...[...this.#suspects].map((digest) => ({ digest, isSuspect: true })),
    ]);
    this.#changeListeners.add(listener);
    return () => void this.#changeListeners.delete(listener);
  }

  readonly #describeInode = (inode: string): ContentChange => ({
    inode,
    entries: this.#inodes.get(inode)?.length ?? 0,
  });

  #report(change: ContentChange): void {
    for (const listener of this.#changeListeners) listener([change]);
  }

  noteRelease(): void {
    for (const listener of this.#releaseListeners) listener();
  }

  onRelease(listener: () => void): () => void {
    this.#releaseListeners.add(listener);
    return () => void this.#releaseListeners.delete(listener);
  }

  setSuspect(digest: string, isSuspect: boolean): void {
    if (this.#suspects.has(digest) === isSuspect) return;
    this.#report({ digest, isSuspect });
    if (!isSuspect) return void this.#suspects.delete(digest);
    this.#suspects.add(digest);
    for (const listener of this.#suspectListeners) listener(digest);
  }

  isSuspect = (digest: string): boolean => this.#suspects.has(digest);

  onSuspect(listener: (digest: string) => void): () => void {
    this.#suspectListeners.add(listener);
    return () => void this.#suspectListeners.delete(listener);
  }
}
