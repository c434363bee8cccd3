/** Snapshots of VMs on disk: the hypervisor's files, and the record that completes them. */
import { stat } from "node:fs/promises";
import { join } from "node:path";
import { z } from "zod";
import { type DriverSnapshot, guestSubnetSchema } from "../../../domain/index.ts";
import { DISK_INDEX, listLayers, measureFiles, readDisk } from "../../disk/disk-folder.ts";
import { findRootfs } from "../../disk/rootfs-file.ts";
import {
  MEMORY_FILES,
  listMemoryContent,
  listTemplatePacks,
  memoryFiles,
  readSavedMemory,
} from "../../memory/saved-memory.ts";
import { assertSizes, readRecord, rootfsFrom, type ExpectedFile } from "./data-paths.ts";
import { listSavedDisks } from "./saved-volumes.ts";
import {
  completeFolder,
  guestSizeSchema,
  incompleteSnapshot,
  publishFolder,
  SNAPSHOT_RECORD,
} from "./snapshot-folders.ts";
import { DISK_FOLDER, PAUSED, snapshotDisk } from "./vm-folder.ts";
import type { Hypervisor, SnapshotRecord, VmFormat } from "../hypervisor.ts";
import {
  FLAT_SNAPSHOT_FORMATS,
  listFlatSnapshotFiles,
  upgradeSnapshotRecord,
} from "../../old-guests/index.ts";

const FORMAT = 3;

const recordSchema = z.object({
  format: z.literal([FORMAT, ...FLAT_SNAPSHOT_FORMATS]),
  /** Digest of the full memory below the memory layer. */
  memory_base: z.string().exactOptional(),
  memory_mib: z.number(),
  cpus: z.number(),
  cpu: z.string(),
  /** Size of the disk as the guest sees it. */
  disk_bytes: z.number(),
  volume_drives: z.array(z.string()),
  volume_bytes: z.array(z.number()).exactOptional(),
  balloon: z.literal(true).exactOptional(),
  subnet: guestSubnetSchema.exactOptional(),
  online: guestSizeSchema.exactOptional(),
  size_limit: guestSizeSchema.exactOptional(),
  awaits_image: z.literal(true).exactOptional(),
  log_position: z.number().exactOptional(),
  rootfs_path: z.string(),
  rootfs_bytes: z.number(),
  /** File sizes, to detect a damaged snapshot. */
  sizes: z.record(z.string(), z.number()),
});

const storedSchema = z.preprocess(upgradeSnapshotRecord, recordSchema);

type Stored = z.infer<typeof recordSchema>;
type Owner = Pick<Hypervisor, "format" | "layeredDisks">;

/**
 * Lists the files that a restore needs from the snapshot in `dir` besides its disk.
 * @throws Error when the index of its memory layer is damaged
 */
export async function listStateFiles({ stateFiles }: VmFormat, dir: string) {
  const memory = await readSavedMemory(dir);
  const names = stateFiles.flatMap((name) =>
    name === MEMORY_FILES.full ? memoryFiles(memory) : name,
  );
  return { names, memory };
}

const listVolumeFiles = (dir: string, volumeBytes: readonly number[] = []) =>
  listSavedDisks(dir, { volumeBytes }).flatMap((disk) => readDisk(disk).files);

/**
 * Flushes the files in `dir` to the disk, and writes the record that completes them.
 * @returns the disk space used, in bytes, not counting holes, or memory that a base or a template has
 */
export async function completeSnapshot(
  { format, layeredDisks }: Owner,
  dir: string,
  { machine, diskBytes, rootfsPath, awaitsImage, volumeBytes, logPosition = 0 }: SnapshotRecord,
): Promise<number> {
  const { names, memory } = await listStateFiles(format, dir);
  const { layer } = memory;
  const ofTemplate = listTemplatePacks(memory);
  const { content } = layeredDisks.deps;
  const disk = readDisk(snapshotDisk(dir));
  let bytes = measureFiles([...disk.files, ...listVolumeFiles(dir, volumeBytes)]);
  const diskFiles = [...disk.files.map(({ name }) => name), DISK_INDEX, "."].map((name) =>
    join(DISK_FOLDER, name),
  );
  await completeFolder(dir, [...names, ...diskFiles], SNAPSHOT_RECORD, async () => {
    const sizes: Record<string, number> = {};
    for (const name of names) {
      const found = await stat(join(dir, name));
      sizes[name] = found.size;
      // Two uses are those of this snapshot and of its sandbox, which has booted by itself. The
      // full memory then counts too.
      const isShared =
        name === MEMORY_FILES.linkedFull
          ? content.countUses(found) > 2
          : ofTemplate.includes(name) && content.countUses(found) > 1;
      if (!isShared) bytes += found.blocks * 512;
    }
    return {
      format: FORMAT,
      ...(volumeBytes && { volume_bytes: [...volumeBytes] }),
      ...(layer && { memory_base: layer.fullDigest }),
      memory_mib: machine.memoryMib,
      cpus: machine.cpus,
      cpu: machine.cpu,
      disk_bytes: diskBytes,
      volume_drives: [...machine.volumeDrives],
      ...(machine.hasBalloon && { balloon: true }),
      ...(machine.subnet !== undefined && { subnet: machine.subnet }),
      ...(machine.online && { online: machine.online }),
      ...(machine.sizeLimit && { size_limit: machine.sizeLimit }),
      ...(awaitsImage && { awaits_image: awaitsImage }),
      ...(logPosition > 0 && { log_position: logPosition }),
      rootfs_path: rootfsPath,
      rootfs_bytes: (await findRootfs(rootfsPath)).sizeBytes,
      sizes,
    } satisfies Stored;
  });
  await Promise.all(
    [...listLayers(disk), ...listMemoryContent(memory)].map((file) => content.add(file)),
  );
  return bytes;
}

