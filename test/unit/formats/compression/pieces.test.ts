import { execFileSync } from "node:child_process";
import { randomBytes } from "node:crypto";
import { gzipSync } from "node:zlib";
import { describe, expect, it } from "vitest";
import { layerContent } from "../../../../src/images/layers/layer-content.ts";
import { decompress } from "../../../../src/formats/compression/decompress.ts";
import { evenPieces, ownMemory } from "../../../../src/formats/compression/pieces.ts";
import { splitPieces, sha256 } from "../../../support/layers.ts";

async function readContent(blob: Buffer, pieceBytes: number): Promise<string[]> {
  const facts = { digest: "", diffId: "", sizeBytes: blob.length };
  const source = evenPieces(splitPieces(blob, pieceBytes), ownMemory());
  const found: string[] = [];
  for await (const { bytes } of layerContent(facts, source, ownMemory())) found.push(sha256(bytes));
  return found;
}

async function computeDigests(pieces: AsyncIterable<Uint8Array>): Promise<string[]> {
  const found: string[] = [];
  for await (const bytes of pieces) found.push(sha256(Buffer.from(bytes)));
  return found;
}

describe("the pieces of a layer, at which the extents of large files end", () => {
  it("are those of zlib's stream for gzip, however the blob arrives", async () => {
    const members = [Buffer.alloc(2 ** 21, "ab"), randomBytes(1_300_000), Buffer.alloc(3_000_000)];
    const blob = Buffer.concat(members.map((bytes) => gzipSync(bytes)));
    const expected = await computeDigests(decompress(splitPieces(blob, 256 * 1024)));
    expect(expected[0]).toBe(sha256(Buffer.alloc(2 ** 20, "ab")));
    for (const bytes of [997, blob.length])
      expect(await readContent(blob, bytes)).toEqual(expected);
  });

  it.each(["xz", "bzip2"])("have one size for %s, however the program writes", async (program) => {
    const input = Buffer.alloc(700_000, randomBytes(1009));
    const blob = execFileSync(program, ["-1", "-c"], { input });
    expect(await readContent(blob, 100)).toEqual(
      await computeDigests(splitPieces(input, 256 * 1024)),
    );
  });
});
