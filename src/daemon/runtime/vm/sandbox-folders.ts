/** Reads sandbox folders, including those of other drivers. */
import { readdir } from "node:fs/promises";
import { join } from "node:path";
import type { RuntimeDriver } from "../../../domain/index.ts";

/**
 * Only a missing folder counts as empty. An unreadable one must not, because the caller would then
 * remove its sandboxes.
 */
function noneIfMissing(error: unknown): [] {
  if ((error as NodeJS.ErrnoException).code === "ENOENT") return [];
  throw error;
}

/**
 * Returns the sorted names in a folder, or none when it does not exist.
 * @throws Error when it cannot be read
 */
export const namesIn = async (dir: string): Promise<string[]> =>
  (await readdir(dir).catch(noneIfMissing)).sort();

/** Returns the sorted names of the subfolders. Otherwise like `namesIn`. */
export async function foldersIn(dir: string): Promise<string[]> {
  const entries = await readdir(dir, { withFileTypes: true }).catch(noneIfMissing);
  return entries
    .filter((entry) => entry.isDirectory())
    .map(({ name }) => name)
    .sort();
}

/** Files that only the given driver puts into a sandbox's folder. The first match decides. */
const MARKS: readonly (readonly [name: string, driver: RuntimeDriver["name"]])[] = [
  ["vm.json", "qemu"],
  ["disk.qcow2", "qemu"],
  ["instance", "exec"],
  ["sandbox.json", "rootfs"],
];

/**
 * Returns the driver that started the sandbox, judging by its files. Undefined when there are none.
 * @throws Error when the folder cannot be read
 */
export async function starterOf(
  sandboxesDir: string,
  sandboxId: string,
): Promise<RuntimeDriver["name"] | undefined> {
  const names = await namesIn(join(sandboxesDir, sandboxId));
  return MARKS.find(([mark]) => names.includes(mark))?.[1];
}
