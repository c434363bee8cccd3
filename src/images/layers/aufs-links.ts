/**
 * Keeps the files of aufs' folder for hard links. Layers that docker made on aufs have the content
 * there, and hard links to it where the files belong. The folder itself is not part of the image.
 */
import type { FileWriter, NodeMetadata, TreeNode } from "../rootfs-tree.ts";
import type { FileSink } from "../../formats/tar/tar-entry.ts";

export const AUFS_LINKS = ".wh..wh.plnk";

export class AufsFile {
  readonly metadata: NodeMetadata;
  readonly sizeBytes: number;
  /** Data, and lengths of the holes between. */
  readonly pieces: (Uint8Array | number)[] = [];
  /** The inode with this content, once there is one. */
  node: TreeNode | undefined;

  constructor(metadata: NodeMetadata, sizeBytes: number) {
    this.metadata = metadata;
    this.sizeBytes = sizeBytes;
  }

  copyTo(sink: FileSink, { node }: FileWriter): void {
    for (const piece of this.pieces) {
      if (typeof piece === "number") sink.skip(piece);
      else sink.write(piece);
    }
    sink.end();
    this.node = node;
  }
}

export class AufsLinks {
  readonly #files = new Map<string, AufsFile>();
  #freeBytes: number;

  constructor(maxBytes: number) {
    this.#freeBytes = maxBytes;
  }

  /** @returns undefined if there is no memory for the file */
  add(name: string, metadata: NodeMetadata, sizeBytes: number): FileSink | undefined {
    if (sizeBytes > this.#freeBytes) return undefined;
    this.#freeBytes -= sizeBytes;
    const file = new AufsFile(metadata, sizeBytes);
    this.#files.set(name, file);
    return {
      write: (bytes) => void file.pieces.push(Buffer.from(bytes)),
      skip: (bytes) => void file.pieces.push(bytes),
      end: () => undefined,
    };
  }

  find(name: string | undefined): AufsFile | undefined {
    return name === undefined ? undefined : this.#files.get(name);
  }
}