/**
 * Publishes the files in `workDir` as the snapshot in `dir`, replacing an earlier snapshot. Flushes
 * the files to disk, writes the record, then renames the folder.
 * @returns the disk space used, in bytes
 */
export async function publishSnapshot(
  owner: Owner,
  workDir: string,
  dir: string,
  record: SnapshotRecord,
): Promise<number> {
  const bytes = await completeSnapshot(owner, workDir, record);
  await publishFolder(workDir, dir);
  return bytes;
}

/** @throws DamagedFile */
export const readSnapshot = async ({ dir }: Pick<DriverSnapshot, "dir">): Promise<SnapshotRecord> =>
  fromStored(await parse(dir));

function fromStored(record: Stored): SnapshotRecord {
  return {
    machine: {
      memoryMib: record.memory_mib,
      cpus: record.cpus,
      cpu: record.cpu,
      volumeDrives: record.volume_drives,
      ...(record.balloon && { hasBalloon: true }),
      ...(record.subnet !== undefined && { subnet: record.subnet }),
      ...(record.online && { online: record.online }),
      ...(record.size_limit && { sizeLimit: record.size_limit }),
    },
    diskBytes: record.disk_bytes,
    rootfsPath: record.rootfs_path,
    ...(record.awaits_image && { awaitsImage: record.awaits_image }),
    ...(record.volume_bytes && { volumeBytes: record.volume_bytes }),
    ...(record.log_position !== undefined && { logPosition: record.log_position }),
  };
}

/** @throws AppError snapshot_not_found when a file is missing or has changed its size */
export async function readCompleteSnapshot(
  format: VmFormat,
  snapshot: Pick<DriverSnapshot, "dir" | "templateId" | "snapshotId">,
): Promise<SnapshotRecord> {
  return readIntactSnapshot(format, snapshot.dir).catch((cause: unknown) => {
    throw incompleteSnapshot(snapshot, cause);
  });
}

const parse = async (dir: string, mayBlock?: boolean) => {
  const record = await readRecord(join(dir, SNAPSHOT_RECORD), storedSchema, mayBlock);
  return { ...record, rootfs_path: rootfsFrom(dir, record.rootfs_path) };
};

function listExpected({ stateFiles }: VmFormat, dir: string, record: Stored): ExpectedFile[] {
  const toExpected = (name: string) => ({ path: join(dir, name), bytes: record.sizes[name] });
  const flatFiles = listFlatSnapshotFiles(record, stateFiles);
  if (flatFiles !== undefined) return flatFiles.map(toExpected);
  const disks = [
    ...readDisk(snapshotDisk(dir)).files,
    ...listVolumeFiles(dir, record.volume_bytes),
  ];
  return [
    ...Object.keys(record.sizes).map(toExpected),
    ...disks.flatMap(({ path, bytes }) => (bytes === undefined ? [] : { path, bytes })),
  ];
}

/** @throws DamagedFile when a file or the root filesystem is missing or has changed its size */
export async function readIntactSnapshot(
  format: VmFormat,
  dir: string,
  mayBlock?: boolean,
): Promise<SnapshotRecord> {
  const record = await parse(dir, mayBlock);
  const rootfs = { path: record.rootfs_path, bytes: record.rootfs_bytes, isRootfs: true };
  await assertSizes([...listExpected(format, dir, record), rootfs], mayBlock);
  return fromStored(record);
}

/** @throws DamagedFile when a file of a sandbox's saved state is missing or has changed its size */
export async function assertPausedState(format: VmFormat, vmDir: string): Promise<void> {
  const dir = join(vmDir, PAUSED);
  await assertSizes(listExpected(format, dir, await parse(dir)));
}
