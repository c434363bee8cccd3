/**
 * Lists the files with which another host continues a sandbox. An export has links of its own to
 * the layers, which a merge may replace during the transfer.
 */
import { copyFile, readdir, rm, writeFile } from "node:fs/promises";
import { join } from "node:path";
import {
  allEnded,
  isNoFile,
  type ExportOptions,
  type SandboxExport,
  type SandboxFile,
} from "../../../domain/index.ts";
import { linkOrCopy } from "../../../system/files/file-copy.ts";
import { createDiskFolder, readDisk, type DiskLocation } from "../../disk/disk-folder.ts";
import { describeLayers } from "../../disk/disk-transfer.ts";
import { toSealedPart, type LayeredDisks } from "../../disk/layered-disks.ts";
import { scratchImage } from "../../disk/scratch-images.ts";
import { volumeDisk } from "../../disk/volume-images.ts";
import { describeStateFile, readSavedMemory } from "../../memory/saved-memory.ts";
import { findRootfsDigest } from "../folders/data-paths.ts";
import { hasSharedMemory } from "../folders/disk-size.ts";
import { namesIn } from "../folders/sandbox-folders.ts";
import { resetFolder, workFolder } from "../folders/snapshot-folders.ts";
import { assertPausedState } from "../folders/snapshot-record.ts";
import { findStoppedDisk } from "../folders/stopped-disk.ts";
import {
  DISK_FOLDER,
  FLAT_DISK,
  PAUSED,
  PAUSED_DISK,
  SHARED_MEMORY,
  VM_RECORD,
  hasSavedMemory,
  isCommandLog,
  snapshotDisk,
} from "../folders/vm-folder.ts";
import { listWrittenVolumes, type WrittenVolume } from "../guests/volumes.ts";
import { readVersions, settleDisks, snapshotLive } from "../snapshots/live-snapshot.ts";
import { Supervisor, type LiveSandbox } from "../supervision/supervisor.ts";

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

/** Lists the files of a saved state under the names that they have in a paused sandbox's folder. */
async function listState(dir: string): Promise<SandboxFile[]> {
  const names = (await readdir(dir)).filter((name) => name !== DISK_FOLDER);
  const [memory, prefix] = [await readSavedMemory(dir), `${PAUSED}/`];
  return [
    ...names.map((name) => describeStateFile({ dir, memory }, name, prefix)),
    ...describeLayers(readDisk(snapshotDisk(dir)), prefix),
  ];
}

async function writeSharedMark(dir: string): Promise<SandboxFile> {
  const path = join(dir, SHARED_MEMORY);
  await writeFile(path, "");
  return { name: SHARED_MEMORY, path };
}

/** Runs work with a temporary folder, and with a list of temporary copies of volumes. */
async function withScratch(
  vms: Supervisor,
  id: string,
  work: (dir: string, images: Map<string, string>) => Promise<Omit<SandboxExport, "release">>,
): Promise<SandboxExport> {
  const {
    sandboxesDir,
    random,
    hypervisor: { layeredDisks },
  } = vms.deps;
  const dir = join(sandboxesDir, `.export-${random.uuid()}`);
  const images = new Map<string, string>();
  const endUse = vms.work.use([dir, workFolder(dir)]);
  const release = async () => {
    await allEnded([
      rm(dir, { recursive: true, force: true }).finally(endUse),
      ...[...images.values()].map((path) => layeredDisks.remove(volumeDisk(path))),
    ]);
    layeredDisks.deps.content.noteRelease();
    // The layers were shared meanwhile, and so were neither trimmed nor merged.
    for (const key of [id, ...images.keys()]) vms.onDiskChange(key);
  };
  try {
    return { ...(await work(dir, images)), images, release };
  } catch (error) {
    await release();
    throw error;
  }
}

/** Copies the volumes as they were when the guest was saved. */
async function copyVolumes(
  live: LiveSandbox,
  volumes: readonly WrittenVolume[],
  images: Map<string, string>,
): Promise<void> {
  const { layeredDisks: disks } = live.hypervisor;
  try {
    for (const volume of volumes) {
      const copy = scratchImage(disks, volume.path);
      images.set(volume.path, copy);
      await disks.seal(volume, { isWritten: true, signal: live.signal });
      await disks.copySealed(volume, volumeDisk(copy));
    }
  } finally {
    await settleDisks(live, volumes);
  }
}

