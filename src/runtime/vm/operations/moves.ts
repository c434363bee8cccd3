/**
 * Takes a sandbox's folder to another host. Its records name other files in a way that holds in any
 * data folder, so the folder of a sandbox without a process works wherever it is copied to.
 */
import type { Dirent } from "node:fs";
import { readdir, rename, rm } from "node:fs/promises";
import { basename, join } from "node:path";
import {
  AppError,
  allEnded,
  explainFailure,
  noneIfMissing,
  type DriverMoves,
  type DriverVolume,
} from "../../../domain/index.ts";
import { makeFolders } from "../../../system/durable.ts";
import { linkOrCopy } from "../../../system/files/file-copy.ts";
import { createDiskFolder } from "../../disk/disk-folder.ts";
import { isLayerName, parseLayers } from "../../disk/disk-transfer.ts";
import { readSavedMemory } from "../../memory/saved-memory.ts";
import { hasFlatDisk } from "../../old-guests/index.ts";
import { volumesFrom } from "../folders/data-paths.ts";
import { alreadyExists, markSandboxFolder, namesIn } from "../folders/sandbox-folders.ts";
import { flush } from "../folders/snapshot-folders.ts";
import {
  findSandboxDisk,
  hasSavedMemory,
  isCommandLog,
  PAUSED,
  readVmRecord,
  tidyPaused,
  VM_RECORD,
  writeVmRecord,
  requireVmRecord,
  toSnapshotRecord,
  markOwnOrigin,
} from "../folders/vm-folder.ts";
import type { Hypervisor, VmDeps } from "../hypervisor.ts";
import { tryLoad } from "../starts/trial-load.ts";
import type { Supervisor } from "../supervision/supervisor.ts";
import { exportResting, exportRunning } from "./export-sandbox.ts";

/** No process has this id, so nothing that runs on this host is taken for the sandbox's VM. */
const NO_PROCESS = { pid: 2 ** 31 - 1, startTicks: "0" };

type Files = Parameters<DriverMoves["import"]>[1];

/** @throws AppError restore_failed if the disk is not among the files as layers */
function toStoppedFiles(files: Files): Files {
  if (!files.some(({ name }) => isLayerName(name)))
    throw new AppError("restore_failed", "its disk cannot be used without its memory");
  return files
    .filter(({ name }) => isLayerName(name) || name === VM_RECORD || isCommandLog(name))
    .map(({ name, path }) => ({ name: basename(name), path }));
}

async function fill(
  { format, layeredDisks }: Hypervisor,
  id: string,
  dir: string,
  files: Files,
): Promise<void> {
  const hasMemory = files.some(({ name }) => name.startsWith(`${PAUSED}/`));
  await makeFolders(hasMemory ? join(dir, PAUSED) : dir, 0o700);
  const others = files.filter(({ name }) => !isLayerName(name));
  await allEnded(others.map(({ name, path }) => linkOrCopy(path, join(dir, name))));
  const record = await readVmRecord(dir);
  if (record?.sandbox.sandboxId !== id) {
    throw new Error(`its record ${VM_RECORD} cannot be read`);
  }
  const location = await findSandboxDisk(dir);
  if (!hasFlatDisk(others)) {
    const layers = await parseLayers(layeredDisks.deps, files);
    await createDiskFolder(location.dir, { sizeBytes: record.origin.diskBytes, files: layers });
  }
  await layeredDisks.check(location, { mayBeCut: true });
  await (hasMemory ? tidyPaused(format, dir) : markOwnOrigin(dir));
  const sandbox = { ...record.sandbox, pid: NO_PROCESS.pid };
  await Promise.all([
    writeVmRecord(dir, { ...record, sandbox, process: NO_PROCESS }),
    markSandboxFolder(dir, format.driver),
  ]);
}

