import { mkdtemp, readFile, rm, stat, writeFile } from "node:fs/promises";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { expect, onTestFinished, test } from "vitest";
import { freeZeros } from "../../src/system/files/file-holes.ts";

const MIB = 1024 ** 2;

test("freeing a file's zeros keeps its size and every other byte", async () => {
  const dir = await mkdtemp(join(tmpdir(), "tc-holes-"));
  onTestFinished(() => rm(dir, { recursive: true }));
  const path = join(dir, "memory");
  const content = Buffer.alloc(7 * MIB + 5);
  for (const at of [0, 131_071, 2 * MIB - 1, 4 * MIB, content.length - 1]) content[at] = 1;
  await writeFile(path, content);
  await freeZeros(path);
  expect((await readFile(path)).equals(content)).toBe(true);
  expect((await stat(path)).blocks * 512).toBeLessThan(MIB);
});
