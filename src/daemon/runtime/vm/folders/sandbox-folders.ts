/** The folders of sandboxes, as all drivers create and recognize them. */
import { mkdir, readFile, readdir, writeFile } from "node:fs/promises";
import { dirname, join } from "node:path";
import {
  AppError,
  noneIfMissing,
  type DriverSandbox,
  type RuntimeDriver,
} from "../../../../domain/index.ts";

/**
 * Returns the sorted names in a folder, or none when it does not exist.
 * @throws Error when it cannot be read: the caller would remove the sandboxes of an empty folder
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

/** The sandbox's folder. Undefined when the id would lead outside of `sandboxesDir`. */
export function findSandboxFolder(sandboxesDir: string, sandboxId: string): string | undefined {
  const dir = join(sandboxesDir, sandboxId);
  return dirname(dir) === sandboxesDir ? dir : undefined;
}

export const alreadyExists = (sandboxId: string, cause?: unknown): AppError =>
  new AppError("sandbox_already_exists", `sandbox ${sandboxId} already exists`, { cause });

/** The reason with which `stop` interrupts an operation on the sandbox. */
export const beingStopped = (sandboxId: string): AppError =>
  new AppError("sandbox_not_found", `sandbox ${sandboxId} is being stopped`);

/** @throws AppError sandbox_already_exists, restore_failed */
export async function createSandboxFolder(sandboxId: string, dir: string): Promise<void> {
  await mkdir(dir, { mode: 0o750 }).catch((cause: unknown) => {
    if ((cause as NodeJS.ErrnoException).code === "EEXIST") throw alreadyExists(sandboxId, cause);
    throw new AppError("restore_failed", `sandbox ${sandboxId} could not get a folder`, { cause });
  });
}

/** Describes a sandbox whose record, the file `recordFile`, cannot be read. */
export const withoutRecord = (sandboxId: string, recordFile: string): DriverSandbox => ({
  sandboxId,
  templateId: "",
  ports: {},
  timings: {},
  hasLostRecord: true,
  note: `its record ${recordFile} cannot be read`,
});

/** Contains the name of the driver that started the sandbox. */
export const DRIVER_FILE = "driver";

/** Not flushed, because that would slow down every start. `findDriver` copes with a lost file. */
export const markSandboxFolder = (dir: string, driver: RuntimeDriver["name"]): Promise<void> =>
  writeFile(join(dir, DRIVER_FILE), `${driver}\n`, { mode: 0o640 });

/** Folders of 0.1.0 have no `DRIVER_FILE`. The first of these files that exists decides there. */
const LEGACY_MARKS: readonly (readonly [name: string, driver: RuntimeDriver["name"]])[] = [
  ["vm.json", "qemu"],
  ["disk.qcow2", "qemu"],
  ["instance", "exec"],
  ["sandbox.json", "rootfs"],
];

/**
 * Returns the name of the driver that started the sandbox in `dir`, which may be a driver of a
 * later release. Undefined when nothing shows it.
 * @throws Error when the folder cannot be read
 */
export async function findDriver(dir: string): Promise<string | undefined> {
  const names = await namesIn(dir);
  const text = await readFile(join(dir, DRIVER_FILE), "utf8").catch(() => "");
  const written = /^([a-z][a-z0-9-]*)\n$/.exec(text)?.[1];
  return written ?? LEGACY_MARKS.find(([mark]) => names.includes(mark))?.[1];
}

/** Another driver's folder is never a leftover: its sandbox may have a running guest. */
export async function isForeignFolder(dir: string, own: RuntimeDriver["name"]): Promise<boolean> {
  return ((await findDriver(dir)) ?? own) !== own;
}
