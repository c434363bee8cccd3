/** A guest chooses every byte of the archive that a download unpacks. */
import * as fs from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { Readable } from "node:stream";
import { afterAll, beforeEach, expect, test } from "vitest";
import { unpackDownload } from "../../../../src/client/sandboxes/unpacking.ts";
import type { TarEntryKind } from "../../../../src/formats/tar/tar-entry.ts";
import { paddingFor, tarHeaders } from "../../../../src/formats/tar/tar-writer.ts";

const dir = fs.mkdtempSync(join(tmpdir(), "tc-unpacking-"));
const [target, outside] = [join(dir, "target"), join(dir, "outside")];

beforeEach(() => {
  fs.rmSync(target, { recursive: true, force: true });
  fs.mkdirSync(target);
  fs.writeFileSync(outside, "own");
  return () => {
    expect(fs.readdirSync(dir).sort()).toEqual(["outside", "target"]);
    expect([fs.readFileSync(outside, "utf8"), fs.statSync(outside).nlink]).toEqual(["own", 1]);
  };
});
afterAll(() => fs.rmSync(dir, { recursive: true }));

function entry(kind: TarEntryKind, name: string, linkName = ""): Buffer {
  const data = Buffer.from(kind === "file" ? "guest" : "");
  const fields = { mode: 0o6755, uid: 7, gid: 7, mtimeSeconds: 9, deviceMajor: 1, deviceMinor: 3 };
  const headers = tarHeaders({ ...fields, kind, name, linkName, sizeBytes: data.length });
  return Buffer.concat([...headers, data, paddingFor(data.length)]);
}

const unpack = (entries: Buffer[], options = {}) =>
  unpackDownload(Readable.from(entries), target, { isFolder: true, ...options });

test.each([
  ["a name with ..", [entry("file", "w/../outside")]],
  ["an absolute name", [entry("file", outside)]],
  ["a hard link to the outside", [entry("hardlink", "w/a", "w/../outside")]],
  ["a file below a link", [entry("symlink", "w/a", "."), entry("file", "w/a/b")]],
  ["a link in place of a folder", [entry("directory", "w/a"), entry("symlink", "w/a", ".")]],
  ["a link in place of the target", [entry("symlink", "w", ".")]],
  ["other data than an archive", [Buffer.alloc(1_024, "x")]],
])("%s is refused", async (_name, entries) => {
  await expect(unpack(entries)).rejects.toMatchObject({ code: "file_failed" });
});

test("devices, and links that may lead outside, are left out and reported", async () => {
  const { skipped } = await unpack([
    entry("symlink", "w/sub/top", ".."),
    entry("symlink", "w/absolute", outside),
    entry("symlink", "w/up", "../outside"),
    entry("symlink", "w/indirect", "sub/top/../outside"),
    entry("file", "w/sub/swapped"),
    entry("symlink", "w/sub/swapped", "../outside"),
    entry("hardlink", "w/moved", "w/sub/swapped"),
    entry("chardev", "w/device"),
    entry("fifo", "w/pipe"),
  ]);
  expect(skipped).toEqual(["absolute", "up", "indirect", "moved", "device", "pipe"]);
  expect(fs.readdirSync(target)).toEqual(["sub"]);
});

test("links that the target already has are not followed", async () => {
  fs.symlinkSync(outside, join(target, "file"));
  fs.symlinkSync(dir, join(target, "folder"));
  await unpack([entry("file", "w/file"), entry("hardlink", "w/second", "w/folder/outside")]);
  await expect(unpack([entry("file", "w/folder/outside")])).rejects.toThrow("link has the");
  const { mode, uid } = fs.lstatSync(join(target, "file"));
  expect([mode & 0o177700, uid]).toEqual([0o100700, process.getuid?.()]);
});

test("an archive that breaks off leaves the earlier file", async () => {
  fs.writeFileSync(join(target, "a"), "earlier");
  await expect(unpack([entry("file", "w/a").subarray(0, 514)])).rejects.toThrow("damaged");
  expect(fs.readdirSync(target)).toEqual(["a"]);
  expect(fs.readFileSync(join(target, "a"), "utf8")).toBe("earlier");
});

test("folders count towards the limit, and a single file brings no others", async () => {
  await expect(unpack([entry("file", "w/a/b/c/d")], { maxBytes: 10_000 })).rejects.toThrow(
    "maxBytes",
  );
  await expect(unpack([entry("file", "w/e")], { isFolder: false })).rejects.toThrow("its type");
});

test("a copy like docker's brings no link out of its folder, and writes through none", async () => {
  const options = { likeDocker: { isTargetNew: false, keepsOwners: false }, name: "asked" };
  const links = [entry("symlink", "w/a", dir), entry("symlink", "w/b", "../beside")];
  expect(await unpack(links, options)).toEqual({ skipped: ["asked/a", "asked/b"] });
  fs.symlinkSync(dir, join(target, "asked/a"));
  await expect(unpack([entry("file", "w/a/outside")], options)).rejects.toThrow("link has");
  await unpack([entry("directory", "w/a"), entry("file", "other/a/outside")], options);
  expect(fs.readdirSync(target, { recursive: true })).toEqual([
    "asked",
    "asked/a",
    "asked/a/outside",
  ]);
  expect(fs.statSync(dir).mode & 0o7777).toBe(0o700);
});
