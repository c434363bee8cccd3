/** The listing with which tests look into the data directory of a running daemon. */
import { linkSync, mkdirSync, mkdtempSync, rmSync, statSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { dirname, join } from "node:path";
import { expect, onTestFinished, test } from "vitest";
import { listLiveNames, sumAllocated, walkLiveFiles } from "../support/live-files.ts";

function makeFolder(names: string[]): string {
  const dir = mkdtempSync(join(tmpdir(), "tc-live-files-"));
  onTestFinished(() => rmSync(dir, { recursive: true }));
  for (const name of names) {
    mkdirSync(dirname(join(dir, name)), { recursive: true });
    writeFileSync(join(dir, name), Buffer.alloc(8192, 1));
  }
  return dir;
}

test("a folder or file that disappears during a listing hides no other file", () => {
  const dir = makeFolder(["a", "b/removed", "c", "d/e/kept"]);
  const names: string[] = [];
  for (const { name } of walkLiveFiles(dir)) {
    names.push(name);
    for (const removed of ["b", "c"]) rmSync(join(dir, removed), { recursive: true, force: true });
  }
  expect(names).toEqual(["a", "d/e/kept"]);
});

test("a missing folder has no files, and any other error is thrown", () => {
  const dir = makeFolder(["file"]);
  expect(listLiveNames(join(dir, "missing"))).toEqual([]);
  expect(() => listLiveNames(join(dir, "file"))).toThrow("ENOTDIR");
});

test("a file with two links takes its space once", () => {
  const dir = makeFolder(["file"]);
  linkSync(join(dir, "file"), join(dir, "link"));
  expect(sumAllocated(walkLiveFiles(dir))).toBe(statSync(join(dir, "file")).blocks * 512);
});
