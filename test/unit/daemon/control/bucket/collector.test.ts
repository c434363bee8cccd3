import { randomBytes } from "node:crypto";
import { beforeEach, expect, it } from "vitest";
import { CHUNK_SIZE_BYTES as CHUNK } from "../../../../../src/domain/index.ts";
import { GRACE_MS, MemoryBucket, localFile } from "../../../../support/memory-bucket.ts";

const HOUR_MS = 3_600_000;
const bytes = randomBytes(8 * CHUNK);
const file = localFile(bytes);
let store: MemoryBucket;
let node: ReturnType<MemoryBucket["node"]>;

beforeEach(async () => {
  store = new MemoryBucket();
  node = store.node();
  await node.upload("image", file);
});

const data = () => ["entries/", "files/", "packs/", "uploads/"].flatMap(store.names);
const isWhole = async ({ digest } = file, expected = bytes) => {
  const indexes = Array.from({ length: expected.length / CHUNK }, (_, index) => index);
  return Buffer.concat(await store.node().files.read(digest, indexes)).equals(expected);
};
/** Does the work before the first request that fits. */
const once = (pattern: RegExp, work: () => Promise<unknown>) => {
  store.before = async (request) => {
    if (!pattern.test(request)) return;
    store.before = () => undefined;
    await work();
  };
};

it("keeps what is used, and the rest for the grace period", async () => {
  await node.collect(GRACE_MS, 4);
  node.deleted.add("image");
  await node.collect(GRACE_MS / 4, 4);
  expect(await isWhole()).toBe(true);
  await node.collect(GRACE_MS / 4, 3);
  expect(data()).toEqual([]);
});

it("begins the period anew for what is used again", async () => {
  node.deleted.add("image");
  await node.collect(GRACE_MS / 2, 2);
  node.deleted.clear();
  await node.collect(1);
  node.deleted.add("image");
  await node.collect(GRACE_MS / 2, 2);
  expect(store.names("entries/")).toHaveLength(1);
});

it("counts time across nodes, but neither their uptimes nor the same time twice", async () => {
  const other = store.node();
  for (const one of [node, other]) one.deleted.add("image");
  await node.collect(0);
  await other.collect(100 * GRACE_MS);
  for (const one of [node, other, node, other]) await one.collect(GRACE_MS * 0.2);
  expect(store.names("entries/")).toHaveLength(1);
  const next = store.node();
  next.deleted.add("image");
  await next.collect(GRACE_MS * 0.7, 2);
  expect(store.names("entries/")).toEqual([]);
});

it("keeps what another cluster with the same key uses", async () => {
  const restored = store.node("b");
  await restored.upload("image", file);
  restored.deleted.add("image");
  await restored.collect(GRACE_MS, 5);
  expect(store.names("entries/")).toEqual([expect.stringContaining("/entries/a/")]);
  expect(await isWhole()).toBe(true);
});

it("keeps the packs of a deleted file that a later version shares", async () => {
  const longer = Buffer.concat([bytes, randomBytes(CHUNK)]);
  const next = localFile(longer, file);
  await node.upload("next", next);
  node.deleted.add("image");
  await node.collect(GRACE_MS, 5);
  expect(store.names("files/")).toHaveLength(1);
  expect(await isWhole(next, longer)).toBe(true);
});

it("keeps the packs of a slow upload, and collects those of a failed one", async () => {
  const [slow, failing] = [randomBytes(CHUNK), randomBytes(CHUNK)];
  once(/^put .*files/, () => node.collect(10 * HOUR_MS, 4));
  await store.node().upload("slow", localFile(slow));
  expect(await isWhole(localFile(slow), slow)).toBe(true);
  const before = data();
  once(/^put .*files/, () => Promise.reject(new Error("gone")));
  await expect(store.node().upload("failing", localFile(failing))).rejects.toThrow("gone");
  await node.collect(GRACE_MS, 4);
  expect(data()).toEqual(before);
});

it("keeps a file that is used again at the moment of its removal", async () => {
  node.deleted.add("image");
  await node.collect(GRACE_MS, 2);
  once(/^remove .*files/, () => store.node("b").upload("image", file));
  await node.collect(GRACE_MS, 4);
  expect(store.requests.filter((one) => /^remove .*files/.test(one))).toHaveLength(1);
  expect(await isWhole()).toBe(true);
});

it("removes nothing while it cannot read an entry", async () => {
  store.objects.set(store.names("entries/")[0]!, randomBytes(80));
  const before = data();
  const other = store.node("b");
  for (let pass = 0; pass < 4; pass++) {
    await expect(other.collect(GRACE_MS)).rejects.toThrow("is damaged");
  }
  expect(data()).toEqual(before);
});

it("marks a file that has lost a pack", async () => {
  await node.collect(1);
  store.objects.delete(store.names("packs/")[0]!);
  await node.collect(1);
  expect(await store.node().files.checkIntact(file.digest)).toBe(false);
});
