/** Images in packs, with real files: sharing, collection beside other work, and damage. */
import { createHash, hash } from "node:crypto";
import {
  existsSync,
  mkdtempSync,
  readFileSync,
  readdirSync,
  rmSync,
  statSync,
  truncateSync,
  writeFileSync,
} from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { buffer } from "node:stream/consumers";
import { setImmediate as nextTurn } from "node:timers/promises";
import { afterEach, beforeEach, describe, expect, it } from "vitest";
import {
  CHUNK_SIZE_BYTES as CHUNK,
  chunkHash,
  chunkName,
  heldManifestPath,
  packIndexPath,
  packPath,
  seededRandom,
} from "../../../src/domain/index.ts";
import { ChunkReader } from "../../../src/formats/packs/chunk-reader.ts";
import { encodeEntry } from "../../../src/formats/packs/entries.ts";
import { PackWriter } from "../../../src/formats/packs/pack-writer.ts";
import { PackIndex } from "../../../src/storage/chunks/pack-index.ts";
import { range } from "../../support/chunks.ts";
import { DAMAGES } from "../../support/file-damage.ts";
import {
  damageChunk,
  listPacks,
  listStoredChunks,
  measurePacks,
  numberedChunks,
  openPackingStore,
  publishPacked,
  publishWhole,
  putChunks,
  readArtifact,
  type PackingStore,
} from "../../support/packs.ts";
import { SEED } from "../../support/seed.ts";
import { createManifest, createSidecar } from "../../support/storage.ts";

let root: string;
let dir: string;
let store: PackingStore;

beforeEach(async () => {
  root = mkdtempSync(join(tmpdir(), "tc-packs-"));
  store = await openPackingStore(root);
  dir = store.packed.dir;
});
afterEach(() => rmSync(root, { recursive: true, force: true }));

const BASE = range(1, 21);
const publish = (id: string, numbers: number[]) =>
  publishPacked(store, id, numberedChunks(numbers));
const countStored = () => listStoredChunks(dir, "packs").length;
const nameOf = (number: number) => chunkName(createManifest(numberedChunks([number])), 0);
const collect = () => store.packed.collect({ isThorough: true });

async function expectImage(id: string, numbers: number[]): Promise<void> {
  expect((await readArtifact(store, id)).equals(numberedChunks(numbers)), id).toBe(true);
}

it("stores the common chunks of images once, and knows what each image alone takes", async () => {
  const one = await publish("one", [...BASE, 0, 30, 30]);
  const two = await publish("two", [40, 41, ...BASE]);
  expect(countStored()).toBe(23);
  expect(await collect()).toBe(0);
  const ownChunks = ({ digest }: typeof one) => Math.floor((store.diskBytes(digest) ?? 0) / CHUNK);
  expect([one, two].map(ownChunks)).toEqual([1, 2]);
  expect(store.packed.usage()).toMatchObject({ bytes: measurePacks(dir), images: 2 });

  await store.remove("one");
  expect(await collect()).toBeGreaterThanOrEqual(CHUNK);
  expect([countStored(), ownChunks(two)]).toEqual([22, 22]);
  store = await openPackingStore(root);
  await expectImage("two", [40, 41, ...BASE]);

  await store.remove("two");
  await collect();
  const left = readdirSync(dir, { recursive: true, withFileTypes: true });
  expect(left.filter((entry) => entry.isFile())).toEqual([]);
});

it("takes little space for metadata, padding and the manifest of a large empty disk", async () => {
  const bytes = Buffer.alloc(4 * CHUNK);
  for (let at = 0; at < 2 * CHUNK; at += 256) bytes.writeUInt32LE(at + 1, at);
  numberedChunks([1]).copy(bytes, 2 * CHUNK, 0, 5_000);
  const { digest } = await publishPacked(store, "small", bytes);
  expect(measurePacks(dir)).toBeLessThan(10_000);
  expect((await readArtifact(store, "small")).equals(bytes)).toBe(true);

  const hashes = new Uint8Array(160_000 * 32);
  hashes.set((await store.manifest(digest)).hashes, 4_096 * 100);
  const manifest = { sizeBytes: 160_000 * CHUNK, chunkSizeBytes: CHUNK, hashes };
  const large = await store.packed.publish(manifest, createSidecar("large", manifest));
  expect(statSync(heldManifestPath(dir, large.digest)).blocks * 512).toBeLessThan(256 * 1024);
  await store.verify(large.digest);
});

