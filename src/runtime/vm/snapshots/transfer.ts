/**
 * Transfers a snapshot between hosts: lists its files for sending, and links received files into
 * place.
 */
import { rm } from "node:fs/promises";
import { join } from "node:path";
import { z } from "zod";
import {
  MAX_SANDBOX_VOLUMES,
  explainFailure,
  type DriverSnapshot,
  type RuntimeDriver,
  type SnapshotExport,
  guestSubnetSchema,
  parseSubnet,
  toAddressText,
} from "../../../domain/index.ts";
import { linkOrCopy } from "../../../system/files/file-copy.ts";
import { createDiskFolder, isFlatFile, readDisk } from "../../disk/disk-folder.ts";
import {
  describeLayers,
  parseFlatLayer,
  parseLayers,
  writeFlatLayer,
} from "../../disk/disk-transfer.ts";
import { findRootfs } from "../../disk/rootfs-file.ts";
import { writeFullMemory } from "../../memory/full-memory.ts";
import { MEMORY_FILES, describeStateFile } from "../../memory/saved-memory.ts";
import { listSavedDisks, saveVolumes } from "../folders/saved-volumes.ts";
import {
  flush,
  importError,
  incompleteSnapshot,
  resetFolder,
  snapshotIds,
  workFolder,
} from "../folders/snapshot-folders.ts";
import { FLAT_DISK, snapshotDisk } from "../folders/vm-folder.ts";
import type { Hypervisor, SnapshotRecord } from "../hypervisor.ts";
import type { Supervisor } from "../supervision/supervisor.ts";
import {
  listStateFiles,
  publishSnapshot,
  readCompleteSnapshot,
  readIntactSnapshot,
} from "../folders/snapshot-record.ts";
import {
  VOLUME_KEYS,
  describeVolumes,
  exportVolumes,
  importVolumes,
  isVolumeLayer,
  listVolumeLayers,
} from "./volume-transfer.ts";

/** One number for each drive, because a description has only numbers: -1 for an unknown one. */
const DRIVES = Array.from({ length: MAX_SANDBOX_VOLUMES }, (_, slot) => `volume_drive_${slot}`);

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
  /** The first address of the guest's range. */
  subnet: z
    .uint32()
    .transform((first) => `${toAddressText(first)}/24`)
    .pipe(guestSubnetSchema)
    .optional(),
  online_cpus: z.int().positive().optional(),
  online_memory_mib: z.int().positive().optional(),
  max_cpus: z.int().positive().optional(),
  max_memory_mib: z.int().positive().optional(),
  awaits_image: z.literal(1).optional(),
  ...Object.fromEntries(DRIVES.map((name) => [name, z.int().min(-1).optional()])),
  ...Object.fromEntries(VOLUME_KEYS.map((name) => [name, z.int().positive().optional()])),
});

/** @throws Error when a size is not within the machine */
function parseSizes(description: z.infer<typeof descriptionSchema>) {
  const toSize = (cpus: number | undefined, memoryMib: number | undefined) => {
    if (cpus === undefined || memoryMib === undefined) return undefined;
    if (cpus <= description.cpus && memoryMib <= description.memory_mib) return { cpus, memoryMib };
    throw new Error("the guest is described as larger than its machine");
  };
  const online = toSize(description.online_cpus, description.online_memory_mib);
  const sizeLimit = toSize(description.max_cpus, description.max_memory_mib);
  return { ...(online && { online }), ...(sizeLimit && { sizeLimit }) };
}

const describe = async ({
  machine,
  diskBytes,
  rootfsPath,
  awaitsImage,
  ...saved
}: SnapshotRecord) => ({
  format: 1,
  memory_mib: machine.memoryMib,
  cpus: machine.cpus,
  disk_bytes: diskBytes,
  rootfs_bytes: (await findRootfs(rootfsPath)).sizeBytes,
  ...describeDrives(machine.volumeDrives),
  ...describeVolumes(saved),
  ...(machine.hasBalloon && { balloon: 1 }),
  ...(machine.subnet !== undefined && { subnet: parseSubnet(machine.subnet).first }),
  ...(machine.online && {
    online_cpus: machine.online.cpus,
    online_memory_mib: machine.online.memoryMib,
  }),
  ...(machine.sizeLimit && {
    max_cpus: machine.sizeLimit.cpus,
    max_memory_mib: machine.sizeLimit.memoryMib,
  }),
  ...(awaitsImage && { awaits_image: 1 }),
});

