/** Turns an overlay into a layer where it is, so that sealing writes almost nothing. */
import { open } from "node:fs/promises";
import { basename } from "node:path";
import { DamagedFile, type FileManifest } from "../../domain/index.ts";
import { readManifest as readManifestHere } from "../../system/bulk/file-manifest.ts";
import { ABSENT, FileReader, type DiskFile } from "./file-reader.ts";
import { countLayerChunks, finishLayer, type DiskIo } from "./layer-file.ts";
import { CLUSTER } from "./qcow2.ts";

/** Hashing a file of this size takes less time than a thread needs to start. */
const SMALL_BYTES = 8 * 1_048_576;

/**
 * Appends the hashes, which QEMU ignores: after a failure the file is still a valid overlay. The
 * overlay's random name is the salt, so a repetition finds where the image ends, and gives the same
 * layer. No VM may write to the file.
 * @returns undefined for an overlay to which nothing was written
 * @throws DamagedFile, errors of the disk, or the signal's reason
 */
export function sealOverlay(
  io: DiskIo,
  overlay: DiskFile,
  diskBytes: number,
  { signal, macKey }: { signal?: AbortSignal | undefined; macKey?: Uint8Array } = {},
): Promise<FileManifest | undefined> {
  const { path } = overlay;
  return FileReader.withOne(io, overlay, diskBytes, async (reader) => {
    const last = await reader.findLastPlace();
    if (last === ABSENT) return undefined;
    const file = await open(path, "r+");
    try {
      const { size } = await file.stat();
      // After a power cut, the tables may name clusters that were not written. They read as zeros.
      const chunks =
        (await countLayerChunks(file, basename(path))) ??
        Math.max(last + 1, Math.ceil(size / CLUSTER));
      if (chunks > 2 * reader.maxClusters) throw new DamagedFile(path, "is larger than its disk");
      const sizeBytes = chunks * CLUSTER;
      if (size < sizeBytes) await file.truncate(sizeBytes);
      const read = sizeBytes <= SMALL_BYTES ? readManifestHere : io.readManifest;
      const { manifest, macs } = await read(path, { sizeBytes, macKey, ...(signal && { signal }) });
      const layer = await finishLayer(io, file, manifest.hashes, basename(path)).catch(
        async (error: unknown) => {
          // The next attempt would take a part of the hashes for data.
          if (size <= sizeBytes) await file.truncate(sizeBytes).catch(() => undefined);
          throw error;
        },
      );
      return { ...layer, macs };
    } finally {
      await file.close();
    }
  });
}
