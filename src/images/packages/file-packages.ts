/** Lists the packages in an ext4 filesystem, on the caller's thread. */
import { isDeepStrictEqual } from "node:util";
import type { PackageList, PackageQuery, RootfsLocation } from "../../domain/index.ts";
import { Ext4Reader } from "../ext4/reader.ts";
import { LAYER_LIMITS } from "../../formats/tar/limits.ts";
import type { ReadableTree } from "../rootfs-tree.ts";
import { findChangedTrees } from "./changed-trees.ts";
import { readPackages } from "./read-packages.ts";
import { openRootfs } from "./rootfs-reader.ts";

const list = (tree: ReadableTree) => readPackages(tree, LAYER_LIMITS, { find: () => undefined });

/** @throws Error if the filesystem can't be read */
export async function readFilePackages(location: RootfsLocation): Promise<PackageList> {
  const rootfs = openRootfs(location);
  try {
    return await list(new Ext4Reader(rootfs.read));
  } finally {
    rootfs.close();
  }
}

/**
 * @returns undefined if the packages are those of `since`
 * @throws Error if the filesystem can't be read
 */
export async function answerQuery({
  rootfs,
  since,
}: PackageQuery): Promise<PackageList | undefined> {
  const isSame = since !== undefined && (await hasSamePackages(rootfs, since).catch(() => false));
  return isSame ? undefined : readFilePackages(rootfs);
}

/** What is equal in both trees adds the same to both lists, so only the rest is read. */
async function hasSamePackages(
  location: RootfsLocation,
  since: NonNullable<PackageQuery["since"]>,
): Promise<boolean> {
  const before = openRootfs(since.rootfs);
  try {
    const after = openRootfs(location);
    try {
      const trees = findChangedTrees(before.read, after.read, since.changed);
      return trees !== undefined && isDeepStrictEqual(await list(trees[0]), await list(trees[1]));
    } finally {
      after.close();
    }
  } finally {
    before.close();
  }
}
