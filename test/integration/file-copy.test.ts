import { randomBytes } from "node:crypto";
import { mkdtemp, open, readFile, rm, stat, truncate, writeFile } from "node:fs/promises";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { beforeEach, expect, test, vi } from "vitest";
import { copySparse } from "../../src/system/files/file-copy.ts";

const MIB = 2 ** 20;
let from: string;
let to: string;

beforeEach(async () => {
  const dir = await mkdtemp(join(tmpdir(), "tc-copy-"));
  [from, to] = [join(dir, "from"), join(dir, "to")];
  return () => rm(dir, { recursive: true });
});

test("a sparse terabyte is copied with its holes and its mode, without the host's cp", async () => {
  vi.stubEnv("PATH", "/missing");
  const source = await open(from, "w", 0o600);
  await source.write("middle", 2 ** 39 - 3);
  await source.close();
  await truncate(from, 2 ** 40);
  await copySparse(from, to);
  const { size, blocks, mode } = await stat(to);
  expect([size, mode & 0o777]).toEqual([2 ** 40, 0o600]);
  expect(blocks * 512).toBeLessThan(MIB);
  const copy = await open(to);
  const { buffer } = await copy.read(Buffer.alloc(8), 0, 8, 2 ** 39 - 4);
  await copy.close();
  expect(buffer.toString()).toBe("\0middle\0");
});

test.each([[[]], [[1]], [[0, 5_000]], [[4_096, 4_096, 1]], [[3 * MIB + 1, 2 * MIB, 7, 9_000]]])(
  "data and zeros of the alternating lengths %j replace a longer file",
  async (lengths: number[]) => {
    const parts = lengths.map((bytes, at) => (at % 2 ? Buffer.alloc(bytes) : randomBytes(bytes)));
    await writeFile(from, parts);
    await writeFile(to, Buffer.alloc(6 * MIB, 1));
    await copySparse(from, to);
    expect((await readFile(to)).equals(Buffer.concat(parts))).toBe(true);
  },
);

test("a missing source and a cancellation fail the copy", async () => {
  await expect(copySparse(from, to)).rejects.toMatchObject({ code: "ENOENT" });
  await writeFile(from, "data");
  await expect(copySparse(from, to, AbortSignal.abort(new Error("stop")))).rejects.toThrow("stop");
});
