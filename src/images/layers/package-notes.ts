/**
 * Keeps the content of small files that describe packages while a layer is written. Images have
 * thousands of them, and reading each one again would take longer than writing it.
 */
import type { FileWriter, TreeNode } from "../rootfs-tree.ts";

const NAME = /(?:\/package\.json|\.dist-info\/METADATA)$/;
const FILE_BYTES = 64 * 1024;
/** Files that do not fit any more are read from the finished tree. */
const ALL_BYTES = 64 * 1024 * 1024;

export class PackageNotes {
  /** Forgets what upper layers replace, together with its node. */
  readonly #content = new WeakMap<TreeNode, Buffer[]>();
  #bytes = 0;

  /** Returns a writer that also keeps the bytes, if the file describes a package. */
  keep(name: string, writer: FileWriter): FileWriter {
    const { node } = writer;
    const isKept = NAME.test(name) && node.sizeBytes <= FILE_BYTES && this.#bytes < ALL_BYTES;
    if (!isKept) return writer;
    this.#bytes += node.sizeBytes;
    const pieces: Buffer[] = [];
    this.#content.set(node, pieces);
    return {
      node,
      write(bytes) {
        pieces.push(Buffer.from(bytes));
        writer.write(bytes);
      },
      skip(bytes) {
        pieces.push(Buffer.alloc(bytes));
        writer.skip(bytes);
      },
      end: () => writer.end(),
    };
  }

  find(node: TreeNode): Buffer | undefined {
    const pieces = this.#content.get(node);
    return pieces && Buffer.concat(pieces);
  }
}
