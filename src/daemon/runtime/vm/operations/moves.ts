/**
 * Takes a sandbox's folder to another host. Its records name other files in a way that holds in any
 * data folder, so the folder of a sandbox without a process works wherever it is copied to.
 */
import { copyFile, readdir, rename, rm } from "node:fs/promises";
import { join } from "node:path";
import {
  explainFailure,
  isNoFile,
  type DriverMoves,
  type DriverVolume,
  type SandboxExport,
  type SandboxFile,
} from "../../../../domain/index.ts";
import { makeFolders } from "../../../../storage/durable.ts";
import { linkOrCopy } from "../../../host/effects/file-copy.ts";
import { assertOverlay } from "../../disk/qcow2-merge.ts";
import {
  isPackName,
  MEMORY_FILES,
  PAGE_BYTES,
  readSavedMemory,
} from "../../memory/saved-memory.ts";
import { findRootfsDigest, volumesFrom } from "../folders/data-paths.ts";
import { markOwnOrigin } from "../folders/earlier-releases.ts";
import { alreadyExists, markSandboxFolder, namesIn } from "../folders/sandbox-folders.ts";
import { flush, workFolder } from "../folders/snapshot-folders.ts";
import { findStoppedDisk } from "../folders/stopped-disk.ts";
import {
  hasSavedMemory,
  isCommandLog,
  PAUSED,
  PAUSED_DISK,
  readVmRecord,
  tidyPaused,
  VM_RECORD,
  writeVmRecord,
  requireVmRecord,
  toSnapshotRecord,
} from "../folders/vm-folder.ts";
import type { Hypervisor, VmDeps } from "../hypervisor.ts";
import { snapshotLive } from "../snapshots/live-snapshot.ts";
import { assertPausedState } from "../folders/snapshot-record.ts";
import { tryLoad } from "../starts/trial-load.ts";
import type { LiveSandbox, Supervisor } from "../supervision/supervisor.ts";

/** No process has this id, so nothing that runs on this host is taken for the sandbox's VM. */
const NO_PROCESS = { pid: 2 ** 31 - 1, startTicks: "0" };

/** Lists the files of a saved state under the names that they have in a paused sandbox's folder. */
const listState = async (dir: string): Promise<SandboxFile[]> =>
  (await readdir(dir)).map((name) => ({
    name: `${PAUSED}/${name}`,
    path: join(dir, name),
    // A pause of a release without layers has left a full file, which nothing else shares.
    isBase: name === MEMORY_FILES.base,
    ...(isPackName(name) && { series: "pack", chunkBytes: PAGE_BYTES }),
  }));

const listOwn = async (dir: string, isWanted: (name: string) => boolean): Promise<SandboxFile[]> =>
  (await namesIn(dir)).filter(isWanted).map((name) => ({ name, path: join(dir, name) }));

/** The guest runs on and appends to its log, so a checkpoint needs copies. */
async function copyRecordAndLog(from: string, to: string): Promise<SandboxFile[]> {
  const files = await listOwn(from, (name) => name === VM_RECORD || isCommandLog(name));
  const copies = files.map(async ({ name, path }) => {
    try {
      await copyFile(path, join(to, name));
      return [{ name, path: join(to, name) }];
    } catch (error) {
      // The oldest part of the log has just been removed.
      if (isNoFile(error) && name !== VM_RECORD) return [];
      throw error;
    }
  });
  return (await Promise.all(copies)).flat();
}

