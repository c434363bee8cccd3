/** The chunk store over the swarm, with real files. */
import { existsSync, mkdirSync, mkdtempSync, rmSync, utimesSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { afterEach, beforeEach, expect, onTestFinished, test, describe, vi } from "vitest";
import {
  CHUNK_SIZE_BYTES,
  chunkHash,
  chunkName,
  toWriter,
  imageFolder,
  manifestPath,
  packIndexPath,
  packPath,
  type ArtifactRecord,
} from "../../../src/domain/index.ts";
import { adoptSingleFiles } from "../../../src/migrations/files/single-chunks.ts";
import { MIB, openChunkNode, randomChunks, range, type ChunkNode } from "../../support/chunks.ts";
import { damageChunk, listPacks, listStoredChunks, measurePacks } from "../../support/packs.ts";
import { createManifest } from "../../support/storage.ts";
import { SwarmNet } from "../../support/swarm.ts";
import { DAMAGES } from "../../support/file-damage.ts";
import { scaled } from "../../support/time-scale.ts";

let net: SwarmNet;
const { signal } = new AbortController();
const POLL = { timeout: scaled(20_000), interval: 10 };

beforeEach(() => {
  net = new SwarmNet(mkdtempSync(join(tmpdir(), "tc-chunks-")));
});
afterEach(async () => {
  await net.close();
  rmSync(net.root, { recursive: true, force: true, maxRetries: 5 });
});

/** Gives the bytes to the holders, which it opens if need be. */
async function hold(bytes: Buffer, holders = ["a"], id = "art-1"): Promise<ArtifactRecord> {
  let artifact: ArtifactRecord | undefined;
  for (const nodeId of holders) {
    const node = net.nodes.get(nodeId) ?? (await openChunkNode(net, nodeId));
    artifact = await net.seed(node, id, bytes);
  }
  return artifact!;
}

async function readAll({ chunks }: ChunkNode, artifact: ArtifactRecord): Promise<Buffer> {
  const all = Buffer.alloc(artifact.ext4_size_bytes);
  for await (const { at, bytes } of chunks.readAll(artifact.digest, signal)) all.set(bytes, at);
  return all;
}

async function prepared(artifact: ArtifactRecord, id = "n", limitBytes?: number) {
  const node = await openChunkNode(net, id, limitBytes === undefined ? {} : { limitBytes });
  await node.chunks.prepare(artifact, { signal });
  return node;
}

test("equal chunks are fetched and kept once, within an image and across images", async () => {
  const shared = randomChunks(8);
  const one = Buffer.concat([shared, Buffer.alloc(CHUNK_SIZE_BYTES), shared, Buffer.from("end")]);
  const two = Buffer.concat([randomChunks(2), shared]);
  const [first, second] = [await hold(one), await hold(two, ["a"], "art-2")];
  const node = await prepared(first);
  await node.chunks.prepare(second, { signal });
  expect((await readAll(node, first)).equals(one)).toBe(true);
  expect(await node.chunks.cachedShare(second.digest)).toBe(0.8);
  expect((await readAll(node, second)).equals(two)).toBe(true);
  expect(node.fetched.background).toBe(11);
  expect(node.files()).toHaveLength(11);
  expect(node.chunks.usage()).toMatchObject({
    bytes: measurePacks(node.cache.dir, "cache"),
    images: 2,
  });
  expect(net.holdings.get("art-1")?.has("n")).toBe(false);
});

test("a full cache evicts the least recently used chunks, and stays within its limit", async () => {
  const bytes = randomChunks(48);
  const manifest = createManifest(bytes);
  const artifact = await hold(bytes);
  const node = await prepared(artifact, "n", 2 * MIB);
  await node.chunks.supply(artifact.digest, range(0, 16), { signal });
  const { dir } = node.cache;
  const recent = range(0, 4).map((index) => chunkName(manifest, index));
  // As the disk server marks packs that it reads. In so small a cache, each has one chunk.
  for (const { name, pack } of listStoredChunks(dir, "cache")) {
    utimesSync(packPath(dir, pack), 1, recent.includes(name) ? 4e9 : 1_000);
  }
  for (const index of range(16, 48).reverse()) {
    await node.chunks.supply(artifact.digest, [index], { signal });
    expect(measurePacks(dir, "cache")).toBeLessThanOrEqual(2 * MIB + 100);
  }
  const isCached = (index: number) => node.files().includes(chunkName(manifest, index));
  expect(range(0, 16).filter(isCached)).toEqual([0, 1, 2, 3]);
  expect(node.cache.bytes).toBe(measurePacks(dir, "cache"));
  expect((await readAll(node, artifact)).equals(bytes)).toBe(true);
});

test("no two writers of the cache have the same packs, which an eviction could mix up", async () => {
  const artifact = await hold(randomChunks(1));
  const { cache } = await prepared(artifact);
  const writer = cache.openWriter(artifact.digest);
  const bytes = randomChunks(1);
  writer.write(chunkHash(createManifest(bytes), 0), bytes);
  await writer.settle();
  const own = listStoredChunks(cache.dir, "cache").map(({ pack }) => toWriter(pack));
  expect(new Set([...own, writer.ticket.writer, writer.ticket.writer]).size).toBe(3);
});

test("after a crash the store has its images and chunks, and repairs what is half written", async () => {
  const bytes = randomChunks(20);
  const artifact = await hold(bytes);
  const before = await prepared(artifact);
  await readAll(before, artifact);
  await before.kill();
  const { dir } = before.cache;
  damageChunk(dir, before.files()[0]!);

  const node = await openChunkNode(net, "n");
  expect(node.chunks.isPrepared(artifact.digest)).toBe(true);
  expect(node.cache.bytes).toBe(measurePacks(dir, "cache"));
  expect((await readAll(node, artifact)).equals(bytes)).toBe(true);
  expect(node.fetched.background).toBe(1);

  await node.kill();
  const lowered = await openChunkNode(net, "n", { limitBytes: 10 * CHUNK_SIZE_BYTES });
  expect(lowered.files().length).toBeLessThanOrEqual(10);
});

test("the cache of 0.3.0 moves into packs, and its chunks need no holder", async () => {
  const bytes = randomChunks(5);
  const artifact = await hold(bytes);
  const node = await prepared(artifact);
  await net.nodes.get("a")?.kill();
  for (const index of range(0, 5)) {
    const name = chunkName(createManifest(bytes), index);
    const folder = join(node.cache.dir, "data", name.slice(0, 2));
    mkdirSync(folder, { recursive: true });
    const start = index * CHUNK_SIZE_BYTES;
    writeFileSync(join(folder, name), bytes.subarray(start, start + CHUNK_SIZE_BYTES));
  }
  await adoptSingleFiles(node.cache, signal);
  expect(existsSync(join(node.cache.dir, "data"))).toBe(false);
  expect((await readAll(node, artifact)).equals(bytes)).toBe(true);
});

test("a damaged file in the cache of 0.3.0 does not enter a pack", async () => {
  const bytes = randomChunks(1);
  const node = await prepared(await hold(bytes));
  const name = chunkName(createManifest(bytes), 0);
  const folder = join(node.cache.dir, "data", name.slice(0, 2));
  mkdirSync(folder, { recursive: true });
  writeFileSync(join(folder, name), randomChunks(1));
  await adoptSingleFiles(node.cache, signal);
  expect(await node.cache.has(name)).toBe(false);
});

test("the cached chunks of an image go when the image no longer exists", async () => {
  const [one, two] = [await hold(randomChunks(3)), await hold(randomChunks(2), ["a"], "art-2")];
  const node = await prepared(one);
  await node.chunks.prepare(two, { signal });
  for (const artifact of [one, two]) await readAll(node, artifact);
  for (const { digest } of [one, two]) {
    const release = () => node.chunks.release(digest).then(() => node.chunks.isPrepared(digest));
    await expect.poll(release, POLL).toBe(false);
  }
  node.artifacts.push(two);
  await node.chunks.trimCache();
  expect(node.files()).toHaveLength(2);
  node.artifacts.pop();
  await node.chunks.trimCache();
  expect(node.files()).toEqual([]);
  expect(existsSync(packIndexPath(node.cache.dir))).toBe(false);
});

test("a deleted image loses its manifest and its chunks, unless something is based on it", async () => {
  const artifact = await hold(randomChunks(3));
  const node = await prepared(artifact);
  await readAll(node, artifact);
  const trim = () => node.chunks.trimCache().then(() => node.files().length);
  expect(await trim()).toBe(3);
  const monotonic = net.clock.monotonic.bind(net.clock);
  let skippedMs = 0;
  const later = vi.spyOn(net.clock, "monotonic").mockImplementation(() => monotonic() + skippedMs);
  onTestFinished(() => later.mockRestore());
  const trimLater = () => ((skippedMs += 11_000), trim());
  node.pinned.add(artifact.digest);
  expect(await trimLater()).toBe(3);
  node.pinned.clear();
  node.artifacts.push(artifact);
  expect(await trimLater()).toBe(3);
  node.artifacts.pop();
  await expect.poll(trimLater, POLL).toBe(0);
  expect(node.chunks.isPrepared(artifact.digest)).toBe(false);
});

test("wrong chunks of a peer never reach the cache, and the peer is told", async () => {
  const bytes = randomChunks(4);
  const artifact = await hold(bytes);
  const node = await prepared(artifact);
  net.tamper = (from, _to, response) => {
    if (from === "a" && response.length > CHUNK_SIZE_BYTES) response[response.length - 1]! ^= 1;
    return response;
  };
  const supplied = node.chunks.supply(artifact.digest, [2], { signal });
  await expect
    .poll(() => node.chunks.problem(artifact.digest), POLL)
    .toContain("does not match its hash");
  expect(node.cache.bytes).toBe(0);
  await expect
    .poll(() => JSON.stringify(net.nodes.get("a")?.log), POLL)
    .toContain("got a wrong chunk");

  await hold(bytes, ["b"]);
  await supplied;
  expect((await readAll(node, artifact)).equals(bytes)).toBe(true);
  expect(node.swarm.counters()["chunk_mismatch"]).toBe(1);
});

test("a second holder is asked while the first does not respond", async () => {
  const artifact = await hold(randomChunks(4), ["a", "b"]);
  const node = await prepared(artifact);
  net.timeouts = false;
  let silent: string | undefined;
  net.tamper = (from, _to, response) => {
    if (response.length < CHUNK_SIZE_BYTES) return response;
    return (silent ??= from) === from ? undefined : response;
  };
  await node.chunks.supply(artifact.digest, [0], { signal });
  const sent = () => net.nodes.get(silent ?? "")?.swarm.counters()["sent_bytes"];
  expect(sent()).toBe(CHUNK_SIZE_BYTES);
  await node.chunks.supply(artifact.digest, [3], { signal });
  expect(sent()).toBe(CHUNK_SIZE_BYTES);
});

test("a holder is found by the digest when the artifact's own id has none", async () => {
  const bytes = randomChunks(2);
  const artifact = await hold(bytes);
  const node = await prepared(artifact);
  await net.nodes.get("a")?.kill();
  await hold(bytes, ["b"], "art-rebuilt");
  expect((await readAll(node, artifact)).equals(bytes)).toBe(true);
});

test("an image in demand is completed in the background, and a whole fetch reuses it", async () => {
  const artifact = await hold(randomChunks(100));
  const node = await prepared(artifact);
  for (let guest = 0; guest < 4; guest++) node.chunks.onGuest(artifact.digest);
  await expect.poll(() => node.fetched.background, POLL).toBe(100);
  expect(await node.chunks.cachedShare(artifact.digest)).toBe(1);
  const received = node.swarm.counters()["received_bytes"];
  await node.swarm.fetch(artifact, { signal });
  await node.store.verify(artifact.digest);
  expect(node.swarm.counters()["received_bytes"]).toBe(received);
});

test("a manifest stays while something is based on it", async () => {
  const artifact = await hold(randomChunks(1));
  const node = await prepared(artifact);
  const release = () => node.chunks.release(artifact.digest).then(() => node.chunks.usage().images);
  node.pinned.add(artifact.digest);
  expect(await release()).toBe(1);
  node.pinned.clear();
  await node.chunks.sweep();
  expect(node.chunks.isPrepared(artifact.digest)).toBe(true);
  await expect.poll(release, POLL).toBe(0);
  expect(existsSync(join(node.cache.dir, "images", artifact.digest.slice(7)))).toBe(false);
});

describe.each(DAMAGES)(
  "an image is read whole after a restart with a file that is %s",
  (_how, damage) => {
    test.each(["pack", "index", "manifest", "artifact-id", "start.json"])(
      "its %s",
      async (file) => {
        const bytes = randomChunks(2);
        const artifact = await hold(bytes);
        const first = await prepared(artifact);
        await readAll(first, artifact);
        await first.kill();
        const { dir } = first.cache;
        const folder = imageFolder(dir, artifact.digest);
        writeFileSync(join(folder, "start.json"), "[0,1]");
        const path =
          {
            pack: packPath(dir, listPacks(dir, "cache")[0]!),
            index: packIndexPath(dir),
            manifest: manifestPath(dir, artifact.digest),
          }[file] ?? join(folder, file);
        await damage(path);
        const node = await prepared(artifact);
        expect((await readAll(node, artifact)).equals(bytes)).toBe(true);
        expect(JSON.stringify(node.log).includes(path)).toBe(file === "manifest");
      },
    );
  },
);