it("gives the bytes of the whole file to ranges, chunk reads and the checksum", async () => {
  const bytes = Buffer.concat([numberedChunks([1, 0, 2, ...range(3, 22), 0]), Buffer.from("end")]);
  const { digest } = await publishPacked(store, "image", bytes);
  for (const [start, end] of [
    [0, 0],
    [CHUNK - 1, 2 * CHUNK],
    [7, bytes.length - 1],
    [bytes.length - 2, bytes.length + 99],
  ] as const) {
    const part = await buffer(await store.read("image", { start, end }));
    expect(part.equals(bytes.subarray(start, end + 1)), `${start}-${end}`).toBe(true);
  }
  const chunks = await store.readChunks(digest, [23, 1, 0]);
  expect(chunks.map(({ length }) => length)).toEqual([3, CHUNK, CHUNK]);
  expect(await store.packed.sum(digest)).toBe(hash("sha256", bytes));
  await expect(store.readChunks(digest, [24])).rejects.toMatchObject({
    code: "artifact_source_missing",
  });
});

it("finishes a download whose image is removed and collected meanwhile", async () => {
  await publish("image", BASE);
  const body = await store.read("image");
  await store.remove("image");
  await collect();
  expect((await buffer(body)).equals(numberedChunks(BASE))).toBe(true);
  await expect.poll(() => collect().then(countStored)).toBe(0);
});

it("refuses to publish an image whose chunks are missing", async () => {
  await publish("base", BASE);
  const manifest = createManifest(numberedChunks([...BASE, 99]));
  await expect(store.packed.publish(manifest, createSidecar("x", manifest))).rejects.toMatchObject({
    code: "artifact_corrupt",
  });
  expect(store.find("x")).toBeUndefined();
});

it.each<[string, () => unknown]>([
  ["the collector has removed them", () => store.remove("base").then(collect)],
  ["their pack is gone", () => rmSync(packPath(dir, listPacks(dir, "packs")[0]!))],
  ["their pack is cut off", () => truncateSync(packPath(dir, listPacks(dir, "packs")[0]!), CHUNK)],
  ["the index is gone", () => rmSync(packIndexPath(dir))],
])("does not trust chunks that it has just found after %s", async (_, lose) => {
  await publish("base", BASE);
  await lose();
  await nextTurn();
  const session = store.packed.begin();
  const lacking = await session.keep(createManifest(numberedChunks(BASE)));
  session.close();
  expect(lacking).toEqual([...BASE.keys()]);
});

it("finds every chunk while the index grows, also for a reader that was opened before", async () => {
  await publish("first", [1]);
  const reader = new ChunkReader(dir);
  expect(reader.read(Buffer.from(nameOf(1), "hex"))).toHaveLength(CHUNK);
  const sizeBefore = statSync(packIndexPath(dir)).size;
  const chunks = range(0, 5_000).map((number) => Buffer.from(`chunk ${number}`));
  const sum = (chunk: Buffer) => createHash("sha256").update(chunk).digest();
  const session = store.packed.begin();
  const writer = new PackWriter(session.ticket);
  for (const chunk of chunks) writer.put(sum(chunk), chunk);
  await session.add(writer.takeEntries());
  expect(statSync(packIndexPath(dir)).size).toBeGreaterThan(4 * sizeBefore);
  expect(chunks.filter((chunk) => reader.read(sum(chunk))?.equals(chunk) !== true)).toEqual([]);
  for (const one of [reader, writer, session]) one.close();
});

