/** Estimates the disk space that saving a running guest takes. */
import { stat } from "node:fs/promises";
import { join } from "node:path";
import { PAGE_BYTES, readSavedMemory } from "../memory/saved-memory.ts";
import { backingFile } from "../vm/folders/vm-folder.ts";
import { BACKING_FILES, VM_FILES } from "./command.ts";
import { WrittenPages } from "./written-pages.ts";

/** For what the guest writes until it is suspended, and for the small files. */
const RESERVE_BYTES = 4 * 1_048_576;

/** Counts the packs that the new layer may link, because quotas count them too. */
export async function measureSave(pid: number, dir: string): Promise<number> {
  const memory = await readSavedMemory(dir, backingFile);
  const others = [VM_FILES.disk, BACKING_FILES.disk, BACKING_FILES.state];
  const paths = [...memory.packPaths, ...others.map((name) => join(dir, name))];
  const files = await Promise.all(paths.map((path) => stat(path)));
  const pages = await WrittenPages.open(pid, memory);
  try {
    const written = (await pages.list()).reduce((sum, { count }) => sum + count, 0);
    // What the guest has deleted is a hole in its disk file.
    const sizes = files.map(({ size, blocks }) => Math.min(size, blocks * 512));
    return sizes.reduce((sum, size) => sum + size, written * PAGE_BYTES + RESERVE_BYTES);
  } finally {
    await pages.close();
  }
}
