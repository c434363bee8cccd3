/** Stores volumes and their snapshots as layered disks. */
import { dirname } from "node:path";
import {
  DamagedFile,
  LAYERS_SUFFIX,
  allEnded,
  type ExportOptions,
  type Random,
  type VolumeImages,
} from "../../domain/index.ts";
import { syncFolder } from "../../system/durable.ts";
import { linkOrCopy } from "../../system/files/file-copy.ts";
import {
  createDiskFolder,
  isFlatFile,
  listLayers,
  measureFiles,
  readDisk,
  type DiskLocation,
} from "./disk-folder.ts";
import { describeLayers, parseLayers } from "./disk-transfer.ts";
import { FileReader } from "./file-reader.ts";
import { layerName } from "./layer-file.ts";
import { LayeredDisks } from "./layered-disks.ts";
import { scratchImage } from "./scratch-images.ts";
import { readSuperblock } from "./superblock.ts";

interface FileSystem {
  /** Writes an empty file system with that much free space to a raw file. */
  make(path: string, freeBytes: number, random: Random): Promise<void>;
  findDiskBytes(freeBytes: number): number;
}

export const volumeDisk = (path: string): DiskLocation => ({
  dir: path + LAYERS_SUFFIX,
  flatFiles: [{ path, kind: "raw" }],
});

async function exportImage(disks: LayeredDisks, path: string, { signal }: ExportOptions) {
  const [source, scratch] = [volumeDisk(path), scratchImage(disks, path)];
  const copy = volumeDisk(scratch);
  const release = () => disks.remove(copy);
  const raw = { files: [{ name: "", path: scratch }], release };
  try {
    if (readDisk(source).isFlat === true) return await linkOrCopy(path, scratch).then(() => raw);
    await disks.seal(source, { signal });
    const sealed = await disks.readSealed(source, (disk) => createDiskFolder(copy.dir, disk));
    return { files: describeLayers(sealed), release };
  } catch (error) {
    await release();
    throw error;
  }
}

export const createVolumeImages = (disks: LayeredDisks, fileSystem: FileSystem): VolumeImages => ({
  async make(path, bytes) {
    const scratch = scratchImage(disks, path);
    try {
      await fileSystem.make(scratch, bytes, disks.deps.random);
      await disks.seal(volumeDisk(scratch));
      await disks.copySealed(volumeDisk(scratch), volumeDisk(path));
    } finally {
      await disks.remove(volumeDisk(scratch));
    }
  },
  async check(path) {
    await disks.check(volumeDisk(path));
    await disks.read(volumeDisk(path), async (disk) => {
      const needed = (await readSuperblock(disks.deps, disk))?.sizeBytes;
      if (needed === undefined) throw new Error("it has no ext4 superblock");
      if (disk.sizeBytes < needed)
        throw new Error(`it has ${disk.sizeBytes} of its file system's ${needed} bytes`);
    });
  },
  // The kernel of the next guest that writes to the volume grows the file system.
  async grow(path, bytes) {
    const sizeBytes = fileSystem.findDiskBytes(bytes);
    await disks.update(volumeDisk(path), (disk) =>
      disk.sizeBytes < sizeBytes ? { sizeBytes, files: disk.files } : undefined,
    );
  },
  async copy(from, to) {
    await disks.seal(volumeDisk(from));
    await disks.copySealed(volumeDisk(from), volumeDisk(to));
  },
  async link(from, to) {
    await disks.read(volumeDisk(from), (disk) => disks.replace(volumeDisk(to), disk));
  },
  remove: (path) => disks.remove(volumeDisk(path)),
  async measure(path) {
    const { sizeBytes, files } = readDisk(volumeDisk(path));
    return {
      sizeBytes,
      usedBytes: measureFiles(files),
      flatBytes: measureFiles(files.filter(isFlatFile)),
    };
  },
  export: (path, options) => exportImage(disks, path, options),
  async import(path, received) {
    const raw = received.find(({ name }) => name === "");
    if (raw !== undefined) {
      await linkOrCopy(raw.path, path);
      await allEnded([path, dirname(path)].map(syncFolder));
      return;
    }
    const files = await parseLayers(disks.deps, received);
    // With another layer's hashes, a file would take that layer's place in the content store.
    for (const { path: from, digest } of received) {
      const found = files.find((file) => file.path === from);
      if (found !== undefined && digest !== undefined && found.name !== layerName(digest))
        throw new DamagedFile(from, "has the hashes of another file");
    }
    const sizeBytes = await FileReader.withAll(disks.deps, files, Infinity, (readers) =>
      Math.max(0, ...readers.map((reader) => reader.sizeBytes)),
    );
    await disks.replace(volumeDisk(path), { sizeBytes, files });
  },
  listLayers: (path) => listLayers(readDisk(volumeDisk(path))),
});
