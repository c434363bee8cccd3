/** The compact form of a manifest has the same hashes and the same digest. */
import { expect, test } from "vitest";
import { withDigest } from "../../../../src/system/bulk/file-manifest.ts";
import { CHUNK_SIZE_BYTES, chunkHash, createEmptyManifest } from "../../../../src/domain/index.ts";
import {
  PAGE_BYTES,
  compactManifest,
  computeCompactDigest,
  expandManifest,
  findHash,
} from "../../../../src/formats/packs/compact-manifest.ts";

test.each([
  { chunks: 0, data: [], pages: 0 },
  { chunks: 128, data: [0, 127], pages: 1 },
  { chunks: 1_000.5, data: [], pages: 0 },
  { chunks: 1_000.5, data: [127, 128, 1_000], pages: 3 },
])("$chunks chunks with data at $data keep $pages pages", ({ chunks, data, pages }) => {
  const manifest = createEmptyManifest(chunks * CHUNK_SIZE_BYTES);
  for (const index of data) chunkHash(manifest, index)[31] = 1 + (index % 200);
  const compact = compactManifest(manifest);

  expect(compact.hashes).toHaveLength(pages * PAGE_BYTES);
  expect(expandManifest(compact)).toEqual(manifest);
  expect(computeCompactDigest(compact)).toBe(withDigest(manifest).digest);
  const indexes = Array.from({ length: chunks + 2 }, (_, index) => index);
  expect(indexes.filter((index) => findHash(compact, index) !== undefined)).toEqual(data);
});
