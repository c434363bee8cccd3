/** Start lists between real chunk stores: what a node prefetches, and from where it knows that. */
import { existsSync, mkdtempSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { afterEach, beforeEach, expect, onTestFinished, test } from "vitest";
import { createBucketStartLists } from "../../../src/daemon/control/bucket/start-lists.ts";
import { StartLists } from "../../../src/daemon/control/chunks/start-lists.ts";
import { CHUNK_SIZE_BYTES, imageFolder, type ArtifactRecord } from "../../../src/domain/index.ts";
import {
  decodeMessage,
  encodeMessage,
  startListResponseSchema,
} from "../../../src/gossip/swarm/messages.ts";
import { MIB, openChunkNode, randomChunks, range } from "../../support/chunks.ts";
import { DAMAGES } from "../../support/file-damage.ts";
import { GRACE_MS, MemoryBucket, localFile } from "../../support/memory-bucket.ts";
import { SwarmNet } from "../../support/swarm.ts";
import { scaled } from "../../support/time-scale.ts";
import { createQueues, untilIdle } from "../../support/work.ts";

const { signal } = new AbortController();
const POLL = { timeout: scaled(10_000), interval: 10 };
const bytes = randomChunks(100);
const PYTHON = range(0, 40).map((n) => 98 - n * 2);
const SHELL = [1, 3, 5];

let net: SwarmNet;
let artifact: ArtifactRecord;
let skippedMs: number;

beforeEach(() => {
  net = new SwarmNet(mkdtempSync(join(tmpdir(), "tc-start-lists-")));
  skippedMs = 0;
});
afterEach(async () => {
  await net.close();
  rmSync(net.root, { recursive: true, force: true, maxRetries: 5 });
});

type Options = Parameters<typeof openChunkNode>[2] & { s3?: ReturnType<MemoryBucket["node"]> };

async function openNode(id: string, { s3, ...options }: Options = {}) {
  const node = await openChunkNode(net, id, { ...options, ...(s3 && { bucket: s3.files }) });
  const queues = createQueues(net.clock);
  const lists = new StartLists({
    ...node,
    queues,
    clock: { ...net.clock, monotonic: () => net.clock.monotonic() + skippedMs },
    records: {
      get: (kind: string) => (kind === "artifact" ? artifact : { on_demand: true }),
    } as never,
    bucketLists: s3 && createBucketStartLists(s3.bucket),
  });
  onTestFinished(lists.stop);
  const start = async (project?: string) => {
    if (node.store.findDigest(artifact.digest) === undefined)
      await node.chunks.prepare(artifact, { signal });
    lists.expectStart("tpl-1", project, "/sandboxes/sbx-1");
  };
  return Object.assign(node, {
    lists,
    start,
    /** Starts a guest that reads these chunks, and waits until the holders know that. */
    async run(indexes: number[], project?: string) {
      await start(project);
      await lists.record({ digest: artifact.digest, folder: "sbx-1", indexes });
      await untilIdle(queues);
    },
    readList: (project = "") => node.images.readStartList({ digest: artifact.digest, project }),
    expectPrefetched: (count: number) => expect.poll(() => node.fetched.prefetch, POLL).toBe(count),
  });
}

async function openHolder(id: string, options?: Options) {
  const node = await openNode(id, options);
  artifact = await net.seed(node, "art-1", bytes);
  return node;
}

async function startCold(id: string, options?: Options, project?: string) {
  const node = await openNode(id, options);
  await node.start(project);
  return node;
}

test.each([
  ["a holder", openHolder],
  ["another node", openNode],
])("a start on %s that then goes away spares the next node all misses", async (_where, open) => {
  await openHolder("a");
  const first = await open("first");
  await first.run(SHELL);
  await first.run(PYTHON);
  await first.kill();
  const cold = await startCold("cold");
  await cold.expectPrefetched(43);
  await cold.chunks.supply(artifact.digest, [...PYTHON, ...SHELL], { signal });
  expect(cold.fetched.demand).toBe(0);
});

test("40 chunks take one round trip, and a guest's read does not wait for them", async () => {
  await (await openHolder("a")).run(PYTHON);
  net.timeouts = false;
  let withheld = 0;
  net.tamper = (_from, _to, response) => {
    const chunks = Math.floor(response.length / CHUNK_SIZE_BYTES);
    if (chunks < 2) return response;
    withheld += chunks;
    return undefined;
  };
  const cold = await startCold("cold");
  await expect.poll(() => withheld, POLL).toBe(40);
  await cold.chunks.supply(artifact.digest, PYTHON.slice(-1), { signal });
  expect(cold.files()).toHaveLength(1);
});

test("a guest's read overtakes the list at a holder with an upload limit", async () => {
  await (await openHolder("a", { uploadLimitBps: MIB })).run(range(0, 64));
  const cold = await startCold("cold");
  await expect.poll(() => cold.cache.bytes, POLL).toBeGreaterThan(0);
  await cold.chunks.supply(artifact.digest, [99], { signal });
  expect(cold.files().length).toBeLessThan(64);
});

test("a list takes at most a quarter of the cache", async () => {
  await (await openHolder("a")).run(PYTHON);
  await (await startCold("cold", { limitBytes: 2 * MIB })).expectPrefetched(8);
});

test("a project neither gets nor changes the list of another project", async () => {
  const holder = await openHolder("a");
  await holder.run(PYTHON, "shop");
  await holder.run([7]);
  await (await openNode("first")).run(SHELL, "lab");
  await holder.lists.record({ digest: artifact.digest, folder: "unannounced", indexes: [9] });
  const lists = await Promise.all(["shop", "lab", ""].map((name) => holder.readList(name)));
  expect(lists).toEqual([PYTHON, SHELL, [7]]);
  await (await startCold("cold", {}, "lab")).expectPrefetched(SHELL.length);
});

test("a node that has a list learns what was added elsewhere", async () => {
  const holder = await openHolder("a");
  await holder.run(SHELL);
  const cold = await startCold("cold");
  await cold.expectPrefetched(3);
  await holder.run(PYTHON);
  skippedMs += 10_000;
  await cold.start();
  await cold.expectPrefetched(43);
});

test("equal starts send nothing at first, but new holders get the list", async () => {
  const holder = await openHolder("a");
  await holder.run(PYTHON);
  const second = await openHolder("b");
  await holder.run([...PYTHON].reverse());
  expect(second.sentBytes).toBe(0);
  skippedMs += 10 * 60_000;
  await holder.run(PYTHON);
  expect(await second.readList()).toEqual(PYTHON);
  const third = await openHolder("c");
  await third.run(SHELL);
  expect(await third.readList()).toEqual([...SHELL, ...PYTHON]);
});

test("a list outlasts a restart, stays at a new holder, and goes with the image", async () => {
  const before = await openHolder("a");
  await before.run(PYTHON, "shop");
  await before.kill();
  await openHolder("a");
  const cold = await startCold("cold", {}, "shop");
  await cold.expectPrefetched(40);
  await cold.swarm.fetch(artifact, { signal });
  const release = () => cold.chunks.release(artifact.digest).then(() => cold.chunks.usage().images);
  await expect.poll(release, POLL).toBe(0);
  await cold.chunks.sweep();
  expect(await cold.readList("shop")).toEqual(PYTHON);
  await cold.store.remove("art-1");
  await cold.chunks.sweep();
  expect(existsSync(imageFolder(cold.cache.dir, artifact.digest))).toBe(false);
});

test.each(DAMAGES)("the next start replaces a list that is %s", async (_how, damage) => {
  const holder = await openHolder("a");
  await holder.run(SHELL);
  await damage(join(imageFolder(holder.cache.dir, artifact.digest), "start.json"));
  await (await openNode("first")).run(PYTHON);
  expect(await holder.readList()).toEqual(PYTHON);
});

test("chunks of a list that the image lacks are skipped", async () => {
  await (await openHolder("a")).run([5_000, ...SHELL]);
  await (await startCold("cold")).expectPrefetched(3);
});

test("a request for a list gets what it has offered, and a wrong project is refused", async () => {
  await Promise.all([openHolder("a"), net.open("b")]);
  const offer = async (fields: object) => {
    const request = encodeMessage({ v: 1, kind: "start_list", digest: artifact.digest, ...fields });
    return decodeMessage(startListResponseSchema, await net.request("b", "a", request)).head;
  };
  expect(await offer({ project: "", indexes: PYTHON })).toEqual({ v: 1, indexes: PYTHON });
  await expect(offer({ project: "a/b" })).rejects.toMatchObject({ code: "wire_invalid" });
});

test("without a holder the list comes from the bucket, which drops it with the image", async () => {
  const store = new MemoryBucket();
  const s3 = store.node();
  const holder = await openHolder("a", { s3 });
  await holder.run(PYTHON, "shop");
  await expect.poll(() => store.names("starts/"), POLL).toHaveLength(1);
  await s3.upload("image", localFile(bytes));
  await s3.collect(GRACE_MS, 3);
  store.requests.length = 0;
  await (await startCold("near", { s3 }, "shop")).expectPrefetched(40);
  expect(store.requests.filter((request) => request.includes("starts/"))).toEqual([]);
  await holder.kill();
  await (await startCold("cold", { s3 }, "shop")).expectPrefetched(40);
  s3.deleted.add("image");
  await s3.collect(GRACE_MS, 5);
  expect(store.names("starts/")).toEqual([]);
});