describe("the collector", () => {
  it("keeps the unused chunks that a conversion has just decided to reuse", async () => {
    await publish("old", BASE);
    await store.remove("old");
    const session = store.packed.begin();
    const writer = new PackWriter(session.ticket);
    putChunks(writer, numberedChunks([...BASE, 50]));
    expect(await collect()).toBe(0);
    await session.add(writer.takeEntries());
    await collect();
    const manifest = createManifest(numberedChunks([...BASE, 50]));
    await store.packed.publish(manifest, createSidecar("new", manifest));
    for (const one of [writer, session]) one.close();
    await collect();
    expect(countStored()).toBe(21);
    await expectImage("new", [...BASE, 50]);
  });

  it("removes a pack when the last conversion that could have seen it has ended", async () => {
    await publish("old", BASE);
    await store.remove("old");
    const [session, withoutWriter] = [store.packed.begin(), store.packed.begin()];
    new PackWriter(session.ticket).close();
    await collect();
    expect(countStored()).toBe(20);
    session.close();
    await expect.poll(() => listPacks(dir, "packs")).toEqual([]);
    withoutWriter.close();
  });

  it("leaves a pack of which little is unused, unless it is asked to be thorough", async () => {
    await publish("old", [...BASE, 21, 22]);
    await publish("new", BASE);
    await store.remove("old");
    expect(await store.packed.collect()).toBe(0);
    expect(Math.floor(store.packed.usage().unusedBytes / CHUNK)).toBe(2);
    await collect();
    expect(countStored()).toBe(20);
  });

  it.each(DAMAGES)("removes nothing while a manifest is %s", async (_how, damage) => {
    const { digest } = await publish("image", BASE);
    await damage(heldManifestPath(dir, digest));
    await expect(collect()).rejects.toThrow();
    expect(store.packed.usage().problem).toContain(digest.slice("sha256:".length));
    store = await openPackingStore(root);
    await expect(collect()).rejects.toThrow();
    expect(countStored()).toBe(20);
  });

  it("keeps the chunks of images whose folders are on a disk that comes late", async () => {
    await publish("image", BASE);
    rmSync(join(root, "artifacts/sha256"), { recursive: true });
    store = await openPackingStore(root);
    await collect();
    expect(countStored()).toBe(20);
  });

  it("loses no chunk beside random conversions, removals and reads", async () => {
    const random = seededRandom(SEED);
    const pick = (count: number) => Math.floor(random() * count);
    let isOver = false;
    const collecting = (async () => {
      while (!isOver) await collect().then(() => nextTurn());
    })();
    const work = async (id: string) => {
      for (let round = 0; round < 12; round++) {
        const numbers = range(0, 6).map(() => pick(25));
        await publish(id, numbers);
        for (let turns = pick(30); turns > 0; turns--) await nextTurn();
        await expectImage(id, numbers);
        await store.remove(id);
      }
    };
    await Promise.all(["a", "b", "c"].map(work)).finally(() => (isOver = true));
    await collecting;
    await expect.poll(() => collect().then(() => listPacks(dir, "packs"))).toEqual([]);
  });
});

