/** Tests that archives keep their content when names and owners of their entries change. */
import { execFileSync } from "node:child_process";
import { mkdirSync, mkdtempSync, readFileSync, rmSync, symlinkSync, writeFileSync } from "node:fs";
import { linkSync, lstatSync, readlinkSync, truncateSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { gzipSync } from "node:zlib";
import { afterEach, beforeEach, expect, test } from "vitest";
import { changeArchive, listArchive } from "../../../src/formats/archives.ts";
import { splitPieces } from "../../support/layers.ts";

let dir: string;
beforeEach(() => {
  dir = mkdtempSync(join(tmpdir(), "tc-archives-"));
});
afterEach(() => rmSync(dir, { recursive: true }));

const LONG = `${"long-".repeat(30)}é`;

function archive(...flags: string[]): Buffer {
  const from = join(dir, "from");
  mkdirSync(join(from, "a", LONG), { recursive: true });
  writeFileSync(join(from, "a/one.txt"), "one\n");
  writeFileSync(join(from, "a", LONG, "two"), "x".repeat(1_000));
  linkSync(join(from, "a/one.txt"), join(from, "a/same.txt"));
  symlinkSync(`/${LONG}/${LONG}`, join(from, "a/link"));
  writeFileSync(join(from, "a/sparse"), "");
  truncateSync(join(from, "a/sparse"), 3_000_000);
  return execFileSync("tar", ["-c", ...flags, "-C", from, "a"], { maxBuffer: 1e8 });
}

async function changed(bytes: Buffer, change: Parameters<typeof changeArchive>[1]) {
  const parts: Uint8Array[] = [];
  for await (const part of changeArchive(splitPieces(bytes, 700), change)) parts.push(part);
  const to = join(dir, "to");
  mkdirSync(to);
  execFileSync("tar", ["-x", "-p", "-C", to], { input: Buffer.concat(parts) });
  return to;
}

test.each([["--format=gnu"], ["--format=pax"], ["--format=gnu", "--sparse"]])(
  "an archive of tar %s %s",
  async (...flags) => {
    const bytes = archive(...flags.filter(Boolean));
    const listed = await listArchive(splitPieces(gzipSync(bytes)));
    expect(listed.filter(({ kind }) => kind === "directory")).toHaveLength(2);
    const rename = (name: string) => name.replace(/^a\//, "b/c/");
    const to = join(
      await changed(bytes, (entry) => {
        const names = { name: rename(entry.name), linkName: rename(entry.linkName) };
        return { ...entry, ...names, uid: 123, gid: 3_000_000, mode: 0o750 };
      }),
      "b/c",
    );
    expect(readFileSync(join(to, "same.txt"), "utf8")).toBe("one\n");
    expect(readFileSync(join(to, LONG, "two"), "utf8")).toBe("x".repeat(1_000));
    expect(readlinkSync(join(to, "link"))).toBe(`/${LONG}/${LONG}`);
    expect(lstatSync(join(to, "sparse")).size).toBe(3_000_000);
    const { mode, uid, gid } = lstatSync(join(to, "one.txt"));
    expect(mode & 0o7777).toBe(0o750);
    if (process.getuid?.() === 0) expect([uid, gid]).toEqual([123, 3_000_000]);
  },
);

test("other files are refused", async () => {
  await expect(listArchive(splitPieces(Buffer.alloc(2_000, 7)))).rejects.toThrow(/cannot be read/);
});
