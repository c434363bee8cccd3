/** Inode in the in-memory tree. */
import type { NodeKind, NodeMetadata, TreeNode } from "../rootfs-tree.ts";
import type { Extent } from "./allocator.ts";

export class Ext4Node implements TreeNode {
  readonly kind: NodeKind;
  metadata: NodeMetadata;
  linkCount = 0;
  sizeBytes = 0;
  target: string | undefined;
  device: { readonly major: number; readonly minor: number } | undefined;
  extents: Extent[] = [];
  /** Only for directories. */
  children: Map<string, Ext4Node> | undefined;
  parent: Ext4Node | undefined;
  /** For directories: hash of the path, which places small files. */
  pathHash = 0;
  /** Its place in the order of creation. The root has 0. */
  index = 0;
  /** Assigned when the image is finished. */
  number = 0;

  constructor(kind: NodeKind, metadata: NodeMetadata) {
    this.kind = kind;
    this.metadata = metadata;
    if (kind === "directory") this.children = new Map();
  }
}

export const directoryEntries = (node: Ext4Node): Map<string, Ext4Node> => {
  if (node.children === undefined) throw new TypeError("not a directory");
  return node.children;
};

/**
 * Copies a tree. Metadata and extents are shared, because changes replace them.
 * @param nodes all nodes by their `index`
 * @param root becomes the copy of the first node
 */
export function copyNodes(nodes: readonly Ext4Node[], root?: Ext4Node): Ext4Node[] {
  const copies = nodes.map((node, index) => {
    const copy = index === 0 && root !== undefined ? root : new Ext4Node(node.kind, node.metadata);
    copy.metadata = node.metadata;
    copy.linkCount = node.linkCount;
    copy.sizeBytes = node.sizeBytes;
    copy.target = node.target;
    copy.device = node.device;
    copy.extents = node.extents;
    copy.pathHash = node.pathHash;
    copy.index = index;
    return copy;
  });
  nodes.forEach(({ parent, children }, index) => {
    const copy = copies[index] as Ext4Node;
    if (parent !== undefined) copy.parent = copies[parent.index];
    children?.forEach((child, name) => copy.children?.set(name, copies[child.index] as Ext4Node));
  });
  return copies;
}