describe("damage", () => {
  it("to a shared chunk is found in each image, and one conversion repairs all", async () => {
    const images = [await publish("one", [...BASE, 30]), await publish("two", [...BASE, 31])];
    damageChunk(dir, nameOf(5));
    const checked = new Set<string>();
    for (const { digest } of images) {
      await expect(store.verify(digest, { checked })).rejects.toMatchObject({
        code: "artifact_corrupt",
        meta: { chunks: [4] },
      });
    }
    await expect(readArtifact(store, "two")).rejects.toThrow("chunk 4");
    await publish("one", [...BASE, 30]);
    for (const { digest } of images) await store.verify(digest);
    await expectImage("two", [...BASE, 31]);
  });

  it("that no scrub has found yet does not reach a new image", async () => {
    await publish("one", BASE);
    damageChunk(dir, nameOf(5));
    await publish("two", [5, 6]);
    await expectImage("two", [5, 6]);
    await expectImage("one", BASE);
  });

  it("to a record's checksum alone is found, and replaced by a conversion", async () => {
    const { digest } = await publish("one", BASE);
    const [first, second] = listStoredChunks(dir, "packs");
    const bytes = readFileSync(packPath(dir, first!.pack));
    for (const { offset } of [first!, second!]) bytes[offset]! ^= 1;
    writeFileSync(packPath(dir, first!.pack), bytes);
    await publish("two", [1]);
    await expect(store.verify(digest)).rejects.toMatchObject({ meta: { chunks: [1] } });
  });

  it("that came before the checksum is found by the scrub", async () => {
    const { digest } = await publish("one", BASE);
    const session = store.packed.begin();
    const writer = new PackWriter({ ...session.ticket, reuses: false });
    writer.put(Buffer.from(nameOf(5), "hex"), numberedChunks([6]));
    await session.add(writer.takeEntries());
    session.close();
    await store.verify(digest);
    // The scrub has gone back to the first copy.
    await expectImage("one", BASE);
  });

  it("is what a pack of the format without checksums counts as", async () => {
    const { digest } = await publish("image", BASE);
    const [pack] = listPacks(dir, "packs") as [number];
    const manifest = createManifest(numberedChunks(BASE));
    const lengths = Buffer.from(Uint32Array.of(CHUNK, CHUNK).buffer);
    const records = BASE.map((number, index) =>
      Buffer.concat([chunkHash(manifest, index), lengths, numberedChunks([number])]),
    );
    const header = Buffer.concat([Buffer.from("TCPACK01")], 40);
    writeFileSync(packPath(dir, pack), Buffer.concat([header, ...records]));
    const entries = records.map((record, n) =>
      encodeEntry(record, { pack, offset: 40 + n * record.length, length: record.length }),
    );
    const index = new PackIndex(dir);
    await index.put(Buffer.concat(entries), () => true);
    await index.close();
    store = await openPackingStore(root);
    await collect();
    await expect(store.verify(digest)).rejects.toMatchObject({ code: "artifact_corrupt" });
    await publish("image", BASE);
    await collect();
    await expectImage("image", BASE);
    expect(listPacks(dir, "packs")).not.toContain(pack);
  });

  it("is looked for once in a round, however many images share the chunks", async () => {
    const base = range(1, 257);
    const images = [await publish("one", [...base, 300]), await publish("two", [...base, 301])];
    let readBytes = 0;
    const pace = async (bytes: number) => void (readBytes += bytes);
    const checked = new Set<string>();
    for (const { digest } of images) await store.verify(digest, { pace, checked });
    expect(readBytes).toBe(258 * CHUNK);
  });

  it.each(DAMAGES)("that leaves the index %s loses nothing", async (_how, damage) => {
    for (const repair of ["collection", "scrub", "scrub after a restart"]) {
      const { digest } = await publish("image", BASE);
      const packs = listPacks(dir, "packs");
      await damage(packIndexPath(dir));
      if (repair.endsWith("restart")) store = await openPackingStore(root);
      await (repair === "collection" ? collect() : store.verify(digest));
      const reader = new ChunkReader(dir);
      expect(reader.read(Buffer.from(nameOf(1), "hex")), repair).toHaveLength(CHUNK);
      reader.close();
      await expectImage("image", BASE);
      expect(listPacks(dir, "packs")).toEqual(packs);
    }
  });

  it.each(DAMAGES)("that leaves a pack %s is repaired by a conversion", async (_how, damage) => {
    const { digest } = await publish("image", BASE);
    await damage(packPath(dir, listPacks(dir, "packs")[0]!));
    await expect(store.verify(digest)).rejects.toMatchObject({ code: "artifact_corrupt" });
    await publish("image", BASE);
    await store.verify(digest);
    await expectImage("image", BASE);
  });

  it("is repaired by a whole file too, as from a bundle", async () => {
    const { digest } = await publish("image", BASE);
    damageChunk(dir, nameOf(1));
    await expect(store.verify(digest)).rejects.toThrow();
    await publishWhole(store, "image", numberedChunks(BASE));
    expect(existsSync(heldManifestPath(dir, digest))).toBe(false);
    await store.verify(digest);
  });
});

describe("a whole file", () => {
  it("moves into packs and back, with its digest and its names", async () => {
    await publish("other", BASE);
    const { digest } = await publishWhole(store, "image", numberedChunks([...BASE, 0, 30]));
    const { path } = store.find("image")!;
    await store.packed.pack(digest, {});
    expect([countStored(), store.packed.hasFile(digest)]).toEqual([21, true]);
    await store.packed.dropFile(digest);
    expect([existsSync(path), store.find("image")?.isPacked]).toEqual([false, true]);
    await expectImage("image", [...BASE, 0, 30]);

    await store.packed.unpack(digest, {});
    store = await openPackingStore(root);
    expect(store.find("image")).toEqual({
      artifactId: "image",
      digest,
      path,
      sizeBytes: 22 * CHUNK,
    });
    expect(readFileSync(path).equals(numberedChunks([...BASE, 0, 30]))).toBe(true);
    await collect();
    expect(countStored()).toBe(20);
  });

  it("stays if its packs are lost before the file is dropped", async () => {
    const { digest } = await publishWhole(store, "image", numberedChunks(BASE));
    await store.packed.pack(digest, {});
    rmSync(join(dir, "packs"), { recursive: true });
    await store.packed.dropFile(digest);
    expect(store.find("image")?.isPacked).toBeUndefined();
    await expectImage("image", BASE);
  });
});