export const exportRunning = (
  vms: Supervisor,
  id: string,
  purpose: "preview" | "checkpoint",
  options: ExportOptions,
): Promise<SandboxExport> =>
  withScratch(vms, id, async (dir, images) => {
    const save = async (live: LiveSandbox) => {
      // Fails before the guest is suspended.
      await readVersions(live);
      const volumes = listWrittenVolumes(live.vm.dir, live.record.sandbox);
      const wanted = {
        snapshotId: "move",
        dir,
        sync: volumes.length > 0,
        volumes,
        reclaimsCache: true,
        keepsPacks: options.isRepeated === true,
      };
      const holdPolicy = purpose === "checkpoint" ? "optional" : "none";
      await snapshotLive(live, { ...wanted, holdPolicy }).finally(() => vms.clocks.soon(id));
      await copyVolumes(live, volumes, images);
      return live.record.origin;
    };
    const { content } = vms.deps.hypervisor.layeredDisks.deps;
    // Asked before the export has its own link to the memory.
    const isShared = await hasSharedMemory(content, vms.running.folder(id));
    const origin = await vms.withLive(id, save, options);
    const files = await listState(dir);
    if (isShared) files.push(await writeSharedMark(dir));
    if (purpose === "checkpoint")
      files.push(...(await copyRecordAndLog(vms.running.folder(id), dir)));
    return { files, versions: origin.versions, rootfsDigest: findRootfsDigest(origin.rootfsPath) };
  });

/**
 * Links the disk of a sandbox without a process into the export's folder. A flat disk travels as it
 * is, because a move must also work on a node that has no space for a copy.
 * @returns the disk's files, under the names that they have in a sandbox without memory
 */
async function linkDisk(
  disks: LayeredDisks,
  location: DiskLocation,
  dir: string,
  options: ExportOptions,
): Promise<SandboxFile[]> {
  const { isFlat = false, files } = readDisk(location);
  if (isFlat) {
    await allEnded(files.map(({ name, path }) => linkOrCopy(path, join(dir, name))));
    return files.map(({ name }) => ({ name, path: join(dir, name) }));
  }
  await disks.seal(location, options);
  const linked = await disks.read(location, (disk) =>
    createDiskFolder(join(dir, DISK_FOLDER), toSealedPart(disk)),
  );
  return describeLayers(linked);
}

/** The caller holds the sandbox's lock. */
export const exportResting = (
  vms: Supervisor,
  id: string,
  options: ExportOptions,
): Promise<SandboxExport> =>
  withScratch(vms, id, async (dir) => {
    const { hypervisor } = vms.deps;
    const { format, layeredDisks: disks } = hypervisor;
    const own = vms.running.folder(id);
    const {
      record: { origin },
      location,
    } = await findStoppedDisk(hypervisor, id, own);
    const hasMemory = await hasSavedMemory(own);
    if (hasMemory) {
      await assertPausedState(format, own);
      // Damaged memory would travel under a new digest, and replace intact copies.
      await hypervisor.memoryDigests.verify(await readSavedMemory(join(own, PAUSED)));
    }
    const isShared = hasMemory && (await hasSharedMemory(disks.deps.content, own));
    await resetFolder(dir);
    const diskFiles = await linkDisk(disks, location, dir, options);
    const state = await listOwn(
      join(own, PAUSED),
      (name) => ![DISK_FOLDER, FLAT_DISK].includes(name),
    );
    await allEnded(state.map(({ name, path }) => linkOrCopy(path, join(dir, name))));
    const files = await listOwn(
      own,
      (name) => [VM_RECORD, PAUSED_DISK].includes(name) || isCommandLog(name),
    );
    files.push(...(hasMemory ? await listState(dir) : diskFiles));
    if (isShared) files.push(await writeSharedMark(dir));
    return {
      files,
      ...(hasMemory && { versions: origin.versions }),
      rootfsDigest: findRootfsDigest(origin.rootfsPath),
    };
  });
