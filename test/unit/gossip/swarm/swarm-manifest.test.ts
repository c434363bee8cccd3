import { createHash, randomBytes } from "node:crypto";
import { expect, it } from "vitest";
import { CHUNK_SIZE_BYTES, encodeChunkManifest } from "../../../../src/domain/index.ts";
import { fetchManifest, type Requester } from "../../../../src/gossip/swarm/manifest.ts";
import { MANIFEST_PART_BYTES, encodeMessage } from "../../../../src/gossip/swarm/messages.ts";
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
