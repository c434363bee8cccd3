/**
 * Guards the parts of a served folder that other mounts cover. Root in a guest can undo any mount,
 * so the folder's server gives nothing that such a mount hides, and changes nothing that it makes
 * read-only. A part is protected at its path, and wherever its pinned node has moved.
 */
import { type BigIntStats, readdirSync } from "node:fs";
import { type FileNode, type FolderTree, listNames, statEntry, toPath } from "./folder-tree.ts";
import { errnoError } from "./fuse-messages.ts";
import type { MountPoints } from "./mount-points.ts";

type Names = readonly string[];

export interface Part {
  readonly names: Names;
  /** Otherwise the part is read-only. */
  readonly isHidden: boolean;
  /** The paths of the symbolic links through which the mount has reached the part. */
  readonly links: readonly Names[];
}

/** A name in a folder, with the attributes of the file that has the name. */
export interface Entry {
  readonly folder: FileNode;
  readonly name: string;
  readonly stats: BigIntStats | undefined;
}

export const startsWith = (path: Names, start: Names): boolean =>
  start.every((name, at) => path[at] === name);

export class ProtectedParts {
  readonly #tree: FolderTree;
  readonly #mounts: MountPoints;
  readonly #parts: readonly Part[];

  constructor(tree: FolderTree, mounts: MountPoints, parts: readonly Part[]) {
    this.#tree = tree;
    this.#mounts = mounts;
    this.#parts = parts;
  }

  isProtected = (node: FileNode): boolean => this.#findAround(node) !== undefined;

  /** Whether the guest must not get the node's content, or the names in it. */
  isHidden = (node: FileNode): boolean => this.#findAround(node)?.isHidden === true;

  /** Inside a hidden part, only the way to further mount points has attributes. */
  assertVisible(node: FileNode, name?: string): void {
    if (!this.isHidden(node)) return;
    const path = [...this.#locate(node), ...(name === undefined ? [] : [name])];
    if (!this.#listPlaces().some(({ names }) => startsWith(names, path)))
      throw errnoError("EACCES");
  }

  assertReadable(node: FileNode): void {
    if (this.isHidden(node)) throw errnoError("EACCES");
  }

  assertWritable(node: FileNode): void {
    refuse(this.#findAround(node));
  }

  /** Allows a new folder or file outside of the parts, and the mount points that the agent needs. */
  assertCreatable(entry: Entry): void {
    if (this.#parts.length === 0) return;
    const [path, places] = [this.#locateEntry(entry), this.#listPlaces()];
    const isNeeded = ({ names, isHidden }: Part) =>
      startsWith(names, path) && (isHidden || names.length > path.length);
    if (!places.some(isNeeded)) refuse(findAround(places, path));
  }

  /** An empty folder on the way to a part may go: only a folder can take its place. */
  assertRemovable(entry: Entry): void {
    if (this.#parts.length > 0) refuse(findAround(this.#listPlaces(), this.#locateEntry(entry)));
  }

  /** Allows a name that neither lies in a part nor leads to a part. */
  assertUnrelated(entry: Entry): void {
    if (this.#parts.length > 0 && this.#listBelow(entry).length > 0) throw errnoError("EBUSY");
  }

  /**
   * At the next boot, mounts are at their paths again. So a rename must neither take a part from
   * its path, nor bring files there. Only a folder with an empty mount point may move.
   */
  assertMovable(from: Entry, to: Entry): void {
    if (this.#parts.length === 0) return;
    const below = [...this.#listBelow(from), ...this.#listBelow(to)];
    if (below.some(({ isHidden, names }) => !isHidden || !this.#isEmpty(from, names)))
      throw errnoError("EBUSY");
  }

  /** Returns the parts to which the entry leads, with their paths from there. Refuses their own entries. */
  #listBelow(entry: Entry): Part[] {
    const [path, places] = [this.#locateEntry(entry), this.#listPlaces()];
    refuse(findAround(places, path));
    if (places.some(({ links }) => links.some((link) => startsWith(link, path))))
      throw errnoError("EBUSY");
    return places
      .filter(({ names }) => startsWith(names, path))
      .map((part) => ({ ...part, names: part.names.slice(path.length) }));
  }

  /** Whether only folders lie on the path below the entry, and nothing at its end. */
  #isEmpty({ folder, name }: Entry, below: Names): boolean {
    const isEmptyAt = (fd: number, [next, ...rest]: Names): boolean => {
      if (next === undefined) return readdirSync(toPath(fd)).length === 0;
      const stats = statEntry(fd, next);
      if (stats === undefined) return true;
      return stats.isDirectory() && this.#tree.usePath([next], (at) => isEmptyAt(at, rest), fd);
    };
    return this.#tree.useFolder(folder, (fd) => isEmptyAt(fd, [name, ...below]));
  }

  #findAround = (node: FileNode): Part | undefined =>
    this.#parts.length === 0 ? undefined : findAround(this.#listPlaces(), this.#locate(node));

  #listPlaces = (): Part[] =>
    this.#parts.flatMap((part) => {
      const pinned = this.#mounts.findAtPath(part.names);
      return pinned === undefined ? part : [part, { ...part, names: listNames(pinned) }];
    });

  /**
   * A pinned file counts under its own path, also if the guest has reached it by another name:
   * after a rename by the host, by a hard link, or on a file system that ignores case.
   */
  #locate(node: FileNode): Names {
    const names = listNames(node);
    for (let [at, end]: [FileNode | undefined, number] = [node, names.length]; at && end > 0;) {
      const pinned = at.isPinned ? at : this.#mounts.findSame(at);
      if (pinned !== undefined) return [...listNames(pinned), ...names.slice(end)];
      [at, end] = [at.parent, end - 1];
    }
    return names;
  }

  #locateEntry({ folder, name, stats }: Entry): Names {
    const pinned = stats && this.#mounts.findSame(this.#tree.identify(stats));
    return pinned === undefined ? [...this.#locate(folder), name] : listNames(pinned);
  }
}

/** A hidden part counts first, because a read-only part may contain it. */
function findAround(places: readonly Part[], path: Names): Part | undefined {
  const around = places.filter(({ names }) => startsWith(path, names));
  return around.find(({ isHidden }) => isHidden) ?? around[0];
}

function refuse(part: Part | undefined): void {
  if (part !== undefined) throw errnoError(part.isHidden ? "EACCES" : "EROFS");
}
