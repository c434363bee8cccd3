/** How the disk server reads real packs: runs of records, damage, and reading ahead of a guest. */
import { hash } from "node:crypto";
import { mkdtempSync, readFileSync, rmSync, truncateSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { beforeEach, describe, expect, onTestFinished, test, vi } from "vitest";
import { ReadAhead } from "../../../src/runtime/nbd/read-ahead.ts";
import { ReadBuffers } from "../../../src/runtime/nbd/read-buffers.ts";
import { RecordLocations } from "../../../src/runtime/nbd/record-locations.ts";
import { ServedImage } from "../../../src/runtime/nbd/served-image.ts";
import { StoredChunks } from "../../../src/runtime/nbd/stored-chunks.ts";
import { CHUNK_SIZE_BYTES as CHUNK, chunkHash, packPath } from "../../../src/domain/index.ts";
import { compactManifest } from "../../../src/formats/packs/compact-manifest.ts";
import { encodeEntry } from "../../../src/formats/packs/entries.ts";
import { MAX_RECORD_BYTES, encodeRecord } from "../../../src/formats/packs/pack-file.ts";
import { PackWriter } from "../../../src/formats/packs/pack-writer.ts";
import { PackStore } from "../../../src/storage/index.ts";
import { range } from "../../support/chunks.ts";
import { damageChunk, numberedChunks, putChunks } from "../../support/packs.ts";
import { createManifest, recordedLog } from "../../support/storage.ts";
import { scaled } from "../../support/time-scale.ts";

const POLL = { timeout: scaled(10_000), interval: 5 };
/** Chunk N of the image has the number N + 1. */
const IMAGE = numberedChunks(range(1, 101));
const MANIFEST = createManifest(IMAGE);
const hashOf = (index: number) => Buffer.from(chunkHash(MANIFEST, index));
const chunkOf = (index: number) => IMAGE.subarray(index * CHUNK, (index + 1) * CHUNK);

let dir: string;
let store: PackStore;
let stored: StoredChunks;
let buffers: ReadBuffers;

/** Writes a new pack, whose records replace earlier ones. */
async function storeChunks(indexes: readonly number[]): Promise<void> {
  const session = store.begin();
  const writer = new PackWriter(session.ticket);
  putChunks(writer, Buffer.concat(indexes.map(chunkOf)));
  await session.add(writer.takeEntries());
  session.close();
}

async function forget(indexes: readonly number[]): Promise<void> {
  const entries = indexes.map((index) => encodeEntry(hashOf(index), store.find(hashOf(index))!));
  await store.index.remove(Buffer.concat(entries));
}

beforeEach(async () => {
  const root = mkdtempSync(join(tmpdir(), "tc-reads-"));
  dir = join(root, "chunks");
  store = new PackStore({ dir, log: recordedLog() });
  stored = new StoredChunks(dir, new RecordLocations());
  buffers = new ReadBuffers();
  await storeChunks(range(0, 100));
  return async () => {
    await store.index.close();
    rmSync(root, { recursive: true });
  };
});

/** @returns the faults, by index */
async function findFaults(indexes: readonly number[]) {
  const chunks = await stored.read(indexes.map(hashOf), buffers.take(indexes.length));
  const faults = indexes.flatMap((index, n): [number, string][] => {
    const chunk = chunks[n]!;
    if (typeof chunk === "string") return [[index, chunk]];
    return chunk.equals(chunkOf(index)) ? [] : [[index, "wrong"]];
  });
  return Object.fromEntries(faults);
}

describe("records", () => {
  test("are found where an image has other chunks within a run, or no run at all", async () => {
    expect(await findFaults([0, 1, 2, 50, 4, 5, 6, 7])).toEqual({});
    expect(await findFaults([90, 20, 70, 21, 22, 60, 30])).toEqual({});
    await forget([51, 40]);
    expect(await findFaults([10, 11, 51, 13, 14, 15])).toEqual({ 51: "missing" });
    expect(await findFaults(range(40, 48))).toEqual({ 40: "missing" });
  });

  test("that another image imitates in its data are not served", async () => {
    const imitation = Buffer.alloc(MAX_RECORD_BYTES);
    encodeRecord(imitation, hashOf(2), Buffer.alloc(CHUNK, "x"));
    const headerBytes = MAX_RECORD_BYTES - CHUNK;
    // Behind a short record, the imitation begins in the middle of a chunk. A second short record
    // puts the last chunk where a whole run would have it.
    const shorts = [1_024, CHUNK - headerBytes - 1_024].map((length) => Buffer.alloc(length, "s"));
    const [first, second, third] = ["a", "b", "c"].map((fill) => Buffer.alloc(CHUNK, fill));
    const data = [chunkOf(0), shorts[0]!, first!, second!, third!, shorts[1]!, chunkOf(5)];
    const session = store.begin();
    const writer = new PackWriter(session.ticket);
    for (const chunk of data) writer.put(hash("sha256", chunk, "buffer"), chunk);
    await session.add(writer.takeEntries());
    session.close();
    const { pack, offset } = store.find(hashOf(0))!;
    expect(store.find(hashOf(5))).toMatchObject({ pack, offset: offset + 5 * MAX_RECORD_BYTES });
    const bytes = readFileSync(packPath(dir, pack));
    imitation.copy(bytes, offset + 2 * MAX_RECORD_BYTES);
    writeFileSync(packPath(dir, pack), bytes);
    expect(await findFaults(range(0, 6))).toEqual({});
  });

  test("are checked at every read, in each byte of the header and in the data", async () => {
    expect(await findFaults(range(0, 8))).toEqual({});
    const { pack, offset, length } = store.find(hashOf(3))!;
    truncateSync(packPath(dir, pack), offset + 2 * length);
    const intact = readFileSync(packPath(dir, pack));
    for (const at of [...range(0, length - CHUNK + 1), length - 1]) {
      const bytes = Buffer.from(intact);
      bytes[offset + at]! ^= 1;
      writeFileSync(packPath(dir, pack), bytes);
      expect(await findFaults(range(0, 5)), `byte ${at}`).toEqual({ 3: "damaged" });
    }
  });

  test("that are cut off are damaged, and their replacements are found", async () => {
    const { pack, offset } = store.find(hashOf(5))!;
    truncateSync(packPath(dir, pack), offset + 2);
    expect(await findFaults(range(0, 7))).toEqual({ 5: "damaged", 6: "damaged" });
    await storeChunks([6, 5]);
    expect(await findFaults(range(0, 7))).toEqual({});
  });

  test("are found again after they have moved", async () => {
    expect(await findFaults(range(0, 16))).toEqual({});
    const { pack } = store.find(hashOf(0))!;
    await storeChunks(range(0, 16).reverse());
    truncateSync(packPath(dir, pack));
    expect(await findFaults(range(0, 16))).toEqual({});
  });
});

describe("reading ahead", () => {
  // On a busy host, a guest of these tests could count as stopped.
  beforeEach(() => {
    vi.useFakeTimers({ toFake: ["setTimeout", "clearTimeout"] });
    return () => void vi.runOnlyPendingTimers().useRealTimers();
  });

  function startGuest() {
    const needs: unknown[] = [];
    const image = new ServedImage("", compactManifest(MANIFEST), stored, (one) => needs.push(one));
    const ahead = new ReadAhead(image, buffers);
    onTestFinished(() => ahead.stop());
    const take = (first: number, count: number) =>
      ahead.take({ offset: first * CHUNK, length: count * CHUNK });
    /** @returns those of the chunks that were read ahead */
    const read = async (first: number, count: number): Promise<number[]> => {
      const taken = take(first, count);
      const chunks = await taken.chunks;
      const found = range(first, first + count).filter((index) => chunks.has(index));
      for (const index of found) expect(chunks.get(index)!.equals(chunkOf(index))).toBe(true);
      taken.release();
      ahead.advance();
      return found;
    };
    return { ahead, needs, take, read };
  }

  function countSpareBuffers(): number {
    const taken: Buffer[] = [];
    for (let one; (one = buffers.takeSpare(1));) taken.push(one);
    for (const one of taken) buffers.giveBack(one);
    return taken.length;
  }

  test("begins after 2 MiB in sequence, and goes on to the end of the image", async () => {
    const { read } = startGuest();
    for (let first = 3; first < 35; first += 2) expect(await read(first, 2)).toEqual([]);
    for (let first = 35; first < 100; first += 5) {
      expect(await read(first, 5)).toEqual(range(first, first + 5));
    }
  });

  test("stays 2 MiB ahead, and ends when the guest jumps", async () => {
    const all = countSpareBuffers();
    const { read } = startGuest();
    await read(0, 32);
    expect(await read(32, 40)).toEqual(range(32, 64));
    await read(5, 1);
    expect(await read(72, 1)).toEqual([]);
    await expect.poll(countSpareBuffers, POLL).toBe(all);
  });

  test("leaves missing and damaged chunks to the guest's own request", async () => {
    await forget([32]);
    damageChunk(dir, hashOf(34).toString("hex"));
    const { read, needs } = startGuest();
    await read(0, 32);
    expect(await read(32, 4)).toEqual([33, 35]);
    await new Promise(setImmediate);
    expect(needs).toEqual([]);
  });

  test("has a limit for all guests, and gives back the memory of those that stop", async () => {
    const all = countSpareBuffers();
    const guests = range(0, all / 2 + 1).map(startGuest);
    await Promise.all(guests.map(({ read }) => read(0, 32)));
    const found = await Promise.all(guests.map(({ read }) => read(32, 1)));
    expect(found).toEqual([...range(0, all / 2).map(() => [32]), []]);
    vi.advanceTimersByTime(1_000);
    await expect.poll(countSpareBuffers, POLL).toBe(all);
  });

  test("keeps the chunks of a reply that is still being sent", async () => {
    const { ahead, read, take } = startGuest();
    await read(0, 32);
    const chunks = await take(32, 1).chunks;
    ahead.stop();
    const other = startGuest();
    await other.read(20, 32);
    for (const first of [52, 68, 84]) await other.read(first, 16);
    expect(chunks.get(32)!.equals(chunkOf(32))).toBe(true);
  });
});
