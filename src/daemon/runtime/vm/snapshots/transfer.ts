/**
 * Transfers a snapshot between hosts: lists its files for sending, and links received files into
 * place.
 */
import { rm } from "node:fs/promises";
import { join } from "node:path";
import { z } from "zod";
import {
  explainFailure,
  type DriverSnapshot,
  type RuntimeDriver,
  type SnapshotExport,
} from "../../../../domain/index.ts";
import { linkOrCopy } from "../../../host/effects/file-copy.ts";
import { findRootfs } from "../../disk/rootfs-file.ts";
import { writeFullMemory } from "../../memory/full-memory.ts";
import { MEMORY_FILES, readSavedMemory } from "../../memory/saved-memory.ts";
import {
  flush,
  importError,
  resetFolder,
  snapshotIds,
  workFolder,
} from "../folders/snapshot-folders.ts";
import type { SnapshotRecord, VmFormat } from "../hypervisor.ts";
import type { Supervisor } from "../supervision/supervisor.ts";
import {
  listSnapshotFiles,
  publishSnapshot,
  readCompleteSnapshot,
  readIntactSnapshot,
} from "../folders/snapshot-record.ts";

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

/**
 * A memory layer is exported as one full file: other hosts lack its base.
 * @throws AppError snapshot_not_found when the snapshot is incomplete; snapshot_failed
 */
export async function exportFiles(
  { deps, work }: Supervisor,
  snapshot: DriverSnapshot,
  options: { signal?: AbortSignal },
): Promise<SnapshotExport> {
  const { format, memoryDigests } = deps.hypervisor;
  // Holds the full memory file until the export is released.
  const scratchDir = join(deps.sandboxesDir, `.export-${deps.random.uuid()}`);
  const description = await describe(await readCompleteSnapshot(format, snapshot));
  const endUse = work.use([scratchDir]);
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
      files.push({ name, path, ...(await deps.readManifest(path, options)) });
    }
    return { description, files, release };
  } catch (cause) {
    await release();
    options.signal?.throwIfAborted();
    const what = `snapshot ${snapshot.snapshotId ?? snapshot.templateId} could not be exported`;
    throw explainFailure("snapshot_failed", what, cause);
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
  const work = workFolder(dir);
  await resetFolder(work);
  try {
    // The copy's record would vouch for the sizes of damaged files.
    const record = await readIntactSnapshot(format, snapshot.dir);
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
