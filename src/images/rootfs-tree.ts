/**
 * Interface between the layer reader (images/layers) and the filesystem writer (images/ext4). Names
 * and link targets are *byte strings*: one character per byte (`buffer.toString("latin1")`), so
 * that names that are not UTF-8 are kept and Map lookups stay fast.
 * The writer must keep the layout stable: a file's data is placed when the file is added, in order,
 * and never moves. Blocks of replaced or removed files become free, and read as zeros in the
 * finished file.
 */
export interface NodeMetadata {
  /** Permission bits including setuid, setgid and sticky (12 bits). */
  readonly mode: number;
  readonly uid: number;
  readonly gid: number;
  /**
   * Seconds since the epoch (possibly negative or above 2^32), and nanoseconds from 0 to
   * 999,999,999.
   */
  readonly mtimeSeconds: number;
  readonly mtimeNanoseconds: number;
  /** Values by full attribute name (`security.capability`, `user.x`, `trusted.y`, POSIX ACLs). */
  readonly xattrs: ReadonlyMap<string, Uint8Array>;
}

export type NodeKind =
  "file" | "directory" | "symlink" | "chardev" | "blockdev" | "fifo" | "socket";

/** An inode. The layer reader only knows these fields. */
export interface TreeNode {
  readonly kind: NodeKind;
  readonly metadata: NodeMetadata;
  /** Number of directory entries that point to it. */
  readonly linkCount: number;
  /** Size of a regular file, or length of a symlink's target. */
  readonly sizeBytes: number;
  /** Only for symlinks. */
  readonly target?: string;
}

export interface FileWriter {
  readonly node: TreeNode;
  /** Copies the bytes, so the caller may reuse the buffer. */
  write(bytes: Uint8Array): void;
  /** Adds a hole. Whole blocks of it take no space. */
  skip(bytes: number): void;
  /** @throws AppError internal if the number of bytes differs from the announced size */
  end(): void;
}

export interface RootfsTree {
  readonly root: TreeNode;
  /** Returns the entry `name` of a directory. */
  child(directory: TreeNode, name: string): TreeNode | undefined;
  children(directory: TreeNode): IterableIterator<readonly [string, TreeNode]>;
  /**
   * Each `add` method replaces an existing entry of that name. A directory that replaces a
   * directory keeps its children and gets the new metadata.
   */
  addDirectory(parent: TreeNode, name: string, metadata: NodeMetadata): TreeNode;
  /** Places the file's blocks at once. Only one FileWriter may be open at a time. */
  addFile(parent: TreeNode, name: string, metadata: NodeMetadata, sizeBytes: number): FileWriter;
  addSymlink(parent: TreeNode, name: string, metadata: NodeMetadata, target: string): TreeNode;
  addDevice(
    parent: TreeNode,
    name: string,
    metadata: NodeMetadata,
    device: { kind: "chardev" | "blockdev"; major: number; minor: number },
  ): TreeNode;
  addFifo(parent: TreeNode, name: string, metadata: NodeMetadata): TreeNode;
  /** Adds a hard link to an existing inode, which must not be a directory. */
  addLink(parent: TreeNode, name: string, node: TreeNode): void;
  /** Removes an entry with everything below it. Does nothing if it does not exist. */
  remove(parent: TreeNode, name: string): void;
  setMetadata(node: TreeNode, metadata: NodeMetadata): void;
  /**
   * Reads a regular file that was added before, or a part of it, which ends at the file's end. Used
   * for certificate bundles and lists of packages; only for small amounts.
   */
  readFile(
    node: TreeNode,
    part?: { readonly start: number; readonly length: number },
  ): Promise<Uint8Array>;
  /** Bytes on the disk so far. Zeros take no space. */
  readonly storedBytes: number;
  /** Returns a promise to await before adding more, or undefined if few writes are in progress. */
  pressure(): Promise<void> | undefined;
}

export type ReadableTree = Pick<RootfsTree, "root" | "child" | "children" | "readFile">;
