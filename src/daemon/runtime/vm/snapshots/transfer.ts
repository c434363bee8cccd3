/**
 * Transfers a snapshot between hosts: lists its files for sending, and links received files into
 * place.
 */
import { rm } from "node:fs/promises";
import { join } from "node:path";
import { z } from "zod";
import {
  AppError,
  type DriverSnapshot,
  type ReadManifest,
  type RuntimeDriver,
  type SnapshotExport,
} from "../../../../domain/index.ts";
import { findRootfs } from "../../disk/rootfs-file.ts";
import { linkOrCopy } from "../../../host/effects/file-copy.ts";
import { writeFullMemory } from "../../memory/full-memory.ts";
import { MEMORY_FILES, readSavedMemory } from "../../memory/saved-memory.ts";
import type { Hypervisor, SnapshotRecord, VmFormat } from "../hypervisor.ts";
import {
  flush,
  importError,
  resetFolder,
  snapshotIds,
  workFolder,
} from "../folders/snapshot-folders.ts";
import {
  listSnapshotFiles,
  publishSnapshot,
  readCompleteSnapshot,
  readSnapshot,
} from "./snapshot.ts";
import type { WorkFolders } from "../folders/work-folders.ts";

/** One number for each drive, because a description has only numbers: -1 for an unknown one. */
const DRIVES = Array.from({ length: 8 }, (_, slot) => `volume_drive_${slot}`);

const describeDrives = (drives: readonly string[]): Record<string, number> =>
  Object.fromEntries(
    drives.map((name, slot) => [DRIVES[slot] ?? "", name === "" ? -1 : Number(name.slice(6))]),
  );

const parseDrives = (description: Readonly<Record<string, number>>): string[] =>
  DRIVES.flatMap((name) => {
    const number = description[name];
    if (number === undefined) return [];
    return [number < 0 ? "" : `virtio${number}`];
  });

const descriptionSchema = z.strictObject({
  format: z.literal(1),
  memory_mib: z.int().positive(),
  cpus: z.int().positive(),
  disk_bytes: z.int().positive(),
  rootfs_bytes: z.int().positive(),
  balloon: z.literal(1).optional(),
  online_cpus: z.int().positive().optional(),
  online_memory_mib: z.int().positive().optional(),
  awaits_image: z.literal(1).optional(),
  ...Object.fromEntries(DRIVES.map((name) => [name, z.int().min(-1).optional()])),
});

/** @throws Error when the online part is not within the machine */
function parseOnline(description: z.infer<typeof descriptionSchema>) {
  const { online_cpus: cpus, online_memory_mib: memoryMib } = description;
  if (cpus === undefined || memoryMib === undefined) return {};
  if (cpus <= description.cpus && memoryMib <= description.memory_mib)
    return { online: { cpus, memoryMib } };
  throw new Error("the guest is described as larger than its machine");
}

const describe = async ({ machine, diskBytes, rootfsPath, awaitsImage }: SnapshotRecord) => ({
  format: 1,
  memory_mib: machine.memoryMib,
  cpus: machine.cpus,
  disk_bytes: diskBytes,
  rootfs_bytes: (await findRootfs(rootfsPath)).sizeBytes,
  ...describeDrives(machine.volumeDrives),
  ...(machine.hasBalloon && { balloon: 1 }),
  ...(machine.online && {
    online_cpus: machine.online.cpus,
    online_memory_mib: machine.online.memoryMib,
  }),
  ...(awaitsImage && { awaits_image: 1 }),
});

export interface ExportDeps {
  readonly hypervisor: Hypervisor;
  readonly readManifest: ReadManifest;
  /** Folder for the full memory file, which exists until the export is released. */
  readonly scratchDir: string;
  readonly folders: WorkFolders;
}

/**
 * A memory layer is exported as one full file: other hosts lack its base, and may know no layers.
 * @throws AppError snapshot_not_found when the snapshot is incomplete; snapshot_failed
 */
