/** Layered disks and transfers over real files, without a daemon. */
import { execFileSync } from "node:child_process";
import { createReadStream, existsSync } from "node:fs";
import { open } from "node:fs/promises";
import { join } from "node:path";
import { buffer } from "node:stream/consumers";
import { hashChunks, readManifest } from "../../src/system/bulk/file-manifest.ts";
import { skipHoles } from "../../src/system/bulk/skip-holes.ts";
import { createCheckpointFiles } from "../../src/daemon/host/effects/checkpoint-files.ts";
import { realClock } from "../../src/system/clock.ts";
import { realRandom } from "../../src/system/random.ts";
import { volumeFileSystem } from "../../src/images/volume-image.ts";
import {
  readDisk,
  removeDiskFolder,
  type DiskEntry,
  type DiskLocation,
} from "../../src/runtime/disk/disk-folder.ts";
import type { DiskFile } from "../../src/runtime/disk/file-reader.ts";
import { readLayerManifest, type DiskIo } from "../../src/runtime/disk/layer-file.ts";
import { LayeredDisks } from "../../src/runtime/disk/layered-disks.ts";
import { mergeToRaw } from "../../src/runtime/disk/merge-files.ts";
import { NodeLocks } from "../../src/runtime/disk/shared-locks.ts";
import { createVolumeImages, volumeDisk } from "../../src/runtime/disk/volume-images.ts";
import { toReadOnlyNode } from "../../src/runtime/qemu/drives/block-nodes.ts";
import { listExtents } from "../../src/system/files/file-extents.ts";
import { snapshotDisk } from "../../src/runtime/vm/folders/vm-folder.ts";
import { FileContentStore } from "../../src/storage/index.ts";
import { recordedLog } from "./storage.ts";

export const diskIo: DiskIo = {
  readManifest: skipHoles(readManifest, listExtents),
  hashChunks,
  listExtents,
};

/** @param dataDir its content store gets only the files below it */
export function createDisks(dataDir = "/nonexistent") {
  const content = new FileContentStore(dataDir, recordedLog());
  const locks = new NodeLocks();
  const disks = new LayeredDisks({
    ...diskIo,
    content,
    locks,
    random: realRandom,
  });
  return { content, locks, disks, images: createVolumeImages(disks, volumeFileSystem) };
}

export const createTransferDeps = (dataDir: string) => ({
  content: createDisks(dataDir).content,
  files: createCheckpointFiles({
    ...diskIo,
    readRecorded: (path) => readLayerManifest(diskIo, path),
  }),
  clock: realClock,
  log: recordedLog(),
  space: { reserve: async () => ({ wrote: () => undefined, release: () => undefined }) },
  paceUpload: async () => undefined,
  store: { findDigest: () => undefined },
  driver: {},
});

/** Names a disk's files, from the top, for QEMU's tools. */
export function toQemuImage([top, ...below]: readonly DiskFile[]): string {
  const file = { driver: "file", filename: top?.path };
  return `json:${JSON.stringify({ driver: "qcow2", file, backing: toReadOnlyNode(below, null) })}`;
}

/** Lets qemu-io run commands on a new overlay of the disk, as a guest would. */
export async function writeToDisk(
  disks: LayeredDisks,
  location: DiskLocation,
  ...commands: string[]
): Promise<void> {
  const { files } = await disks.update(location, (disk) => disks.withOverlay(disk));
  execFileSync("qemu-io", [...commands.flatMap((one) => ["-c", one]), toQemuImage(files)]);
}

/** Replaces a volume's layers by the raw image at `path` that 0.2.0 would have stored. */
export async function makeRawVolume(disks: LayeredDisks, path: string): Promise<void> {
  const location = volumeDisk(path);
  await disks.read(location, (disk) => mergeToRaw(disks.deps, disk, path, "new"));
  await removeDiskFolder(location.dir);
}

/** Lists the files of a disk, from the top. @param dir that of a sandbox or snapshot */
export const listDiskFiles = (dir: string): readonly DiskEntry[] =>
  readDisk(snapshotDisk(existsSync(join(dir, "paused")) ? join(dir, "paused") : dir)).files;

/** Changes a byte of the first of the files that has the text. @returns that file's path */
export async function damageText(
  files: readonly { readonly path: string }[],
  text: string,
): Promise<string> {
  for (const { path } of files) {
    const at = (await readStart(path)).indexOf(text);
    if (at < 0) continue;
    const file = await open(path, "r+");
    await file.write("#", at).finally(() => file.close());
    return path;
  }
  throw new Error(`no file has ${text}`);
}

/** A memory file is too large for a buffer, but only its start is online in the tests' guests. */
export const readStart = (path: string, bytes = 256 * 1_048_576): Promise<Buffer> =>
  buffer(createReadStream(path, { end: bytes - 1, highWaterMark: 4 * 1_048_576 }));