/**
 * Exports each disk as one file, and by default the memory too.
 * @throws AppError snapshot_not_found when the snapshot is incomplete; snapshot_failed
 */
export async function exportFiles(
  { deps, work }: Supervisor,
  snapshot: DriverSnapshot,
  { keepsMemoryLayer = false, ...options }: { signal?: AbortSignal; keepsMemoryLayer?: boolean },
): Promise<SnapshotExport> {
  const { format, memoryDigests, layeredDisks } = deps.hypervisor;
  // Holds these files until the export is released.
  const scratchDir = join(deps.sandboxesDir, `.export-${deps.random.uuid()}`);
  const record = await readCompleteSnapshot(format, snapshot);
  const description = await describe(record);
  const endUse = work.use([scratchDir]);
  const release = async () => {
    // `removeEnded` removes what is left.
    await rm(scratchDir, { recursive: true, force: true }).catch(() => undefined);
    endUse();
  };
  try {
    const { names, memory } = await listStateFiles(format, snapshot.dir);
    // Damaged memory would travel under a new digest.
    await memoryDigests.verify(memory);
    await resetFolder(scratchDir);
    const files = [];
    for (const name of keepsMemoryLayer ? names : format.stateFiles) {
      const isLayered = name === MEMORY_FILES.full && memory.layer !== undefined;
      const path = join(isLayered ? scratchDir : snapshot.dir, name);
      if (isLayered) {
        await writeFullMemory(memory, path, memoryDigests, options.signal);
        // The caller may link it into the store of artifacts.
        await flush(path);
      }
      files.push({ name, path, ...(await deps.readManifest(path, options)) });
    }
    const [disk, path] = [snapshotDisk(snapshot.dir), join(scratchDir, FLAT_DISK)];
    await layeredDisks.check(disk);
    // Bundles have always had the disk after the memory.
    files.splice(1, 0, {
      name: FLAT_DISK,
      path,
      ...(await writeFlatLayer(layeredDisks, disk, path, options.signal)),
    });
    const volumes = { dir: snapshot.dir, record, to: scratchDir };
    files.push(...(await exportVolumes(layeredDisks, volumes, options.signal)));
    return { description, files, release };
  } catch (cause) {
    await release();
    options.signal?.throwIfAborted();
    const what = `snapshot ${snapshot.snapshotId ?? snapshot.templateId} could not be exported`;
    throw explainFailure("snapshot_failed", what, cause);
  }
}

/** Implements `DriverLayers.exportSnapshot`. */
export async function exportLayers(
  { format, memoryDigests }: Hypervisor,
  snapshot: Pick<DriverSnapshot, "dir" | "templateId">,
) {
  const { dir } = snapshot;
  const record = await readCompleteSnapshot(format, snapshot);
  const description = await describe(record);
  const { names, memory } = await listStateFiles(format, dir);
  // Damaged memory would travel under a new digest.
  await memoryDigests.verify(memory).catch((cause: unknown) => {
    throw incompleteSnapshot(snapshot, cause);
  });
  const disk = readDisk(snapshotDisk(dir));
  const files = [
    ...names.map((name) => describeStateFile({ dir, memory }, name)),
    ...describeLayers(disk),
    ...disk.files.filter(isFlatFile).map(({ path }) => ({ name: FLAT_DISK, path })),
    ...listVolumeLayers(dir, record),
  ];
  return { description, files };
}

type Owner = Pick<Hypervisor, "format" | "layeredDisks">;
type Import = Parameters<RuntimeDriver["importSnapshot"]>[0];

/**
 * Links the files of a snapshot of this host into another folder. Leaves nothing behind on failure.
 * @throws AppError snapshot_failed, or the signal's reason
 */
