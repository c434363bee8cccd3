/** Estimates the disk space that saving a running guest takes. */
import { join } from "node:path";
import { CHUNK_HASH_BYTES, type SaveSize } from "../../../domain/index.ts";
import { isFlatFile, isOverlay, measureFiles, readDisk } from "../../disk/disk-folder.ts";
import { CLUSTER } from "../../disk/qcow2.ts";
import { PAGE_BYTES, readSavedMemory } from "../../memory/saved-memory.ts";
import { backingFile, vmDisk } from "../../vm/folders/vm-folder.ts";
import { BACKING_FILES } from "../command.ts";
import { WrittenPages } from "./written-pages.ts";

/** For what the guest writes until it is suspended, and for the small files. */
const RESERVE_BYTES = 4 * 1_048_576;

/**
 * `bytes` includes the packs and layers that the save only links, because quotas count them too,
 * but not the packs of a template.
 */
export async function measureSave(pid: number, dir: string): Promise<SaveSize> {
  const memory = await readSavedMemory(dir, backingFile);
  const ownPacks = memory.packPaths.filter(
    (_, at) => memory.layer?.packs[at]?.isOfTemplate !== true,
  );
  const state = [...ownPacks, join(dir, BACKING_FILES.state)].map((path) => ({ path }));
  const { files } = readDisk(vmDisk(dir));
  const pages = await WrittenPages.open(pid, memory);
  try {
    const written = (await pages.list()).reduce((sum, { count }) => sum + count, 0);
    const memoryBytes = measureFiles(state) + written * PAGE_BYTES + RESERVE_BYTES;
    const hashBytes = Math.ceil(
      (measureFiles(files.filter(isOverlay)) * CHUNK_HASH_BYTES) / CLUSTER,
    );
    return {
      bytes: memoryBytes + hashBytes + measureFiles(files),
      newBytes: memoryBytes + hashBytes + measureFiles(files.filter(isFlatFile)),
    };
  } finally {
    await pages.close();
  }
}
