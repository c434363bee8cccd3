/** The disk server's threads on real packs and sockets, with this test in the place of QEMU. */
import { spawn } from "node:child_process";
import { hash, randomBytes } from "node:crypto";
import { once } from "node:events";
import { mkdirSync, mkdtempSync, rmSync, writeFileSync } from "node:fs";
import { createServer, type Socket } from "node:net";
import { tmpdir } from "node:os";
import { dirname, join } from "node:path";
import type { Worker } from "node:worker_threads";
import { beforeEach, expect, onTestFinished, test } from "vitest";
import { readCompactManifest } from "../../../src/runtime/nbd/read-manifest.ts";
import type { CompactManifest } from "../../../src/domain/core.ts";
import { DISK_SOCKET, type FromServer } from "../../../src/runtime/nbd/messages.ts";
import { ServingThreads } from "../../../src/runtime/nbd/serving-threads.ts";
import {
  CHUNK_SIZE_BYTES as CHUNK,
  chunkHash,
  chunkName,
  digestToHex,
  encodeChunkManifest,
  heldManifestPath,
  listDataChunks,
  wholeFilePath,
} from "../../../src/domain/index.ts";
import { encodeEntry } from "../../../src/formats/packs/entries.ts";
import { PackWriter } from "../../../src/formats/packs/pack-writer.ts";
import { writeManifestFile } from "../../../src/storage/chunks/manifest-file.ts";
import { PackStore } from "../../../src/storage/index.ts";
import { buildExecutable } from "../../support/build.ts";
import { clientFlags, option, request } from "../../support/nbd.ts";
import { damageChunk } from "../../support/packs.ts";
import { createManifest, recordedLog } from "../../support/storage.ts";
import { scaled } from "../../support/time-scale.ts";

const POLL = { timeout: scaled(10_000), interval: 5 };
const repeated = randomBytes(CHUNK);
/** Has every form of record, a page of the manifest with only holes, and a short last chunk. */
const IMAGE = Buffer.concat([
  randomBytes(20 * CHUNK),
  repeated,
  repeated,
  Buffer.concat([randomBytes(1_000)], CHUNK),
  Buffer.alloc(CHUNK, Buffer.concat([randomBytes(9)], 256)),
  Buffer.alloc(300 * CHUNK),
  randomBytes(50 * CHUNK + 4_096),
]);
const MANIFEST = createManifest(IMAGE);
const digest = `sha256:${hash("sha256", encodeChunkManifest(MANIFEST))}`;

let root: string;
let dir: string;
let store: PackStore;
let threads: ServingThreads;
let manifest: CompactManifest;
let workers: Worker[];
let reports: FromServer[];

async function storeChunks(indexes: readonly number[]): Promise<void> {
  const session = store.begin();
  const writer = new PackWriter(session.ticket);
  for (const n of indexes) {
    writer.put(chunkHash(MANIFEST, n), IMAGE.subarray(n * CHUNK, (n + 1) * CHUNK));
  }
  await session.add(writer.takeEntries());
  session.close();
}

beforeEach(async () => {
  const entry = join(dirname(await buildExecutable()), "../runtime/nbd/serving-thread.js");
  root = mkdtempSync(join(tmpdir(), "tc-disks-"));
  dir = join(root, "chunks");
  store = new PackStore({ dir, log: recordedLog() });
  await storeChunks(listDataChunks(MANIFEST));
  await writeManifestFile(heldManifestPath(dir, digest), MANIFEST);
  manifest = await readCompactManifest(dir, digest);
  [workers, reports] = [[], []];
  threads = new ServingThreads({ dir, entry, maxThreads: 2, report: (one) => reports.push(one) });
  const onWorker = (worker: Worker) => workers.push(worker);
  process.on("worker", onWorker);
  return async () => {
    process.off("worker", onWorker);
    await Promise.all(workers.map((worker) => worker.terminate()));
    await store.index.close();
    rmSync(root, { recursive: true });
  };
});

/** Lets the threads connect to a process, and negotiates as QEMU would. */
async function attachVm() {
  const cwd = mkdtempSync(join(root, "vm-"));
  const vm = spawn("cat", { cwd });
  const listener = createServer().listen(join(cwd, DISK_SOCKET));
  const guest = { pid: vm.pid!, startTicks: "", digest };
  const served = threads.serve(guest, manifest, (one) => reports.push(one));
  const [socket] = (await once(listener, "connection")) as [Socket];
  listener.close();
  onTestFinished(() => {
    socket.destroy();
    vm.kill();
  });
  let input = Buffer.alloc(0);
  socket.on("data", (bytes: Buffer) => (input = Buffer.concat([input, bytes])));
  const take = async (length: number): Promise<Buffer> => {
    while (input.length < length) await once(socket, "data");
    const bytes = input.subarray(0, length);
    input = input.subarray(length);
    return bytes;
  };
  socket.write(Buffer.concat([clientFlags(3), option(1, digestToHex(digest))]));
  await take(18 + 10);
  const expectRead = async (offset: number, length: number) => {
    socket.write(request(0, 1, offset, length));
    const reply = await take(16 + length);
    expect(reply.subarray(16).equals(IMAGE.subarray(offset, offset + length))).toBe(true);
  };
  return { guest, socket, served, take, expectRead };
}

