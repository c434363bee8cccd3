/**
 * Keeps the tree of the layers from which a thread's last conversion continued. The next image
 * usually has that base too, and copying a tree is much faster than replaying its logs.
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
      // A large image may need the whole heap.
      this.#kept = undefined;
      return 0;
    }
    writer.adoptTree(kept.tree);
    return kept.checksums.length;
  }

  /** @param checksums those of the states that the writer has */
  keep(writer: Ext4Writer, checksums: readonly string[]): void {
    this.#kept = writer.nodeCount > MAX_NODES ? undefined : { checksums, tree: writer.copyTree() };
  }
}
