/** Searches a served folder for files whose place is unknown. */
import { type BigIntStats, readdirSync } from "node:fs";
import { type FileNode, type FolderTree, statEntry, toPath } from "./folder-tree.ts";

/** A search holds up the client's other work. */
export const MAX_SEARCHED = 50_000;

export type PlaceEntry = (folder: FileNode, name: string, stats: BigIntStats) => FileNode;

/** Returns no names if the folder cannot be read. */
export function readNames(tree: FolderTree, folder: FileNode): string[] {
  try {
    return tree.useFolder(folder, (fd) => readdirSync(toPath(fd), "latin1"));
  } catch {
    return [];
  }
}

function findPath(tree: FolderTree, wanted: FileNode): string[] | undefined {
  const paths: string[][] = [[]];
  let left = MAX_SEARCHED;
  for (const path of paths) {
    try {
      const found = tree.usePath(path, (fd) =>
        readdirSync(toPath(fd), { encoding: "latin1", withFileTypes: true }).find((entry) => {
          if (entry.isDirectory()) paths.push([...path, entry.name]);
          if (--left < 0 || entry.isDirectory() !== wanted.isFolder) return false;
          return tree.isSame(wanted, statEntry(fd, entry.name));
        }),
      );
      if (found !== undefined) return [...path, found.name];
    } catch {
      // The user may not read this folder, or it has just gone.
    }
    if (left < 0) break;
  }
  return undefined;
}

/**
 * Finds what the host has moved, and places the folders above it. An open file is reached by its
 * descriptor, so only a file from the client's previous process is worth a search.
 */
export function findMoved(tree: FolderTree, wanted: FileNode, place: PlaceEntry) {
  if (wanted.isLost || !(wanted.isFolder || wanted.isRecovered)) return undefined;
  const path = findPath(tree, wanted) ?? [];
  const name = path.pop();
  wanted.isLost = name === undefined;
  let parent = tree.root;
  for (const part of path) {
    const stats = tree.tryStat(parent, part);
    if (stats === undefined) return undefined;
    parent = place(parent, part, stats);
  }
  return name === undefined ? undefined : { parent, name };
}
