import { mkdtemp, open, rm } from "node:fs/promises";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { expect, onTestFinished, test, vi } from "vitest";
import { readManifest } from "../../../../src/system/bulk/file-manifest.ts";
import { skipHoles } from "../../../../src/system/bulk/skip-holes.ts";
import { listExtents } from "../../../../src/system/files/file-extents.ts";
import { findCorruptChunks } from "../../../../src/storage/scrub.ts";

const MIB = 1024 ** 2;
const SIZE = 64 * MIB;

async function makeSparseFile() {
  const dir = await mkdtemp(join(tmpdir(), "tc-holes-"));
  const path = join(dir, "sparse");
  const file = await open(path, "w");
  onTestFinished(async () => {
    await file.close();
    await rm(dir, { recursive: true });
  });
  for (const start of [5_000_000, 24 * MIB - 1, SIZE - 2]) await file.write("ab", start);
  return { path, file, whole: await readManifest(path) };
}

test("a sparse file gets its manifest without a read of its holes", async () => {
  const { path, whole } = await makeSparseFile();
  const read = vi.fn(readManifest);
  expect(await skipHoles(read, listExtents)(path)).toEqual(whole);
  const extents = read.mock.calls[0]?.[1]?.extents ?? [];
  const bytes = extents.reduce((sum, { start, end }) => sum + end - start, 0);
  expect(bytes).toBeGreaterThan(0);
  expect(bytes).toBeLessThan(SIZE / 4);
});

test("a check in parts lists the holes once, and finds a later write into a hole", async () => {
  const { path, file, whole } = await makeSparseFile();
  const list = vi.fn(listExtents);
  const read = skipHoles(readManifest, list);
  expect(await findCorruptChunks(path, whole.manifest, read)).toEqual([]);
  expect(list).toHaveBeenCalledTimes(1);
  await file.write("x", 44 * MIB);
  const chunk = (44 * MIB) / whole.manifest.chunkSizeBytes;
  expect(await findCorruptChunks(path, whole.manifest, read)).toEqual([chunk]);
});

test("the whole file is read where holes cannot be listed", async () => {
  const { path, whole } = await makeSparseFile();
  const read = skipHoles(readManifest, () => Promise.reject(new Error("no launcher")));
  expect(await read(path)).toEqual(whole);
  await expect(read(`${path}.missing`)).rejects.toMatchObject({ code: "ENOENT" });
});
