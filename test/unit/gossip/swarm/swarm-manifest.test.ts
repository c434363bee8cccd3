import { createHash, randomBytes } from "node:crypto";
import { expect, it } from "vitest";
import {
  CHUNK_SIZE_BYTES,
  createEmptyManifest,
  encodeChunkManifest,
  type ChunkManifest,
} from "../../../../src/domain/index.ts";
import { fetchManifest, type Requester } from "../../../../src/gossip/swarm/manifest.ts";
import { encodeManifestPart } from "../../../../src/gossip/swarm/manifest-parts.ts";
import {
  MANIFEST_PART_BYTES,
  MANIFEST_SPAN_BYTES,
  encodeMessage,
} from "../../../../src/gossip/swarm/messages.ts";
import { hashedHere } from "../../../support/hashed.ts";
import { createSidecar } from "../../../support/storage.ts";

const CHUNKS = 50_000;
const manifest = {
  sizeBytes: CHUNKS * CHUNK_SIZE_BYTES,
  chunkSizeBytes: CHUNK_SIZE_BYTES,
  hashes: new Uint8Array(randomBytes(CHUNKS * 32)),
};
const encoded = encodeChunkManifest(manifest);
const { artifact: sample } = createSidecar("rfs-1", manifest);
const digest = `sha256:${createHash("sha256").update(encoded).digest("hex")}`;
const artifact = { ...sample, digest };

const createRequester = (
  change: (offset: number) => { total?: number; body?: Uint8Array },
): Requester => ({
  async request(_peer, request) {
    const offset = request.kind === "manifest" ? request.offset : 0;
    const body = encoded.subarray(offset, offset + MANIFEST_PART_BYTES);
    const reported = { total: encoded.length, body, ...change(offset) };
    return encodeMessage({ v: 1, total: reported.total }, [reported.body]);
  },
});
const fetchFrom = (requester: Requester) => fetchManifest(requester, { peerId: "p" }, artifact);

it("a manifest of several MiB is hashed part by part as it arrives", async () => {
  const lengths = await hashedHere(async () => {
    const { hashes, ...sizes } = await fetchFrom(createRequester(() => ({})));
    expect(sizes).toEqual({ sizeBytes: manifest.sizeBytes, chunkSizeBytes: CHUNK_SIZE_BYTES });
    // `toEqual` takes seconds for this many bytes.
    expect(Buffer.compare(hashes, manifest.hashes)).toBe(0);
  });
  expect(lengths.length).toBe(Math.ceil(encoded.length / MANIFEST_PART_BYTES));
  expect(Math.max(...lengths)).toBe(MANIFEST_PART_BYTES);
});

it("a manifest with the wrong length or content is refused", async () => {
  const wrong = { code: "wire_invalid" };
  for (const change of [
    () => ({ total: 2 ** 40 }),
    () => ({ total: 100 }),
    () => ({ body: new Uint8Array() }),
    (offset: number) => ({ total: encoded.length + offset }),
  ]) {
    await expect(fetchFrom(createRequester(change))).rejects.toMatchObject(wrong);
  }
  const other = createRequester(() => ({ total: 100, body: new Uint8Array(100) }));
  await expect(fetchFrom(other)).rejects.toMatchObject({ code: "artifact_corrupt" });
});

/** Fetches a manifest from a holder that may leave out zeros. @returns the responses' sizes */
async function transfer(source: ChunkManifest, isSparse: boolean): Promise<number[]> {
  const bytes = encodeChunkManifest(source);
  const sizes: number[] = [];
  const requester: Requester = {
    async request(_peer, request) {
      if (request.kind !== "manifest") throw new Error(`unexpected request: ${request.kind}`);
      const response = encodeManifestPart(
        bytes,
        request.offset,
        isSparse && request.sparse === true,
      );
      sizes.push(response.length);
      return response;
    },
  };
  const subject = {
    artifact_id: "rfs-2",
    digest: `sha256:${createHash("sha256").update(bytes).digest("hex")}`,
    ext4_size_bytes: source.sizeBytes,
  };
  const { hashes } = await fetchManifest(requester, { peerId: "p" }, subject);
  expect(Buffer.compare(hashes, source.hashes)).toBe(0);
  return sizes;
}

const add = (sizes: number[]) => sizes.reduce((sum, size) => sum + size, 0);

it("the free space of an image is not sent, except between nodes of different releases", async () => {
  const image = createEmptyManifest(10 * 2 ** 30);
  image.hashes.set(randomBytes(4_000 * 32));
  // Single chunks, also at the end of a part and of the manifest.
  for (const at of [300_000, MANIFEST_SPAN_BYTES - 25, image.hashes.length - 1])
    image.hashes[at] = 1;
  const sizes = await transfer(image, true);
  expect(sizes).toHaveLength(2);
  expect(add(sizes)).toBeLessThan(150_000);
  expect(add(await transfer(image, false))).toBeGreaterThan(image.hashes.length);
});

it("manifests without holes and without data arrive whole, in responses of limited size", async () => {
  for (const source of [manifest, createEmptyManifest(0), createEmptyManifest(20 * 2 ** 30)]) {
    expect(Math.max(...(await transfer(source, true)))).toBeLessThan(MANIFEST_PART_BYTES + 1_024);
  }
});

it("a response names pages of 4,096 bytes", () => {
  const bytes = new Uint8Array(10_000).fill(7, 4_096, 8_192);
  const head = { v: 1, total: 10_000, sparse: { length: 10_000, pages: [1] } };
  expect(encodeManifestPart(bytes, 0, true)).toEqual(
    encodeMessage(head, [new Uint8Array(4_096).fill(7)]),
  );
});

it.each([
  { length: 0, pages: [], bytes: 0 },
  { length: encoded.length + 1, pages: [], bytes: 0 },
  { length: 8_192, pages: [2], bytes: 0 },
  { length: 8_192, pages: [0, 1], bytes: 4_096 },
  { length: 8_192, pages: [0], bytes: 8_192 },
])("a part of $length bytes with the pages $pages in $bytes bytes is refused", async (part) => {
  const { bytes, ...sparse } = part;
  const response = encodeMessage({ v: 1, total: encoded.length, sparse }, [new Uint8Array(bytes)]);
  await expect(fetchFrom({ request: async () => response })).rejects.toMatchObject({
    code: "wire_invalid",
  });
});
