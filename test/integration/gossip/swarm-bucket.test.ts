/** The bucket as a holder of the swarm, for whole files and on demand. */
import { mkdtempSync, readFileSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { afterEach, beforeEach, expect, test } from "vitest";
import type { ArtifactRecord } from "../../../src/domain/index.ts";
import { openChunkNode, randomChunks, type ChunkNode } from "../../support/chunks.ts";
import { MemoryBucket, localFile } from "../../support/memory-bucket.ts";
import { SwarmNet } from "../../support/swarm.ts";

const { signal } = new AbortController();
const bytes = randomChunks(100);
let net: SwarmNet;
let store: MemoryBucket;
let artifact: ArtifactRecord;
let node: ChunkNode;

beforeEach(async () => {
  net = new SwarmNet(mkdtempSync(join(tmpdir(), "tc-bucket-")));
  store = new MemoryBucket();
  artifact = await net.seed(await net.open("holder"), "art-1", bytes);
  const { upload, files } = store.node();
  await upload("image", localFile(bytes));
  node = await openChunkNode(net, "reader", { bucket: files });
  store.requests.length = 0;
});
afterEach(async () => {
  await net.close();
  rmSync(net.root, { recursive: true, force: true, maxRetries: 5 });
});

async function fetchesWhole(): Promise<void> {
  await node.swarm.fetch(artifact, { signal });
  expect(readFileSync(node.store.find("art-1")!.path).equals(bytes)).toBe(true);
}

test("a node that is up is asked instead of the bucket", async () => {
  await fetchesWhole();
  expect(store.requests).toEqual([]);
});

test("without a node, a whole file takes few requests, and one that fails is repeated", async () => {
  await net.nodes.get("holder")!.kill();
  store.before = () => {
    if (store.requests.length === 3) throw new Error("reset");
  };
  await fetchesWhole();
  expect(store.requests.length).toBeLessThan(15);
});

test("a guest's read goes to the bucket, and says why it waits while that fails", async () => {
  await net.nodes.get("holder")!.kill();
  await node.chunks.prepare(artifact, { signal });
  store.before = () => Promise.reject(new Error("no route"));
  const read = node.chunks.supply(artifact.digest, [7], { signal });
  await expect.poll(() => node.chunks.problem(artifact.digest)).toMatch(/bucket.*no route/);
  store.before = () => undefined;
  await read;
  expect(node.files()).toHaveLength(1);
});
