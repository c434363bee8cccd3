/**
 * Finds the files in which an ext4 filesystem differs from the one that a guest has made it from,
 * without a walk through either. The kernel changes an inode whenever it changes that file or
 * folder, so the changed chunks of the inode tables name them all.
 */
import { CHUNK_SIZE_BYTES } from "../../domain/core.ts";
import { Ext4Reader, type ReadAt } from "../ext4/reader.ts";
import type { ReadableTree, TreeNode } from "../rootfs-tree.ts";

const AT = { mode: 0, links: 26 } as const;
const DIRECTORY = 0x4;

type Entries = Map<string, TreeNode>;

/**
 * Returns views of both trees whose `children` leave out what is equal in both. Undefined if a file
 * was changed in a folder that was not: only a walk would find its name.
 * @param changed the indexes of the chunks that differ
 * @throws Error if a filesystem can't be read
 */
export function findChangedTrees(
  readBefore: ReadAt,
  readAfter: ReadAt,
  changed: readonly number[],
): [ReadableTree, ReadableTree] | undefined {
  const [before, after] = [new Ext4Reader(readBefore), new Ext4Reader(readAfter)];
  const inodes = new Set<number>();
  /** Changed folders, and the folders above them. */
  const folders = new Set<number>();
  /** For changed files that may still have names in unchanged folders: the names not seen yet. */
  const unseen = new Map<number, number>();
  for (const { number, was, is } of listChangedInodes(before, after, new Set(changed))) {
    inodes.add(number);
    const links = is.readUInt16LE(AT.links);
    if (links === 0) continue;
    if (is.readUInt16LE(AT.mode) >> 12 === DIRECTORY) {
      for (let at = number; !folders.has(at); at = after.findParent(at)) folders.add(at);
    } else if (was.readUInt16LE(AT.links) > 0) unseen.set(number, links);
  }

  const differing = new Map<TreeNode, Entries>();
  const pairs: [TreeNode, TreeNode][] = [[before.root, after.root]];
  for (let pair = pairs.pop(); pair !== undefined; pair = pairs.pop()) {
    const [old, now] = [new Map(before.children(pair[0])), new Map(after.children(pair[1]))];
    differing.set(pair[0], old).set(pair[1], now);
    for (const [name, node] of now) {
      const [number, earlier] = [after.numberOf(node), old.get(name)];
      const names = unseen.get(number);
      if (names !== undefined) unseen.set(number, names - 1);
      if (earlier === undefined || before.numberOf(earlier) !== number) continue;
      if (folders.has(number)) {
        if (earlier.kind === "directory") pairs.push([earlier, node]);
      } else if (!inodes.has(number)) for (const entries of [old, now]) entries.delete(name);
    }
  }
  if ([...unseen.values()].some((names) => names !== 0)) return undefined;

  const toView = (tree: Ext4Reader): ReadableTree => ({
    root: tree.root,
    child: (folder, name) => tree.child(folder, name),
    // A folder that was added, removed or moved differs as a whole.
    children: (folder) => differing.get(folder)?.entries() ?? tree.children(folder),
    readFile: (node, part) => tree.readFile(node, part),
  });
  return [toView(before), toView(after)];
}

function* listChangedInodes(before: Ext4Reader, after: Ext4Reader, chunks: ReadonlySet<number>) {
  const earlier = before.listInodeTables();
  for (const [group, { first, count, position, inodeBytes }] of after.listInodeTables().entries()) {
    if (earlier[group]?.position !== position) throw new Error("the filesystem has grown");
    const end = position + count * inodeBytes;
    for (let from = position, to; from < end; from = to) {
      const chunk = Math.floor(from / CHUNK_SIZE_BYTES);
      to = Math.min(end, (chunk + 1) * CHUNK_SIZE_BYTES);
      if (!chunks.has(chunk)) continue;
      const [old, now] = [before.read(from, to - from), after.read(from, to - from)];
      for (let at = 0; at < now.length; at += inodeBytes) {
        const [was, is] = [old.subarray(at, at + inodeBytes), now.subarray(at, at + inodeBytes)];
        if (!was.equals(is)) yield { number: first + (from + at - position) / inodeBytes, was, is };
      }
    }
  }
}
