/**
 * Describes a new folder, or the folder of a new file, to the agent. The agent then knows the folder's
 * attributes, and that the next file's name is free, which saves two round trips for each file.
 */
import { type FSWatcher, readdirSync } from "node:fs";
import type { FileAttributes } from "./file-attributes.ts";
import { type FileNode, type FolderTree, toPath } from "./folder-tree.ts";
import { summaryNotice } from "./fuse-messages.ts";
import type { MountPoints } from "./mount-points.ts";

/** A Bloom filter. With 2,000 names, it takes one free name in twenty for used. */
const FILTER_BYTES = 2_048;
/** A larger folder would fill the filter. */
const MAX_FOLDER_BYTES = 262_144n;

/** Sets the bits that the agent's folder-cache.c tests. */
function addName(filter: Buffer, name: string): void {
  let hash = 2_166_136_261;
  for (let at = 0; at < name.length; at++) hash = Math.imul(hash ^ name.charCodeAt(at), 16_777_619);
  for (const half of [hash & 0xffff, hash >>> 16]) {
    const byte = (half >> 3) % FILTER_BYTES;
    filter.writeUInt8(filter.readUInt8(byte) | (1 << (half & 7)), byte);
  }
}

export class FolderSummaries {
  readonly #tree: FolderTree;
  readonly #mounts: MountPoints;
  readonly #attributes: FileAttributes;
  /** A filter is complete only while its watch lasts. */
  readonly #filters = new WeakMap<FSWatcher, Buffer>();

  constructor(tree: FolderTree, mounts: MountPoints, attributes: FileAttributes) {
    this.#tree = tree;
    this.#mounts = mounts;
    this.#attributes = attributes;
    tree.onName = ({ watcher }, name) => {
      const filter = watcher && this.#filters.get(watcher);
      if (filter) addName(filter, name);
    };
  }

  /** Returns the notice for the agent, or undefined if the folder's names are not known. */
  describe(folder: FileNode): Buffer | undefined {
    try {
      return this.#tree.useFolder(folder, (fd, stats) => {
        if (!folder.watcher || stats.size > MAX_FOLDER_BYTES) return undefined;
        const known = this.#filters.get(folder.watcher);
        const filter = known ?? Buffer.alloc(FILTER_BYTES);
        const names = known ? [] : readdirSync(toPath(fd), "latin1");
        for (const name of [...names, ...this.#mounts.listShown(folder)]) addName(filter, name);
        this.#filters.set(folder.watcher, filter);
        const attributes = this.#attributes.get(folder, this.#attributes.show(folder, stats, fd));
        return summaryNotice(folder.id, attributes, filter);
      });
    } catch {
      return undefined;
    }
  }
}
