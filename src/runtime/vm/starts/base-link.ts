/** Makes the snapshot of an image that has not started: a base's guest, with the image as its disk. */
import { link, rm, stat } from "node:fs/promises";
import { join } from "node:path";
import { explainFailure, type DriverSnapshot } from "../../../domain/index.ts";
import {
  DISK_INDEX,
  type Disk,
  type DiskLocation,
  createDiskFolder,
} from "../../disk/disk-folder.ts";
import { toSealedPart } from "../../disk/layered-disks.ts";
import { resetFolder, workFolder } from "../folders/snapshot-folders.ts";
import { listStateFiles, publishSnapshot, readSnapshot } from "../folders/snapshot-record.ts";
import { snapshotDisk } from "../folders/vm-folder.ts";
import type { Hypervisor } from "../hypervisor.ts";
import type { SizeClass } from "./size-classes.ts";

export interface ImageOnBase {
  readonly templateId: string;
  readonly rootfsPath: string;
  readonly sizeClass: SizeClass;
  /** What the image is to start with. */
  readonly memoryMib: number;
  readonly architecture: string;
  /** What was written over the image before. The snapshot gets links to its files. */
  readonly disk?: DiskLocation;
  /** A VM goes on writing to `disk`, so only its sealed layers are taken. */
  readonly isWritten?: boolean;
  /** The new snapshot's folder. */
  readonly dir: string;
}

/** @returns the bytes that only the new snapshot takes @throws AppError snapshot_failed */
export async function linkImage(
  hypervisor: Hypervisor,
  base: DriverSnapshot,
  image: ImageOnBase & { readonly diskBytes: number },
  signal: AbortSignal,
): Promise<number> {
  const { format, layeredDisks } = hypervisor;
  const { dir, rootfsPath, disk, diskBytes, isWritten = false } = image;
  const work = workFolder(dir);
  await resetFolder(work);
  try {
    for (const name of (await listStateFiles(format, base.dir)).names)
      await link(join(base.dir, name), join(work, name));
    const createDisk = ({ files }: Pick<Disk, "files">) =>
      createDiskFolder(snapshotDisk(work).dir, { sizeBytes: diskBytes, files });
    await (disk === undefined
      ? createDisk({ files: [] })
      : layeredDisks.read(disk, (all) => createDisk(isWritten ? toSealedPart(all) : all)));
    await layeredDisks.seal(snapshotDisk(work), { signal });
    const { machine } = await readSnapshot(base);
    const record = { machine, diskBytes, rootfsPath, awaitsImage: true } as const;
    await publishSnapshot(hypervisor, work, dir, record);
    return (await stat(join(snapshotDisk(dir).dir, DISK_INDEX))).blocks * 512;
  } catch (cause) {
    await rm(work, { recursive: true, force: true });
    throw explainFailure("snapshot_failed", "the base snapshot could not be linked", cause);
  }
}
