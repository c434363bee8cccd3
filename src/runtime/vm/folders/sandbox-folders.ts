/** The folders of sandboxes, as all drivers create and recognize them. */
import { mkdir, readdir, readFile, stat, writeFile } from "node:fs/promises";
import { basename, dirname, join } from "node:path";
import {
  AppError,
  explainFailure,
  isNoFile,
  noneIfMissing,
  type DriverSandbox,
  type RuntimeDriver,
} from "../../../domain/index.ts";

/** Below the sandboxes' folder, because a warm VM's folder becomes a sandbox's by rename. */
export const POOL_FOLDER = ".waiting";
/**
 * Also below the sandboxes' folder, because sandboxes have hard links to the base snapshots' files.
 */
export const BASES_FOLDER = ".bases";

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

/** @throws Error when this cannot be determined */
export const exists = (path: string): Promise<boolean> =>
  stat(path).then(
    () => true,
    (error: unknown) => {
      if (isNoFile(error)) return false;
      throw error;
    },
  );

/** The sandbox's folder. Undefined when the id would lead outside of `sandboxesDir`. */
export function findSandboxFolder(sandboxesDir: string, sandboxId: string): string | undefined {
  const dir = join(sandboxesDir, sandboxId);
  return dirname(dir) === sandboxesDir ? dir : undefined;
}

export const alreadyExists = (sandboxId: string, cause?: unknown): AppError =>
  new AppError("sandbox_already_exists", `sandbox ${sandboxId} already exists`, { cause });

export const unavailable = (sandboxId: string, note = "its state is unknown", cause?: unknown) =>
  new AppError("sandbox_unavailable", `sandbox ${sandboxId} cannot be used: ${note}`, { cause });

/** The reason with which `remove` interrupts an operation on the sandbox. */
export const beingDeleted = (sandboxId: string): AppError =>
  new AppError("sandbox_not_found", `sandbox ${sandboxId} is being deleted`);

/** @throws AppError sandbox_already_exists, restore_failed */
export async function createSandboxFolder(sandboxId: string, dir: string): Promise<void> {
  await mkdir(dir, { mode: 0o700 }).catch((cause: unknown) => {
    if ((cause as NodeJS.ErrnoException).code === "EEXIST") throw alreadyExists(sandboxId, cause);
    throw explainFailure("restore_failed", `sandbox ${sandboxId} could not get a folder`, cause);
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

/** The error for an operation on a sandbox whose record cannot be read. */
export const lostRecordError = async (sandboxId: string, dir: string, recordFile: string) =>
  (await exists(dir).catch(() => true))
    ? unavailable(sandboxId, withoutRecord(sandboxId, recordFile).note)
    : new AppError("sandbox_not_found", `sandbox ${sandboxId} is not running`);

/** Contains the name of the driver that started the sandbox. */
export const DRIVER_FILE = "driver";

/** Without `DRIVER_FILE`, the first of these files that exists names the driver. */
const DRIVER_MARKS: readonly (readonly [name: string, driver: RuntimeDriver["name"]])[] = [
  ["vm.json", "qemu"],
  ["disk.qcow2", "qemu"],
  ["instance", "exec"],
  ["sandbox.json", "rootfs"],
];

/** Not flushed, because that would slow down every start. `findDriver` copes with a lost file. */
export const markSandboxFolder = (dir: string, driver: RuntimeDriver["name"]): Promise<void> =>
  writeFile(join(dir, DRIVER_FILE), `${driver}\n`, { mode: 0o600 });

/**
 * Returns the name of the driver that started the sandbox in `dir`, which may be a driver that this
 * daemon does not know. Undefined when nothing shows it.
 * @throws Error when the folder cannot be read
 */
export async function findDriver(dir: string): Promise<string | undefined> {
  const names = await namesIn(dir);
  const text = await readFile(join(dir, DRIVER_FILE), "utf8").catch(() => "");
  const written = /^([a-z][a-z0-9-]*)\n$/.exec(text)?.[1];
  return written ?? DRIVER_MARKS.find(([mark]) => names.includes(mark))?.[1];
}

/** Whether the folder certainly is no sandbox of any driver, so that it may be removed. */
export async function isLeftover(dir: string, own: RuntimeDriver["name"]): Promise<boolean> {
  try {
    const driver = await findDriver(dir);
    if (driver === undefined) return !(await exists(join(dir, DRIVER_FILE))) || isHidden(dir);
    return driver === own && isHidden(dir);
  } catch {
    return false;
  }
}

/** Recognizes the driver's own temporary folders. Transfers keep theirs in the same place. */
export const isDriverWork = (name: string): boolean =>
  name === POOL_FOLDER ||
  /^\.(boot|disk|export|fork|gone|import|merge|next|read|sized|trial)-/.test(name);

/** The folders of work in progress begin with a dot, which no sandbox's id does. */
const isHidden = (dir: string): boolean => basename(dir).startsWith(".");