async function saveRunning(
  vms: Supervisor,
  id: string,
  purpose: "move" | "checkpoint",
  signal: AbortSignal,
): Promise<SandboxExport> {
  const { deps } = vms;
  const dir = join(deps.sandboxesDir, `.${purpose}-${id}`);
  const endUse = vms.work.use([dir, workFolder(dir)]);
  const release = () => rm(dir, { recursive: true, force: true }).finally(endUse);
  try {
    const save = async (live: LiveSandbox) => {
      await deps.hypervisor.launcher();
      const wanted = { snapshotId: "move", dir, sync: live.record.sandbox.volumes !== undefined };
      await snapshotLive(live, wanted).finally(() => vms.clocks.soon(id));
      return live.record.origin;
    };
    const origin = await vms.withLive(id, save, { signal });
    const own = join(deps.sandboxesDir, id);
    const state = await listState(dir);
    return {
      files: purpose === "move" ? state : [...state, ...(await copyRecordAndLog(own, dir))],
      versions: origin.versions,
      rootfsDigest: findRootfsDigest(origin.rootfsPath),
      release,
    };
  } catch (error) {
    await release();
    throw error;
  }
}

async function exportFolder({ hypervisor, sandboxesDir }: VmDeps, id: string) {
  const { format } = hypervisor;
  const dir = join(sandboxesDir, id);
  const { origin } = (await findStoppedDisk(hypervisor, id, dir)).record;
  const hasMemory = await hasSavedMemory(dir);
  if (hasMemory) await assertPausedState(format, dir);
  const disk = hasMemory ? [] : [PAUSED_DISK, ...format.diskLayers.map(({ name }) => name)];
  const own = await listOwn(
    dir,
    (name) => [VM_RECORD, ...disk].includes(name) || isCommandLog(name),
  );
  return {
    files: [...own, ...(hasMemory ? await listState(join(dir, PAUSED)) : [])],
    ...(hasMemory && { versions: origin.versions }),
    rootfsDigest: findRootfsDigest(origin.rootfsPath),
    release: () => Promise.resolve(),
  };
}

type Files = Parameters<DriverMoves["import"]>[1];

async function fill({ format }: Hypervisor, id: string, dir: string, files: Files): Promise<void> {
  const hasMemory = files.some(({ name }) => name.startsWith(`${PAUSED}/`));
  await makeFolders(hasMemory ? join(dir, PAUSED) : dir, 0o750);
  await Promise.all(files.map(({ name, path }) => linkOrCopy(path, join(dir, name))));
  const record = await readVmRecord(dir);
  if (record?.sandbox.sandboxId !== id) {
    throw new Error(`its record ${VM_RECORD} cannot be read`);
  }
  if (hasMemory) {
    await assertOverlay(join(dir, PAUSED, format.diskFile), record.origin.diskBytes);
    await tidyPaused(format, dir);
  } else await markOwnOrigin(dir);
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
  const names = await readdir(dir, { recursive: true });
  // At once, so that the file system commits its journal once for all of them.
  await Promise.all([...names.map((name) => join(dir, name)), dir, sandboxesDir].map(flush));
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
    const sandbox = { ...record.sandbox, sandboxId: to, ...(volumes.length > 0 && { volumes }) };
    await writeVmRecord(dir, { ...record, sandbox });
  }
  await markOwnOrigin(dir);
  await rename(dir, join(deps.sandboxesDir, to));
  await flushFolder(deps.sandboxesDir, to);
}

export const createVmMoves = (vms: Supervisor): DriverMoves => ({
  preview: (id, { signal }) => saveRunning(vms, id, "move", signal),
  checkpoint: (id, { signal }) => saveRunning(vms, id, "checkpoint", signal),
  rename: (id, to, volumes) =>
    vms.stop(id, { onLog: () => renameFolder(vms.deps, id, to, volumes) }),
  export: (id) =>
    vms.running.withFolderLock(id, vms.closing.signal, () => exportFolder(vms.deps, id)),
  async findBase({ dir }) {
    const memory = await readSavedMemory(dir);
    const { baseDigest } = await vms.deps.hypervisor.memoryDigests.describeBase(memory);
    return { path: memory.basePath, digest: baseDigest };
  },
  prepareBase: async (path) => {
    await vms.deps.hypervisor.memoryDigests.digestFile(path);
  },
  import: (id, files) =>
    vms.running.withFolderLock(id, vms.closing.signal, () => importFolder(vms, id, files)),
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
