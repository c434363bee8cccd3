/** Changes of an image give the manifest of the changed file. */
import { mkdtempSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { afterAll, expect, test } from "vitest";
import { hashChunks, withDigest } from "../../../../src/system/bulk/file-manifest.ts";
import { CHUNK_SIZE_BYTES as CHUNK, type ChangedRun } from "../../../../src/domain/index.ts";
import { applyChanges } from "../../../../src/formats/packs/apply-changes.ts";
import { compactManifest } from "../../../../src/formats/packs/compact-manifest.ts";
import { listStoredChunks } from "../../../support/packs.ts";

const dir = mkdtempSync(join(tmpdir(), "tc-changes-"));
afterAll(() => rmSync(dir, { recursive: true }));

/** Chunks that are filled with these bytes. */
const fill = (...values: number[]) => Buffer.concat(values.map((one) => Buffer.alloc(CHUNK, one)));
const SIZE = 4.5 * CHUNK;
const describe = async (bytes: Buffer) => ({
  sizeBytes: SIZE,
  chunkSizeBytes: CHUNK,
  hashes: await hashChunks(bytes.subarray(0, SIZE), CHUNK),
});

const path = join(dir, "layer");
const written = fill(3, 0, 7);
writeFileSync(path, Buffer.concat([fill(9), written]));

async function apply(runs: ChangedRun[]) {
  const ticket = { dir: join(dir, "chunks"), writer: 1, maxPackBytes: 2 ** 20 };
  const parent = compactManifest(await describe(fill(1, 2, 3, 4, 5)));
  return applyChanges({ ticket, parent, runs }, new AbortController().signal);
}

test("only chunks that differ are stored, zeros become holes, and the last chunk is cut", async () => {
  const from = { path, offset: CHUNK, hashes: await hashChunks(written, CHUNK) };
  expect(
    await apply([
      { index: 1, count: 1 },
      { index: 2, count: 3, from },
    ]),
  ).toMatchObject({
    digest: withDigest(await describe(fill(1, 0, 3, 0, 7))).digest,
    changed: [1, 3, 4],
    changedBytes: CHUNK / 2,
  });
  expect(listStoredChunks(join(dir, "chunks"), "packs")).toHaveLength(1);
});

test("a file that differs from its recorded hashes is named, and gives no manifest", async () => {
  const from = { path, offset: 0, hashes: await hashChunks(fill(8), CHUNK) };
  expect(await apply([{ index: 0, count: 1, from }])).toEqual({ damagedPath: path });
});
