import { randomBytes } from "node:crypto";
import { beforeEach, expect, it } from "vitest";
import { CHUNK_SIZE_BYTES as CHUNK } from "../../../../../src/domain/index.ts";
import { MemoryBucket, localFile } from "../../../../support/memory-bucket.ts";

let store: MemoryBucket;
beforeEach(() => void (store = new MemoryBucket()));

const range = (length: number) => Array.from({ length }, (_, index) => index);
const packBytes = () =>
  store.names("packs/").reduce((sum, name) => sum + store.objects.get(name)!.length, 0);
const readAll = async (digest: string, chunks: number) =>
  Buffer.concat(await store.node().files.read(digest, range(chunks)));

it("stores a file with holes, repeats and a short end, and shows nothing of it", async () => {
  const [noise, text] = [randomBytes(CHUNK), Buffer.alloc(CHUNK, "secret ")];
  const bytes = Buffer.concat([noise, Buffer.alloc(CHUNK), text, noise, Buffer.from("the end")]);
  const file = localFile(bytes);
  await store.node().upload("tpl-private", file);
  expect((await readAll(file.digest, 5)).equals(bytes)).toBe(true);
  expect(packBytes()).toBeLessThan(1.1 * CHUNK);
  const all = Buffer.concat([...store.objects].flatMap(([name, one]) => [Buffer.from(name), one]));
  const hidden = [noise.subarray(0, 16), "the end", "tpl-private", file.digest.slice(7, 23)];
  for (const part of hidden) expect(all.includes(part)).toBe(false);
});

it("needs one request for a run of chunks, and one for each 16 MiB that it uploads", async () => {
  const file = localFile(randomBytes(300 * CHUNK));
  await store.node().upload("image", file);
  // Two packs and the table.
  expect(store.requests.filter((one) => /^put .*packs/.test(one))).toHaveLength(3);
  const { files } = store.node();
  await files.manifest(file.digest);
  store.requests.length = 0;
  await files.read(file.digest, range(64));
  expect(store.requests).toHaveLength(1);
});

it("uploads only the changes to a similar file, and nothing for an equal one", async () => {
  const bytes = randomBytes(16 * CHUNK);
  const first = localFile(bytes);
  const changed = Buffer.concat([randomBytes(CHUNK), bytes]);
  const second = localFile(changed, first);
  await store.node().upload("first", first);
  await store.node().upload("second", second);
  await store.node("b").upload("again", second);
  expect(packBytes()).toBeLessThan(18 * CHUNK);
  expect((await readAll(second.digest, 17)).equals(changed)).toBe(true);
});

it("refuses another key before it writes anything", async () => {
  await store.node().bucket.connect();
  const stranger = store.node("a", randomBytes(32));
  await expect(stranger.upload("image", localFile(randomBytes(9)))).rejects.toMatchObject({
    code: "bucket_unavailable",
    message: expect.stringContaining("its data has the key"),
  });
  expect(store.objects.size).toBe(1);
});

it.each([
  ["a flipped bit", (bytes: Uint8Array) => bytes.map((byte, at) => (at === 40 ? byte ^ 1 : byte))],
  ["a cut", (bytes: Uint8Array) => bytes.subarray(0, 100)],
  ["another object's bytes", () => store.objects.get(store.names("files/")[0]!)!],
])("finds %s in a pack, and has the file uploaded again", async (_what, damage) => {
  const bytes = randomBytes(CHUNK);
  const file = localFile(bytes);
  const holder = store.node();
  await holder.upload("image", file);
  const pack = store.names("packs/").find((name) => store.objects.get(name)!.length > CHUNK)!;
  store.objects.set(pack, damage(store.objects.get(pack)!));
  const reader = store.node().files;
  await expect(reader.read(file.digest, [0])).rejects.toMatchObject({ code: "artifact_corrupt" });
  const key = { kind: "image", subject: "image", version: "" } as const;
  await holder.entries.refresh();
  expect(await holder.entries.isStored(key)).toBe(false);
  await holder.upload("image", file);
  expect(await holder.entries.isStored(key)).toBe(true);
  expect(bytes.equals((await reader.read(file.digest, [0]))[0]!)).toBe(true);
});

it("counts an upload against `upload_limit`", async () => {
  await store.node().upload("image", localFile(randomBytes(3 * CHUNK)));
  expect(store.pacedBytes).toBe(3 * CHUNK);
});

it("publishes nothing of a file that is damaged on the holder's disk", async () => {
  const file = { ...localFile(randomBytes(CHUNK)), read: async () => randomBytes(CHUNK) };
  await expect(store.node().upload("image", file)).rejects.toMatchObject({
    code: "chunk_mismatch",
  });
  expect(store.objects.size).toBe(1);
});

it("takes the bucket for down only when a new connection fails too", async () => {
  const { bucket } = store.node();
  await bucket.connect();
  store.before = () => Promise.reject(new Error("no route"));
  await expect(bucket.exists("object")).rejects.toThrow("no route");
  expect(bucket.isUp).toBe(true);
  await expect(bucket.exists("object")).rejects.toThrow("no route");
  expect(bucket).toMatchObject({ isUp: false, problem: "no route" });
  store.before = () => undefined;
  await bucket.exists("object");
  expect(bucket.isUp).toBe(true);
});
