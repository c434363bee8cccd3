/** Holders that keep images in packs fetch, serve and repair them. */
import { mkdtempSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { afterEach, beforeEach, expect, it } from "vitest";
import { CHUNK_SIZE_BYTES as CHUNK, chunkName } from "../../../src/domain/index.ts";
import { openChunkNode, range, type ChunkNode } from "../../support/chunks.ts";
import {
  damageChunk,
  listStoredChunks,
  numberedChunks,
  publishPacked,
  readArtifact,
} from "../../support/packs.ts";
import { createManifest } from "../../support/storage.ts";
import { SwarmNet } from "../../support/swarm.ts";
import { scaled } from "../../support/time-scale.ts";

let net: SwarmNet;
let a: ChunkNode;
let b: ChunkNode;
const { signal } = new AbortController();
const POLL = { timeout: scaled(20_000), interval: 10 };
const BASE = range(1, 41);

async function openHolder(id: string): Promise<ChunkNode> {
  const node = await openChunkNode(net, id);
  node.store.packed.enable(() => true);
  return node;
}

beforeEach(async () => {
  net = new SwarmNet(mkdtempSync(join(tmpdir(), "tc-swarm-packs-")));
  [a, b] = [await openHolder("a"), await openHolder("b")];
});
afterEach(async () => {
  await net.close();
  rmSync(net.root, { recursive: true, force: true, maxRetries: 5 });
});

async function hold(node: ChunkNode, id: string, numbers: number[]) {
  const artifact = await publishPacked(node.store, id, numberedChunks(numbers));
  const { digest, ext4_size_bytes: size_bytes } = artifact;
  net.hold(node.id, id, { artifact_id: id, digest, size_bytes, complete: true });
  return artifact;
}

const countReceived = (node: ChunkNode) => (node.swarm.counters()["received_bytes"] ?? 0) / CHUNK;

async function expectImage(node: ChunkNode, id: string, numbers: number[]): Promise<void> {
  expect((await readArtifact(node.store, id)).equals(numberedChunks(numbers))).toBe(true);
}

it("a second holder fetches and stores only the chunks that it lacks", async () => {
  await b.swarm.fetch(await hold(a, "one", [...BASE, 0, 50]), { signal });
  await b.swarm.fetch(await hold(a, "two", [60, ...BASE, 61]), { signal });
  expect(countReceived(b)).toBe(43);
  expect(listStoredChunks(b.cache.dir, "packs")).toHaveLength(43);
  await expectImage(b, "two", [60, ...BASE, 61]);
});

it("a node that needs whole files fetches a packed image, and the other way round", async () => {
  const whole = await openChunkNode(net, "whole");
  const artifact = await hold(a, "image", [...BASE, 0, 7]);
  await whole.swarm.fetch(artifact, { signal });
  expect(whole.store.find("image")?.isPacked).toBeUndefined();
  await a.kill();
  net.hold("a", "image", undefined);
  await b.swarm.fetch(artifact, { signal });
  await expectImage(b, "image", [...BASE, 0, 7]);
});

it("a new holder keeps the chunks of its cache, and needs the cache no longer", async () => {
  const artifact = await hold(a, "image", BASE);
  await b.chunks.prepare(artifact, { signal });
  await b.chunks.supply(artifact.digest, [0, 5, 9], { signal });
  await b.swarm.fetch(artifact, { signal });
  expect(countReceived(b)).toBe(40);
  await b.cache.reclaim(Infinity);
  await b.store.verify(artifact.digest);
});

it("an interrupted fetch continues after a restart and a collection", async () => {
  const numbers = range(1, 201);
  const artifact = await hold(a, "image", numbers);
  let passed = 0;
  net.tamper = (_from, _to, response) =>
    response.length < CHUNK || (passed += response.length) < 100 * CHUNK ? response : undefined;
  const fetching = b.swarm.fetch(artifact, { signal }).catch(() => undefined);
  await expect.poll(() => passed >= 100 * CHUNK && countReceived(b) > 0, POLL).toBe(true);
  await b.kill();
  await fetching;
  const stored = listStoredChunks(b.cache.dir, "packs").length;
  expect(stored).toBeGreaterThan(0);

  net.tamper = (_from, _to, response) => response;
  b = await openHolder("b");
  await b.store.packed.collect({ isThorough: true });
  await b.swarm.fetch(artifact, { signal });
  const [view] = b.swarm.views();
  expect(view?.nodes.find(({ node_id }) => node_id === "b")?.reused_chunks).toBe(stored);
  await expectImage(b, "image", numbers);
});

it("a holder learns of a damaged chunk from a request, and repairs it with one chunk", async () => {
  const artifact = await hold(a, "image", BASE);
  const reported: string[] = [];
  a.swarm.onDamaged((digest) => reported.push(digest));
  damageChunk(a.cache.dir, chunkName(createManifest(numberedChunks([3])), 0));
  const fetching = b.swarm.fetch(artifact, { signal });
  await expect.poll(() => reported[0], POLL).toBe(artifact.digest);
  await hold(await openHolder("c"), "image", BASE);
  await fetching;

  await expect(a.store.verify(artifact.digest)).rejects.toMatchObject({ meta: { chunks: [2] } });
  await a.swarm.fetch(artifact, { signal });
  expect(countReceived(a)).toBe(1);
  await a.store.verify(artifact.digest);
});
