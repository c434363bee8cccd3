/** Inode in the in-memory tree. */
import type { NodeKind, NodeMetadata, TreeNode } from "../rootfs-tree.ts";
import type { Extent } from "./allocator.ts";

interface PlacedBlocks {
  /** A directory's entries, or a long symlink's target. */
  readonly content: Extent[];
  /** The blocks of the extent tree and of attributes. */
  readonly others: readonly number[];
}

export class Ext4Node implements TreeNode {
  readonly kind: NodeKind;
  metadata: NodeMetadata;
  linkCount = 0;
  sizeBytes = 0;
  target: string | undefined;
  device: { readonly major: number; readonly minor: number } | undefined;
  extents: Extent[] = [];
  /** For directories: the `index` of each entry's node, which may not be loaded. */
  children: Map<string, number> | undefined;
  /** For directories: the parent's `index`, and the name there. Neither ever changes. */
  parent = 0;
  name = "";
  /** For directories: hash of the path, which places small files. */
  pathHash = 0;
  /** Its place in the order of creation. The root has 0. */
  index = 0;
  /** In format 2: the blocks of metadata that the node has, if any. */
  placed: PlacedBlocks | undefined;

  constructor(kind: NodeKind, metadata: NodeMetadata) {
    this.kind = kind;
    this.metadata = metadata;
    if (kind === "directory") this.children = new Map();
  }
}

export const directoryEntries = (node: Ext4Node): Map<string, number> => {
  if (node.children === undefined) throw new TypeError("not a directory");
  return node.children;
};
