/**
 * The forms in which a disk leaves this node: its layers, numbered from the top, or one flat file
 * for bundles and backups.
 */
import { stat } from "node:fs/promises";
import { DamagedFile, allEnded, type FileManifest, type SandboxFile } from "../../domain/index.ts";
import { linkOrCopy } from "../../system/files/file-copy.ts";
import {
  isLayer,
  isOverlay,
  listLayers,
  toLayerEntry,
  type Disk,
  type DiskEntry,
  type DiskLocation,
} from "./disk-folder.ts";
import { FileReader } from "./file-reader.ts";
import { DamagedLayer, parseLayerName, readLayerManifest, type DiskIo } from "./layer-file.ts";
import { deriveSalt } from "./layer-merges.ts";
import { LayeredDisks } from "./layered-disks.ts";
import { mergeToLayer } from "./merge-files.ts";

type NamedFile = Pick<SandboxFile, "name" | "path">;

const LAYER_NAME = /(?:^|\/)layer-(\d+)$/;

export const isLayerName = (name: string): boolean => LAYER_NAME.test(name);

export const describeLayers = (disk: Disk, prefix = ""): SandboxFile[] =>
  listLayers(disk).map((layer, at) => ({
    ...layer,
    name: `${prefix}layer-${at}`,
    series: "layer",
  }));

/**
 * Reverses `describeLayers`, for files that were verified against their digests.
 * @throws DamagedFile
 */
export async function parseLayers(io: DiskIo, files: readonly NamedFile[]): Promise<DiskEntry[]> {
  const named = files.filter(({ name }) => isLayerName(name));
  return allEnded(
    named.map(async (_, at) => {
      const { path } = named.find(({ name }) => LAYER_NAME.exec(name)?.[1] === String(at)) ?? {};
      const found = path === undefined ? undefined : await readLayerManifest(io, path);
      if (path === undefined || found === undefined)
        throw new DamagedFile(`layer-${at}`, "is missing or no layer");
      return toLayerEntry(path, found);
    }),
  );
}

/** Writes a disk of overlays or layers as one qcow2 file, which is a sealed layer as well. */
export function writeFlatLayer(
  disks: LayeredDisks,
  location: DiskLocation,
  to: string,
  signal?: AbortSignal,
): Promise<FileManifest> {
  return disks.read(location, async (disk) => {
    const [only, ...others] = disk.files;
    if (only === undefined || others.length > 0 || isOverlay(only)) {
      const salt = disk.files.every(isLayer) ? deriveSalt(disk.files) : disks.newId();
      return mergeToLayer(disks.deps, { ...disk, salt, signal }, to);
    }
    const found = await disks.deps.readManifest(only.path, signal && { signal });
    // The receiver gets the digest of these bytes, which would hide damage.
    if (isLayer(only) && found.digest !== parseLayerName(only.name))
      throw new DamagedLayer(only.path);
    await linkOrCopy(only.path, to);
    return found;
  });
}

/**
 * Describes a flat qcow2 file of any origin. It counts as a layer only if all its hashes are right,
 * because a forged file could otherwise take the place of a layer in the content store.
 * @throws DamagedFile
 */
export async function parseFlatLayer(
  io: DiskIo,
  { name, path }: NamedFile,
  sizeBytes: number,
): Promise<DiskEntry> {
  const file = { name, path, kind: "qcow2" } as const;
  await FileReader.withOne(io, file, sizeBytes, (reader) => {
    if (reader.sizeBytes !== sizeBytes)
      throw new DamagedFile(path, "is for a disk of another size");
  });
  const layer = await readLayerManifest(io, path);
  if (layer !== undefined && layer.digest === (await io.readManifest(path)).digest)
    return toLayerEntry(path, layer);
  return { ...file, bytes: (await stat(path)).size };
}
