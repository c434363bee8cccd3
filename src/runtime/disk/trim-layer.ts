/**
 * Frees the hidden clusters of a layer by punching holes, which needs no space for a copy.
 *
 * While the file changes, the index lists it as an overlay, which has no digest. So after a crash
 * it is sealed like any other. Its salt is the overlay's name, by which sealing keeps its size.
 * Only chunks that no guest reads change, and their hashes: a QEMU that has it open notices nothing.
 */
import { open, stat, type FileHandle } from "node:fs/promises";
import { dirname, join } from "node:path";
import { setImmediate } from "node:timers/promises";
import { getSystemErrorName } from "node:util";
import { CHUNK_HASH_BYTES, type FileManifest } from "../../domain/index.ts";
import { syncFolder } from "../../system/durable.ts";
import { punchHole } from "../../system/files/file-holes.ts";
import {
  OVERLAYS,
  findAdjacent,
  toLayerEntry,
  toNames,
  type DiskEntry,
  type DiskLocation,
} from "./disk-folder.ts";
import { FileReader } from "./file-reader.ts";
import {
  DamagedLayer,
  finishLayer,
  isHole,
  layerName,
  parseLayerName,
  readLayerManifest,
  readSalt,
} from "./layer-file.ts";
import { listPlaces } from "./layer-use.ts";
import type { DiskDeps, LayeredDisks } from "./layered-disks.ts";
import { CLUSTER } from "./qcow2.ts";

/** The call blocks its thread, so a large hole is made in parts. */
const MAX_HOLE_CLUSTERS = 256;

interface Trim {
  readonly file: FileHandle;
  readonly salt: string;
  readonly before: FileManifest;
  /** Those of the image after the trim, in the form of a manifest. */
  readonly hashes: Buffer;
}

/** Also frees the zeros that a guest has written, which changes no hash. */
async function punchHoles({ file, hashes }: Trim): Promise<void> {
  const chunks = hashes.length / CHUNK_HASH_BYTES;
  for (let start = 0, end = 0; start < chunks; start = end = Math.max(end, start + 1)) {
    while (end < Math.min(chunks, start + MAX_HOLE_CLUSTERS) && isHole(hashes, end)) end++;
    if (end === start) continue;
    const result = punchHole(file, start * CLUSTER, (end - start) * CLUSTER);
    if (result < 0) {
      const code = getSystemErrorName(result);
      throw Object.assign(new Error(`${code}: no hole could be made in a layer`), { code });
    }
    await setImmediate();
  }
}

/** @param files the layer to trim comes last, after the layers above it */
function hashTrimmed(deps: DiskDeps, files: readonly DiskEntry[], sizeBytes: number) {
  return FileReader.withAll(deps, files, sizeBytes, async (readers) => {
    const reader = readers.at(-1) as FileReader;
    const { visible = [], hidden = [] } =
      (await listPlaces(readers, { files, sizeBytes })).at(-1) ?? {};
    const hashes = (await reader.readRecordedHashes()) as Buffer;
    // After a power cut, a table may name a cluster that QEMU has used again.
    const isNeeded = new Uint8Array(hashes.length / CHUNK_HASH_BYTES);
    for (const place of [visible, reader.listTablePlaces()].flat()) isNeeded[place] = 1;
    for (const place of hidden.filter((index) => isNeeded[index] === 0))
      hashes.fill(0, place * CHUNK_HASH_BYTES, (place + 1) * CHUNK_HASH_BYTES);
    return hashes;
  });
}

/** @returns false if the disk no longer has the layers */
async function listAsOverlay(
  disks: LayeredDisks,
  location: DiskLocation,
  { layers, name, file }: { layers: readonly DiskEntry[]; name: string; file: FileHandle },
): Promise<boolean> {
  let isListed = false;
  await disks.update(location, async ({ sizeBytes, files }) => {
    const start = findAdjacent(files, toNames(layers));
    const at = start + layers.length - 1;
    const layer = start < 0 ? undefined : files[at];
    if (layer === undefined || toNames(files).includes(name)) return undefined;
    // A rollback may have brought an equal layer in another file.
    if ((await stat(layer.path)).ino !== (await file.stat()).ino) return undefined;
    isListed = true;
    return {
      sizeBytes,
      files: files.with(at, { ...layer, kind: "overlay", name, bytes: undefined }),
    };
  });
  return isListed;
}

/** Once the index has no such layer, only the content store can give anybody a new link to it. */
async function takeFromStore({ content }: DiskDeps, { file, before }: Trim): Promise<boolean> {
  const { dev, ino, nlink } = await file.stat();
  const stored = await content.findByIdentity({ dev, ino, nlink });
  if (stored !== undefined) {
    await content.drop(stored.digest);
    // A power cut must not bring the changed file back under its earlier digest.
    await syncFolder(dirname(stored.path));
  }
  return (await file.stat()).nlink === 1 && !content.isSuspect(before.digest);
}

/**
 * @param layers adjacent layers of the disk; the last is trimmed by what the others hide
 * @returns the layer's new name. Undefined if nothing has changed, because the layer is shared by
 *   now, the disk has other layers, or its file system cannot make holes
 * @throws DamagedFile, errors of the disk, or the signal's reason; the disk keeps its content
 */
export async function trimLayer(
  disks: LayeredDisks,
  location: DiskLocation,
  layers: readonly DiskEntry[],
  signal: AbortSignal,
): Promise<string | undefined> {
  const { deps } = disks;
  let opened: FileHandle | undefined;
  try {
    const trim = await disks.read(location, async (disk): Promise<Trim | undefined> => {
      const start = findAdjacent(disk.files, toNames(layers));
      if (start < 0) return undefined;
      const files = disk.files.slice(start, start + layers.length);
      const { path, name } = files.at(-1) as DiskEntry;
      const file = (opened = await open(path, "r+"));
      const salt = await readSalt(file);
      // A hole beyond the end changes nothing.
      if (salt === undefined || punchHole(file, (await file.stat()).size + CLUSTER, CLUSTER) < 0)
        return undefined;
      const before = await readLayerManifest(deps, path);
      if (before?.digest !== parseLayerName(name)) throw new DamagedLayer(path);
      return { file, salt, before, hashes: await hashTrimmed(deps, files, disk.sizeBytes) };
    });
    if (trim === undefined) return undefined;
    const name = join(OVERLAYS, trim.salt);
    const change = async () => {
      if (!(await listAsOverlay(disks, location, { layers, name, file: trim.file })))
        return undefined;
      const isOwn = await takeFromStore(deps, trim);
      if (isOwn) await punchHoles(trim);
      const after = isOwn
        ? await finishLayer(deps, trim.file, trim.hashes, trim.salt)
        : trim.before;
      await disks.update(location, (disk) => ({
        sizeBytes: disk.sizeBytes,
        files: disk.files.map((file) =>
          file.name === name ? { ...file, ...toLayerEntry(file.path, after) } : file,
        ),
      }));
      return isOwn ? layerName(after.digest) : undefined;
    };
    return await disks.withoutSealing(location, name, change, signal);
  } finally {
    await opened?.close();
  }
}
