import { expect, test } from "vitest";
import {
  splitByHash,
  splitInOrder,
  type SplitLeaves,
} from "../../../../src/images/ext4/directory.ts";

const ENTRIES = Array.from({ length: 100_000 }, (_, n) => ({
  name: `file-${100_000 + n}`,
  inode: n,
  type: 1,
  hash: Math.imul(n, 0x9e3779b1) >>> 0,
})).sort((a, b) => a.hash - b.hash);

/** Counts the leaves that an image cannot share with a base that lacks the middle entry. */
function countNewLeaves(split: SplitLeaves): number {
  const describe = (entries: typeof ENTRIES) =>
    split(entries).map((leaf) => leaf.map(({ inode }) => inode).join());
  const known = new Set(describe(ENTRIES.toSpliced(ENTRIES.length / 2, 1)));
  return describe(ENTRIES).filter((leaf) => !known.has(leaf)).length;
}

test("a new name in a large folder changes one leaf if the leaves are split by hash", () => {
  expect(countNewLeaves(splitByHash)).toBe(1);
  expect(countNewLeaves(splitInOrder)).toBeGreaterThan(250);
});
