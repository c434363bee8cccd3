import { mkdtemp, open, readFile, readdir, rm, stat, writeFile } from "node:fs/promises";
import type { FileHandle } from "node:fs/promises";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { afterEach, beforeEach, describe, expect, it, vi } from "vitest";
import { replaceFile } from "../../../src/system/durable.ts";

describe("replaceFile", () => {
  let dir: string;
  let path: string;

  beforeEach(async () => {
    dir = await mkdtemp(join(tmpdir(), "durable-"));
    path = join(dir, "record");
    await writeFile(path, "old");
  });

  afterEach(async () => {
    vi.restoreAllMocks();
    await rm(dir, { recursive: true });
  });

  it.each([
    ["none", 0],
    ["file", 1],
    ["file-and-folder", 2],
  ] as const)("swaps in a new file, and with flush %s syncs %i times", async (flush, syncs) => {
    await writeFile(`${path}.new`, "the leftover of a crash", { mode: 0o600 });
    const reader = await open(path);
    const sync = vi.spyOn(Object.getPrototypeOf(reader) as FileHandle, "sync");
    await replaceFile(path, "new", { mode: 0o600, flush });
    expect(await reader.readFile("utf8").finally(() => reader.close())).toBe("old");
    expect(await readFile(path, "utf8")).toBe("new");
    expect(await readdir(dir)).toEqual(["record"]);
    expect(sync).toHaveBeenCalledTimes(syncs);
  });

  it.each(["none", "file"] as const)("sets the mode with flush %s", async (flush) => {
    await replaceFile(path, "new", { mode: 0o600, flush });
    expect((await stat(path)).mode & 0o777).toBe(0o600);
  });

  it("keeps the old content when the scratch file cannot be written", async () => {
    const options = { mode: 0o600, flush: "file", scratch: join(dir, "missing", "x") } as const;
    await expect(replaceFile(path, "new", options)).rejects.toThrow("ENOENT");
    expect(await readFile(path, "utf8")).toBe("old");
  });
});
