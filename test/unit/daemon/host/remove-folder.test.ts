import {
  existsSync,
  mkdirSync,
  mkdtempSync,
  readdirSync,
  rmSync,
  symlinkSync,
  writeFileSync,
} from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { beforeEach, expect, test } from "vitest";
import { removeFolder } from "../../../../src/daemon/host/effects/remove-folder.ts";

let root: string;

beforeEach(() => {
  root = mkdtempSync(join(tmpdir(), "tc-remove-"));
  mkdirSync(join(root, "kept"));
  writeFileSync(join(root, "kept/file"), "");
  return () => rmSync(root, { recursive: true });
});

test("a folder goes with everything in it, also when two callers remove it", async () => {
  const dir = join(root, "gone");
  mkdirSync(join(dir, "a/b"), { recursive: true });
  for (const name of ["file", "a/file", "a/b/file"]) writeFileSync(join(dir, name), "");
  await Promise.all([removeFolder(dir), removeFolder(dir)]);
  await removeFolder(dir);
  expect(readdirSync(root)).toEqual(["kept"]);
});

test("links are removed and not followed", async () => {
  mkdirSync(join(root, "gone"));
  for (const name of ["gone/link", "link"]) symlinkSync(join(root, "kept"), join(root, name));
  for (const name of ["gone", "link"]) await removeFolder(join(root, name));
  expect(readdirSync(root)).toEqual(["kept"]);
  expect(existsSync(join(root, "kept/file"))).toBe(true);
});
