/**
 * Transfers a snapshot between hosts: lists its files for sending, and links received files into
 * place.
 */
import { mkdir, rm, stat } from "node:fs/promises";
import { join } from "node:path";
import { z } from "zod";
import {
  AppError,
  type DriverSnapshot,
  type ReadManifest,
  type RuntimeDriver,
  type SnapshotExport,
} from "../../../domain/index.ts";
import { linkOrCopy } from "../../host/effects/file-copy.ts";
import { assertOverlay } from "../disk/qcow2-merge.ts";
import { FORMER_CPU, VM_FILES } from "../qemu/command.ts";
import {
  lackOf,
  PARTS,
  publishSnapshot,
  readSnapshot,
  workFolder,
  type SnapshotRecord,
} from "./snapshot.ts";

/** One number for each drive, because a description has only numbers: -1 for an unknown one. */
const DRIVES = Array.from({ length: 8 }, (_, slot) => `volume_drive_${slot}`);

const describeDrives = (drives: readonly string[]): Record<string, number> =>
  Object.fromEntries(
    drives.map((name, slot) => [DRIVES[slot] ?? "", name === "" ? -1 : Number(name.slice(6))]),
  );

const drivesOf = (description: Readonly<Record<string, number>>): string[] =>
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

const describe = async ({ shape, diskBytes, rootfsPath }: SnapshotRecord) => ({
  format: 1,
  memory_mib: shape.memoryMib,
  cpus: shape.cpus,
  disk_bytes: diskBytes,
  rootfs_bytes: (await stat(rootfsPath)).size,
  ...describeDrives(shape.volumeDrives),
});

/** @throws AppError snapshot_not_found when the snapshot is incomplete */
export async function exportFiles(
  snapshot: DriverSnapshot,
  readManifest: ReadManifest,
  options: { signal?: AbortSignal },
): Promise<SnapshotExport> {
  const lack = await lackOf(snapshot);
  if (lack !== undefined) {
    throw new AppError("snapshot_not_found", `${snapshot.dir} holds no complete snapshot: ${lack}`);
  }
  const description = await describe(await readSnapshot(snapshot));
  const files = [];
  for (const name of PARTS) {
    const path = join(snapshot.dir, name);
    files.push({ name, path, ...(await readManifest(path, options)) });
  }
  return { description, files };
}

/** The versions begin with the model's name; only numbers are described. */
function cpuOf({ extra }: Import["versions"]): string {
  const [name = ""] = (extra["guest_cpu"] ?? extra["cpu_model"] ?? "").split(" ");
  return name === "" ? FORMER_CPU : name;
}

type Import = Parameters<RuntimeDriver["importSnapshot"]>[0];

/** Describes a snapshot of this host for `importFiles`. */
export async function sameFiles({
  snapshot,
  ...to
}: Parameters<RuntimeDriver["copySnapshot"]>[0]): Promise<Import> {
  const record = await readSnapshot(snapshot);
  const files = PARTS.map((name) => ({ name, path: join(snapshot.dir, name) }));
  const { versions } = snapshot;
  const { rootfsPath } = record;
  return { ...to, versions, files, rootfsPath, description: await describe(record) };
}

/**
 * Leaves nothing behind on failure.
 * @throws AppError snapshot_failed, or the signal's reason
 */
export async function importFiles(
  input: Import,
  signal: AbortSignal | undefined,
): Promise<DriverSnapshot> {
  const { dir, rootfsPath } = input;
  const work = workFolder(dir);
  await rm(work, { recursive: true, force: true });
  await mkdir(work, { recursive: true, mode: 0o750 });
  try {
    const description = descriptionSchema.parse(input.description);
    if ((await stat(rootfsPath)).size !== description.rootfs_bytes) {
      throw new Error("the root filesystem is not the one that the snapshot is based on");
    }
    for (const part of PARTS) {
      signal?.throwIfAborted();
      const file = input.files.find(({ name }) => name === part);
      if (file === undefined) throw new Error(`${part} is missing from the files`);
      await linkOrCopy(file.path, join(work, part));
    }
    const memory = await stat(join(work, "memory"));
    if (memory.size !== description.memory_mib * 1_048_576) {
      throw new Error("the memory file does not have the described size");
    }
    await assertOverlay(join(work, VM_FILES.disk), description.disk_bytes);
    const { memory_mib: memoryMib, cpus } = description;
    const volumeDrives = drivesOf(input.description);
    const shape = { memoryMib, cpus, cpu: cpuOf(input.versions), volumeDrives };
    const diskBytes = description.disk_bytes;
    const bytes = await publishSnapshot(work, dir, { shape, diskBytes, rootfsPath });
    const { templateId, snapshotId, versions } = input;
    const of = snapshotId === undefined ? { templateId } : { templateId, snapshotId };
    return { ...of, driver: "qemu", dir, versions, bytes, timings: {} };
  } catch (cause) {
    await rm(work, { recursive: true, force: true });
    if (signal?.aborted === true) throw signal.reason;
    const what = `snapshot ${input.snapshotId ?? input.templateId} cannot be created from the received files`;
    throw new AppError("snapshot_failed", what, { cause });
  }
}
