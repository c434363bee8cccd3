/**
 * Keeps the tree of the layers from which a thread's last conversion continued. The next image
 * usually has that base too, and copying a tree is much faster than replaying its logs. Only
 * format 1 needs the whole tree.
 */
import type { Ext4Writer, TreeCopy } from "./ext4/writer.ts";

/** A copy of this many nodes takes a fifth of the thread's heap. */
const MAX_NODES = 200_000;

export class RecentTree {
  #kept: { readonly checksums: readonly string[]; readonly tree: TreeCopy } | undefined;

  /**
   * Gives an empty writer the kept tree, if it consists of the lowest of these layers.
   * @param checksums those of the layers' states
   * @returns the number of layers that the writer has afterwards
   */
  restore(writer: Ext4Writer, checksums: readonly string[]): number {
    const kept = this.#kept;
    if (kept?.checksums.every((one, layer) => one === checksums[layer]) !== true) {
      this.clear();
      return 0;
    }
    writer.adoptTree(kept.tree);
    return kept.checksums.length;
  }

  /** A large image may need the whole heap. */
  clear(): void {
    this.#kept = undefined;
  }

  /** @param checksums those of the states that the writer has */
  keep(writer: Ext4Writer, checksums: readonly string[]): void {
    this.#kept =
      writer.nodes.count > MAX_NODES ? undefined : { checksums, tree: writer.copyTree() };
  }
}
