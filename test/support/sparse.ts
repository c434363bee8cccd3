/**
 * Reads only the data of sparse files. A disk image is a GiB of holes around a few MiB of data;
 * reading it whole would fill the page cache.
 */
import { execFile } from "node:child_process";
import { createHash } from "node:crypto";
import { stat } from "node:fs/promises";
import { promisify } from "node:util";
import { readManifest } from "../../src/system/bulk/file-manifest.ts";
import {
  CHUNK_HASH_BYTES,
  CHUNK_SIZE_BYTES,
  chunkCount,
  encodeChunkManifest,
  type FileManifest,
} from "../../src/domain/index.ts";

/**
 * Uses perl because Node.js offers neither SEEK_DATA (3) nor SEEK_HOLE (4). ENXIO (6) means that no
 * more data follows.
 */
const FIND_DATA = `open my $file, "<", $ARGV[0] or die "$!\\n";
my $at = 0;
while (defined(my $from = sysseek $file, $at, 3)) {
  $at = sysseek $file, $from, 4;
  print int($from), " $at\\n";
}
die "$!\\n" unless $! == 6;`;

/** Returns the ranges that hold data, in order, each as [first byte, end). */
export async function dataRanges(path: string): Promise<(readonly [number, number])[]> {
  const { stdout } = await promisify(execFile)("perl", ["-e", FIND_DATA, path]);
  const lines = stdout.split("\n").filter((line) => line !== "");
  return lines.map((line) => {
    const [from, to] = line.split(" ").map(Number);
    return [from ?? 0, to ?? 0];
  });
}

/** Returns what `readManifest` would return for the whole file, but reads only its data. */
export async function sparseManifest(path: string): Promise<FileManifest> {
  const layout = { sizeBytes: (await stat(path)).size, chunkSizeBytes: CHUNK_SIZE_BYTES };
  const hashes = new Uint8Array(chunkCount(layout) * CHUNK_HASH_BYTES);
  for (const [from, to] of await dataRanges(path)) {
    const first = Math.floor(from / CHUNK_SIZE_BYTES);
    const start = first * CHUNK_SIZE_BYTES;
    const end = Math.ceil(to / CHUNK_SIZE_BYTES) * CHUNK_SIZE_BYTES;
    const part = await readManifest(path, { start, sizeBytes: end - start });
    hashes.set(part.manifest.hashes, first * CHUNK_HASH_BYTES);
  }
  const manifest = { ...layout, hashes };
  const digest = createHash("sha256").update(encodeChunkManifest(manifest)).digest("hex");
  return { manifest, digest: `sha256:${digest}` };
}
