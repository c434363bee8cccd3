import { readdir } from "node:fs/promises";
import { join } from "node:path";
import { expect, test } from "vitest";
import { isNoFile, noneIfMissing } from "../../../../src/domain/index.ts";

test("a folder that does not exist has no entries", async () => {
  expect(await readdir(join(import.meta.dirname, "missing")).catch(noneIfMissing)).toEqual([]);
});

test("other failures do not count as a missing path", async () => {
  await expect(readdir(import.meta.filename).catch(noneIfMissing)).rejects.toThrow("ENOTDIR");
  expect([undefined, "ENOENT", new Error("ENOENT")].filter(isNoFile)).toEqual([]);
});