async function importFolder(
  { deps, work: folders }: Supervisor,
  id: string,
  files: Files,
): Promise<void> {
  const { sandboxesDir } = deps;
  const [dir, work] = [join(sandboxesDir, id), join(sandboxesDir, `.import-${id}`)];
  if ((await namesIn(dir)).length > 0) throw alreadyExists(id);
  const endUse = folders.use([work]);
  try {
    await rm(work, { recursive: true, force: true });
    await fill(deps.hypervisor, id, work, files);
    await rename(work, dir);
  } catch (cause) {
    await rm(work, { recursive: true, force: true });
    throw explainFailure("restore_failed", `sandbox ${id} cannot be imported`, cause);
  } finally {
    endUse();
  }
}

async function flushFolder(sandboxesDir: string, id: string): Promise<void> {
  const dir = join(sandboxesDir, id);
  const entries = await readdir(dir, { recursive: true, withFileTypes: true });
  // An ended VM leaves sockets, and a merge may replace layers meanwhile by flushed ones.
  const flushEntry = async (entry: Dirent) =>
    entry.isSocket() || flush(join(entry.parentPath, entry.name)).catch(noneIfMissing);
  // At once, so that the file system commits its journal once for all of them.
  await Promise.all([...entries.map(flushEntry), flush(dir), flush(sandboxesDir)]);
}

/** The record changes first, so that a repetition after a crash still finds the folder. */
async function renameFolder(
  deps: VmDeps,
  id: string,
  to: string,
  volumes: readonly DriverVolume[],
) {
  const dir = join(deps.sandboxesDir, id);
  if ((await namesIn(dir)).length === 0) return;
  if ((await namesIn(join(deps.sandboxesDir, to))).length > 0) throw alreadyExists(to);
  const record = await readVmRecord(dir);
  if (record !== undefined) {
    // The caller knows the new names, and the record all paths in the guest.
    const renamed = volumes.map((volume) => ({
      ...record.sandbox.volumes?.find(({ mountPath }) => mountPath === volume.mountPath),
      ...volume,
    }));
    const sandbox = {
      ...record.sandbox,
      sandboxId: to,
      ...(renamed.length > 0 && { volumes: renamed }),
    };
    await writeVmRecord(dir, { ...record, sandbox }, "file-and-folder");
  }
  await markOwnOrigin(dir);
  await rename(dir, join(deps.sandboxesDir, to));
  await flushFolder(deps.sandboxesDir, to);
}

export const createVmMoves = (vms: Supervisor): Required<DriverMoves> => ({
  preview: (id, options) => exportRunning(vms, id, "preview", options),
  checkpoint: (id, options) => exportRunning(vms, id, "checkpoint", options),
  rename: (id, to, volumes) =>
    vms.remove(id, { onLog: () => renameFolder(vms.deps, id, to, volumes) }),
  export: (id, options = {}) =>
    vms.running.withFolderLock(id, vms.until(options.signal), (signal) =>
      exportResting(vms, id, { ...options, signal }),
    ),
  async findFullMemory({ dir }) {
    const memory = await readSavedMemory(dir);
    const { fullDigest } = await vms.deps.hypervisor.memoryDigests.describeFullMemory(memory);
    return { path: memory.fullPath, digest: fullDigest };
  },
  prepareFullMemory: async (path) => {
    await vms.deps.hypervisor.memoryDigests.digestFile(path);
  },
  import: (id, files, options) =>
    vms.running.withFolderLock(id, vms.closing.signal, async () =>
      importFolder(vms, id, options?.withoutMemory === true ? toStoppedFiles(files) : files),
    ),
  async tryLoad(id) {
    const dir = vms.running.folder(id);
    if (!(await hasSavedMemory(dir))) return;
    const { origin, sandbox } = await requireVmRecord(id, dir);
    await tryLoad(vms, {
      dir: join(dir, PAUSED),
      versions: origin.versions,
      record: toSnapshotRecord(origin),
      volumes: volumesFrom(dir, sandbox.volumes),
    });
  },
  flush: (id) => flushFolder(vms.deps.sandboxesDir, id),
});