export async function copyFiles(
  hypervisor: Owner,
  { snapshot, templateId, dir }: Parameters<RuntimeDriver["copySnapshot"]>[0],
  signal: AbortSignal | undefined,
): Promise<DriverSnapshot> {
  const { format } = hypervisor;
  const work = workFolder(dir);
  await resetFolder(work);
  try {
    // The files are checked first, because the new record would otherwise store the sizes of
    // damaged files.
    const record = await readIntactSnapshot(format, snapshot.dir);
    for (const name of (await listStateFiles(format, snapshot.dir)).names) {
      signal?.throwIfAborted();
      await linkOrCopy(join(snapshot.dir, name), join(work, name));
    }
    await createDiskFolder(snapshotDisk(work).dir, readDisk(snapshotDisk(snapshot.dir)));
    await saveVolumes(hypervisor.layeredDisks, listSavedDisks(snapshot.dir, record), work);
    const bytes = await publishSnapshot(hypervisor, work, dir, record);
    const { versions } = snapshot;
    return { templateId, driver: format.driver, dir, versions, bytes, timings: {} };
  } catch (cause) {
    await rm(work, { recursive: true, force: true });
    if (signal?.aborted === true) throw signal.reason;
    throw importError({ templateId }, cause);
  }
}

async function linkReceived(
  { format, layeredDisks }: Owner,
  { files, isLayered = false }: Import,
  work: string,
  sizeBytes: number,
): Promise<void> {
  const find = (part: string) => {
    const file = files.find(({ name }) => name === part);
    if (file === undefined) throw new Error(`${part} is missing from the files`);
    return file;
  };
  const has = (part: string) => files.some(({ name }) => name === part);
  const add = (part: string) => linkOrCopy(find(part).path, join(work, part));
  // The index of a memory layer says which other files belong to the snapshot.
  if (isLayered && has(MEMORY_FILES.index)) await add(MEMORY_FILES.index);
  for (const name of (await listStateFiles(format, work)).names)
    if (name !== MEMORY_FILES.index) await add(name);
  const { deps } = layeredDisks;
  const disk =
    isLayered && !has(FLAT_DISK)
      ? await parseLayers(
          deps,
          files.filter(({ name }) => !isVolumeLayer(name)),
        )
      : [await parseFlatLayer(deps, find(FLAT_DISK), sizeBytes)];
  await createDiskFolder(snapshotDisk(work).dir, { sizeBytes, files: disk });
}

/**
 * Leaves nothing behind on failure.
 * @throws AppError snapshot_failed, or the signal's reason
 */
export async function importFiles(
  hypervisor: Owner,
  input: Import,
  signal: AbortSignal | undefined,
): Promise<DriverSnapshot> {
  const { format } = hypervisor;
  const { dir, rootfsPath } = input;
  const work = workFolder(dir);
  await resetFolder(work);
  try {
    const description = descriptionSchema.parse(input.description);
    if ((await findRootfs(rootfsPath)).sizeBytes !== description.rootfs_bytes) {
      throw new Error("the root filesystem is not the one that the snapshot is based on");
    }
    await linkReceived(hypervisor, input, work, description.disk_bytes);
    signal?.throwIfAborted();
    const { versions } = input;
    const machine = {
      memoryMib: description.memory_mib,
      cpus: description.cpus,
      // A description has only numbers.
      cpu: format.parseCpu(versions),
      volumeDrives: parseDrives(input.description),
      ...(description.balloon && { hasBalloon: true as const }),
      ...(description.subnet !== undefined && { subnet: description.subnet }),
      ...parseSizes(description),
    };
    const stage = description.awaits_image === undefined ? {} : { awaitsImage: true as const };
    const saved = await importVolumes(hypervisor.layeredDisks, input, work);
    const record = { machine, diskBytes: description.disk_bytes, rootfsPath, ...stage, ...saved };
    await format.verifyImport(work, record);
    const bytes = await publishSnapshot(hypervisor, work, dir, record);
    return { ...snapshotIds(input), driver: format.driver, dir, versions, bytes, timings: {} };
  } catch (cause) {
    await rm(work, { recursive: true, force: true });
    if (signal?.aborted === true) throw signal.reason;
    throw importError(input, cause);
  }
}
