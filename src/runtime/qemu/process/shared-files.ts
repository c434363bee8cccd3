/**
 * Checks that a QEMU cannot change the files that it shares with other VMs. Landlock prevents that
 * where the kernel has it. Elsewhere only the preloaded library keeps QEMU from opening its memory
 * file for writing, and the loader merely warns about a library that it cannot load.
 */
import { constants, lstatSync, readdirSync, statSync } from "node:fs";
import { basename, resolve } from "node:path";
import { readStatus } from "../../../system/files/small-reads.ts";
import type { Access } from "./launcher.ts";
import { readMaps, type FileMapping } from "./process-maps.ts";

/**
 * Call this when QEMU has opened its files, and before its guest runs.
 * @param cwd where relative paths begin
 * @throws Error when the process has a writable descriptor or a shared mapping of a file that it
 *   may only read
 */
export async function assertReadOnly(
  pid: number,
  cwd: string,
  access: Access,
  mappings: readonly FileMapping[] = readMaps(pid),
): Promise<void> {
  const { read = [], layer = [], privateMemory = [] } = access;
  const paths = [read, layer, privateMemory].flat().map((path) => resolve(cwd, path));
  const shared = await Promise.all(
    paths.map(async (path) => ({ path, file: await readStatus(path) })),
  );
  const writable = listWritableFiles(pid);
  for (const { path, file } of shared) {
    const isOpen = writable.some(({ dev, ino }) => dev === file.dev && ino === file.ino);
    // By name instead of by device, which some filesystems report differently in a mapping.
    const isMapped = mappings.some(
      (mapping) =>
        mapping.isShared && mapping.inode === file.ino && basename(mapping.path) === basename(path),
    );
    if (isOpen || isMapped) throw new Error(`QEMU could change ${path}, which other VMs share`);
  }
}

/**
 * Synchronous, because these files are in the kernel's memory, and a start waits for the result.
 */
function listWritableFiles(pid: number) {
  const options = { bigint: true, throwIfNoEntry: false } as const;
  return readdirSync(`/proc/${pid}/fd`).flatMap((fd) => {
    const link = `/proc/${pid}/fd/${fd}`;
    // The mode of a descriptor's link is the mode in which its file is open.
    const isWritable = (Number(lstatSync(link, options)?.mode ?? 0) & constants.S_IWUSR) !== 0;
    return (isWritable ? statSync(link, options) : undefined) ?? [];
  });
}
