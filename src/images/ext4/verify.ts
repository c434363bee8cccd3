/** Computes the chunk manifest of an image file on the local disk. */
import type { ChunkManifest, FileManifest } from "../../domain/index.ts";
import { AppError, CHUNK_HASH_BYTES, chunkCount } from "../../domain/core.ts";
import { readManifest } from "../../system/bulk/file-manifest.ts";

/**
 * Reads the whole file once, on the caller's thread. Chunks of zeros are recognised without
 * hashing.
 * @param expected manifest to compare every chunk with, if given
 * @throws AppError artifact_source_missing, artifact_corrupt {chunks} with the first differing
 * chunks
 */
export async function verifyImage(
  path: string,
  expected?: ChunkManifest,
  options: { signal?: AbortSignal } = {},
): Promise<FileManifest> {
  const read = await readManifest(path, options).catch((cause: unknown) => {
    options.signal?.throwIfAborted();
    throw new AppError("artifact_source_missing", `${path} cannot be read`, { cause });
  });
  if (expected !== undefined) compare(path, read.manifest, expected);
  return read;
}

function compare(path: string, actual: ChunkManifest, expected: ChunkManifest): void {
  const chunks: number[] = [];
  const count = Math.max(chunkCount(actual), chunkCount(expected));
  for (let index = 0; index < count && chunks.length < 16; index++) {
    const from = index * CHUNK_HASH_BYTES;
    const hash = Buffer.from(actual.hashes.subarray(from, from + CHUNK_HASH_BYTES));
    const other = expected.hashes.subarray(from, from + CHUNK_HASH_BYTES);
    if (!hash.equals(other)) chunks.push(index);
  }
  if (chunks.length > 0 || actual.sizeBytes !== expected.sizeBytes) {
    throw new AppError("artifact_corrupt", `${path} differs in chunks ${chunks.join(", ")}`, {
      meta: { chunks, size_bytes: actual.sizeBytes, expected_size_bytes: expected.sizeBytes },
    });
  }
}
