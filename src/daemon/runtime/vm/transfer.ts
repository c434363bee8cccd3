/**
 * Transfers a snapshot between hosts: lists its files for sending, and links received files into
 * place.
 */
import { rm, stat } from "node:fs/promises";
import { join } from "node:path";
import { z } from "zod";
import type {
  DriverSnapshot,
  ReadManifest,
  RuntimeDriver,
  SnapshotExport,
} from "../../../domain/index.ts";
import { linkOrCopy } from "../../host/effects/file-copy.ts";
import type { SnapshotRecord, VmFormat } from "./hypervisor.ts";
import { importError, resetFolder, snapshotIds, workFolder } from "./snapshot-folders.ts";
import { publishSnapshot, readCompleteSnapshot, readSnapshot } from "./snapshot.ts";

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
  ...Object.fromEntries(DRIVES.map((name) => [name, z.int().min(-1).optional()])),
});

const describe = async ({ machine, diskBytes, rootfsPath }: SnapshotRecord) => ({
  format: 1,
  memory_mib: machine.memoryMib,
  cpus: machine.cpus,
  disk_bytes: diskBytes,
  rootfs_bytes: (await stat(rootfsPath)).size,
  ...describeDrives(machine.volumeDrives),
});

/** @throws AppError snapshot_not_found when the snapshot is incomplete */
export async function exportFiles(
  format: VmFormat,
  snapshot: DriverSnapshot,
  readManifest: ReadManifest,
  options: { signal?: AbortSignal },
): Promise<SnapshotExport> {
  const description = await describe(await readCompleteSnapshot(format, snapshot));
  const files = [];
  for (const name of format.snapshotFiles) {
    const path = join(snapshot.dir, name);
    files.push({ name, path, ...(await readManifest(path, options)) });
  }
  return { description, files };
}

type Import = Parameters<RuntimeDriver["importSnapshot"]>[0];

/** Describes a snapshot of this host for `importFiles`. */
export async function describeCopy(
  format: VmFormat,
  { snapshot, ...to }: Parameters<RuntimeDriver["copySnapshot"]>[0],
): Promise<Import> {
  const record = await readSnapshot(snapshot);
  const files = format.snapshotFiles.map((name) => ({ name, path: join(snapshot.dir, name) }));
  const { versions } = snapshot;
  const { rootfsPath } = record;
  return { ...to, versions, files, rootfsPath, description: await describe(record) };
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
    if ((await stat(rootfsPath)).size !== description.rootfs_bytes) {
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
    };
    const record = { machine, diskBytes: description.disk_bytes, rootfsPath };
    await format.verifyImport(work, record);
    const bytes = await publishSnapshot(format, work, dir, record);
    return { ...snapshotIds(input), driver: format.driver, dir, versions, bytes, timings: {} };
  } catch (cause) {
    await rm(work, { recursive: true, force: true });
    if (signal?.aborted === true) throw signal.reason;
    throw importError(input, cause);
  }
}