/** The last of them is served by the second thread. */
const attachThree = async () => [await attachVm(), await attachVm(), await attachVm()] as const;
const listNeeds = () => reports.filter(({ kind }) => kind === "need");

test("every thread returns each range exactly, also from records that are known", async () => {
  const ranges = [
    [0, 64 * CHUNK],
    [4_096, 512],
    [CHUNK - 1, 2],
    [19 * CHUNK + 5, 6 * CHUNK],
    [22 * CHUNK + 900, 4_096],
    [23 * CHUNK + 256, 4_096],
    [200 * CHUNK, CHUNK],
    [IMAGE.length - 5 * CHUNK, 5 * CHUNK],
    [CHUNK, 0],
  ] as const;
  const vms = await attachThree();
  expect(workers).toHaveLength(1);
  const readAll = async ({ expectRead }: (typeof vms)[number]) => {
    for (const [offset, length] of [...ranges, ...ranges]) await expectRead(offset, length);
  };
  await Promise.all(vms.map(readAll));
  expect(listNeeds()).toEqual([]);
});

test("guests that read the whole disk in sequence get each byte, in requests of any size", async () => {
  const sizes = [16 * CHUNK, 2 * CHUNK + 4_096, 64 * CHUNK];
  const reads = (await attachThree()).map(async ({ expectRead }, n) => {
    for (let at = 0; at < IMAGE.length; at += sizes[n]!) {
      await expectRead(at, Math.min(sizes[n]!, IMAGE.length - at));
    }
  });
  await Promise.all(reads);
  expect(listNeeds()).toEqual([]);
});

test("a VM that sends many requests before it reads gets each reply whole", async () => {
  const { socket, take, expectRead } = await attachVm();
  const length = 4 * CHUNK;
  const offsetOf = (cookie: number) => (cookie % 4) * CHUNK + cookie;
  await expectRead(0, 8 * CHUNK);
  const cookies = Array.from({ length: 100 }, (_, cookie) => cookie);
  socket.write(Buffer.concat(cookies.map((one) => request(0, one, offsetOf(one), length))));
  const answered = new Set<number>();
  while (answered.size < cookies.length) {
    const reply = await take(16 + length);
    const cookie = Number(reply.readBigUInt64BE(8));
    const offset = offsetOf(cookie);
    expect(reply.subarray(16).equals(IMAGE.subarray(offset, offset + length))).toBe(true);
    answered.add(cookie);
  }
});

test("a damaged record among its neighbours is requested, and the read waits for it", async () => {
  damageChunk(dir, chunkName(MANIFEST, 5));
  const [, , { expectRead, guest }] = await attachThree();
  const reading = expectRead(0, 10 * CHUNK);
  await expect.poll(() => threads.poll(), { ...POLL, interval: 500 }).toEqual([guest]);
  expect(listNeeds()).toEqual([{ kind: "need", digest, indexes: [5], damaged: [5] }]);
  await storeChunks([5]);
  threads.onSupplied(digest, [5]);
  await reading;
});

test("an entry whose length is too large still finds its record, as in the daemon", async () => {
  const hash = chunkHash(MANIFEST, 5);
  await store.index.put(encodeEntry(hash, { ...store.find(hash)!, length: 2 ** 20 }), () => true);
  await (await attachVm()).expectRead(0, 10 * CHUNK);
  expect(listNeeds()).toEqual([]);
});

test("a node that has got the whole file reads that", async () => {
  rmSync(join(dir, "packs"), { recursive: true });
  mkdirSync(dirname(wholeFilePath(dir, digest)), { recursive: true });
  writeFileSync(wholeFilePath(dir, digest), IMAGE);
  const { expectRead } = await attachVm();
  await expectRead(100, 30 * CHUNK);
  await expectRead(IMAGE.length - CHUNK, CHUNK);
  expect(listNeeds()).toEqual([]);
});

test("a thread's death ends only its own connections, and the next one is served", async () => {
  const [first, , third] = await attachThree();
  const closed = once(third.socket, "close");
  await workers[0]!.terminate();
  await Promise.all([third.served, closed]);
  expect(reports).toContainEqual(
    expect.objectContaining({ kind: "problem", pid: third.guest.pid }),
  );
  await first.expectRead(0, CHUNK);
  await (await attachVm()).expectRead(0, CHUNK);
});

test("a thread that does not respond is ended", async () => {
  const [first, , third] = await attachThree();
  // No response arrives within one turn.
  for (let n = 0; n < 50; n++) threads.poll();
  await Promise.all([third.served, once(workers[0]!, "exit")]);
  await first.expectRead(0, CHUNK);
});

test("one guest needs no second thread, and that thread ends after its guests", async () => {
  await attachVm();
  expect(workers).toEqual([]);
  for (const { socket, served } of [await attachVm(), await attachVm()]) {
    socket.destroy();
    await served;
  }
  const hasEnded = () => threads.poll() && workers[0]!.threadId === -1;
  await expect.poll(hasEnded, POLL).toBe(true);
});

test("a manifest that does not have its digest is refused", async () => {
  await writeManifestFile(heldManifestPath(dir, digest), createManifest(randomBytes(CHUNK)));
  await expect(readCompactManifest(dir, digest)).rejects.toThrow("its manifest is damaged");
});