export async function exportFiles(
  { hypervisor: { format, memoryDigests }, readManifest, scratchDir, folders }: ExportDeps,
  snapshot: DriverSnapshot,
  options: { signal?: AbortSignal },
): Promise<SnapshotExport> {
  const description = await describe(await readCompleteSnapshot(format, snapshot));
  const endUse = folders.use([scratchDir]);
  const release = async () => {
    // `removeEnded` removes what is left.
    await rm(scratchDir, { recursive: true, force: true }).catch(() => undefined);
    endUse();
  };
  try {
    const memory = await readSavedMemory(snapshot.dir);
    const files = [];
    for (const name of format.snapshotFiles) {
      const isLayered = name === MEMORY_FILES.full && memory.layer !== undefined;
      const path = join(isLayered ? scratchDir : snapshot.dir, name);
      if (isLayered) {
        await resetFolder(scratchDir);
        await writeFullMemory(memory, path, memoryDigests, options.signal);
        // The caller may link it into the store of artifacts.
        await flush(path);
      }
      files.push({ name, path, ...(await readManifest(path, options)) });
    }
    return { description, files, release };
  } catch (cause) {
    await release();
    options.signal?.throwIfAborted();
    const what = `snapshot ${snapshot.snapshotId ?? snapshot.templateId} could not be exported`;
    throw new AppError("snapshot_failed", what, { cause });
  }
}

type Import = Parameters<RuntimeDriver["importSnapshot"]>[0];

/**
 * Links the files of a snapshot of this host into another folder. Leaves nothing behind on failure.
 * @throws AppError snapshot_failed, or the signal's reason
 */
export async function copyFiles(
  format: VmFormat,
  { snapshot, templateId, dir }: Parameters<RuntimeDriver["copySnapshot"]>[0],
  signal: AbortSignal | undefined,
): Promise<DriverSnapshot> {
  const record = await readSnapshot(snapshot);
  const work = workFolder(dir);
  await resetFolder(work);
  try {
    for (const name of (await listSnapshotFiles(format, snapshot.dir)).names) {
      signal?.throwIfAborted();
      await linkOrCopy(join(snapshot.dir, name), join(work, name));
    }
    const bytes = await publishSnapshot(format, work, dir, record);
    const { versions } = snapshot;
    return { templateId, driver: format.driver, dir, versions, bytes, timings: {} };
  } catch (cause) {
    await rm(work, { recursive: true, force: true });
    if (signal?.aborted === true) throw signal.reason;
    throw importError({ templateId }, cause);
  }
}

/**
 * Leaves nothing behind on failure.
 * @throws AppError snapshot_failed, or the signal's reason
 */
export async function importFiles(
  format: VmFormat,
  input: Import,
  signal: AbortSignal | undefined,
): Promise<DriverSnapshot> {
  const { dir, rootfsPath } = input;
  const work = workFolder(dir);
  await resetFolder(work);
  try {
    const description = descriptionSchema.parse(input.description);
    if ((await findRootfs(rootfsPath)).sizeBytes !== description.rootfs_bytes) {
      throw new Error("the root filesystem is not the one that the snapshot is based on");
    }
    for (const part of format.snapshotFiles) {
      signal?.throwIfAborted();
      const file = input.files.find(({ name }) => name === part);
      if (file === undefined) throw new Error(`${part} is missing from the files`);
      await linkOrCopy(file.path, join(work, part));
    }
    const { versions } = input;
    const machine = {
      memoryMib: description.memory_mib,
      cpus: description.cpus,
      // A description has only numbers.
      cpu: format.parseCpu(versions),
      volumeDrives: parseDrives(input.description),
      ...(description.balloon && { hasBalloon: true as const }),
      ...parseOnline(description),
    };
    const stage = description.awaits_image === undefined ? {} : { awaitsImage: true as const };
    const record = { machine, diskBytes: description.disk_bytes, rootfsPath, ...stage };
    await format.verifyImport(work, record);
    const bytes = await publishSnapshot(format, work, dir, record);
    return { ...snapshotIds(input), driver: format.driver, dir, versions, bytes, timings: {} };
  } catch (cause) {
    await rm(work, { recursive: true, force: true });
    if (signal?.aborted === true) throw signal.reason;
    throw importError(input, cause);
  }
}
