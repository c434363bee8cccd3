import { execFileSync } from "node:child_process";
import { createHash, randomBytes } from "node:crypto";
import {
  mkdtempSync,
  readFileSync,
  readdirSync,
  rmSync,
  statSync,
  truncateSync,
  writeFileSync,
} from "node:fs";
import { link, mkdir, open, rename, symlink, writeFile } from "node:fs/promises";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { pathToFileURL } from "node:url";
import type { Worker } from "node:worker_threads";
import { afterAll, beforeAll, describe, expect, it } from "vitest";
import { createBulk } from "../../src/system/bulk/bulk.ts";
import { readManifest } from "../../src/system/bulk/file-manifest.ts";
import { sumFile } from "../../src/system/bulk/file-sum.ts";
import { createRootfsDriver } from "../../src/runtime/rootfs/driver.ts";
import { CHUNK_SIZE_BYTES, encodeChunkManifest, type Clock } from "../../src/domain/index.ts";
import { openArtifactStore } from "../../src/storage/index.ts";
import { compileSource } from "../support/compile.ts";
import { hashedHere } from "../support/hashed.ts";
import { realClock } from "../support/real-clock.ts";
import { recordedLog, createSidecar, waitFor } from "../support/storage.ts";

const compiled = await compileSource("system/bulk/bulk-thread.ts");
const dir = mkdtempSync(join(tmpdir(), "tc-bulk-"));
const path = join(dir, "file");
/** Data, a hole, data, and an end within a chunk. */
const SIZE = 40 * 1024 * 1024 + 100;
const bulk = createBulk(realClock, compiled.entry);

beforeAll(async () => {
  const file = await open(path, "w");
  for (const at of [0, 24 * 1024 * 1024])
    await file.write(randomBytes(16 * 1024 * 1024), 0, null, at);
  await file.truncate(SIZE);
  await file.close();
});
afterAll(async () => {
  await compiled.remove();
  rmSync(dir, { recursive: true, force: true });
});

const hashedBytes = async (work: () => Promise<unknown>): Promise<number> =>
  (await hashedHere(work)).reduce((sum, length) => sum + length, 0);

describe("files are read and hashed in a separate thread", () => {
  it("with the same result as in the main thread, as a whole and in parts", async () => {
    const here = await readManifest(path);
    expect(await bulk.readManifest(path)).toEqual(here);
    const stretch = { start: 10 * CHUNK_SIZE_BYTES, sizeBytes: 3 * CHUNK_SIZE_BYTES };
    const { manifest } = await bulk.readManifest(path, stretch);
    expect(manifest.hashes).toEqual(here.manifest.hashes.slice(10 * 32, 13 * 32));
    const end = await bulk.readManifest(path, { start: SIZE - 100, sizeBytes: SIZE });
    expect(end.manifest.sizeBytes).toBe(100);
    // Hashing in this thread shows in the count that the tests below use.
    expect(await hashedBytes(() => readManifest(path))).toBeGreaterThan(32 * 1024 * 1024);
  });

  it("for the sum of a whole file, as other programs compute it", async () => {
    const sum = createHash("sha256").update(readFileSync(path)).digest("hex");
    expect(await sumFile(path)).toBe(sum);
    expect(await hashedBytes(async () => expect(await bulk.sumFile(path)).toBe(sum))).toBe(0);
    await expect(bulk.sumFile(join(dir, "none"))).rejects.toThrow("ENOENT");
  });

  it("by the scrub, by a resumed download, and for the files of a snapshot", async () => {
    const { manifest, digest } = await bulk.readManifest(path);
    const encodedBytes = encodeChunkManifest(manifest).length;
    const roots = { dir: join(dir, "artifacts"), workDir: join(dir, "work") };
    const openStore = () => openArtifactStore({ ...roots, log: recordedLog(), ...bulk });
    const { artifact } = createSidecar("rfs-1", manifest);
    const partial = join(roots.dir, "partial", digest.slice(7));
    await mkdir(partial, { recursive: true });
    await rename(path, join(partial, "rootfs.ext4"));
    await writeFile(join(partial, "chunks.bin"), encodeChunkManifest(manifest));
    const claimed = Buffer.alloc(Math.ceil(manifest.hashes.length / 32 / 8), 255);
    await writeFile(join(partial, "have.bin"), claimed);
    const store = await openStore();
    const driver = createRootfsDriver({ sandboxesDir: dir, clock: realClock, ...bulk });
    const hashed = await hashedBytes(async () => {
      const opened = await store.openPartial(artifact, manifest);
      expect(opened.have.isFull).toBe(true);
      const rootfsPath = (await opened.finish()).path;
      await store.verify(digest);
      const guest = { templateId: "t", rootfsPath, dir: join(dir, "templates/t") } as never;
      const snapshot = await driver.makeSnapshot(guest, {});
      const flat = await driver.flattenSnapshot({ snapshot, to: path });
      expect(flat.rootfs.digest).toBe(digest);
    });
    // Only the list of hashes, which the main thread handles when it opens and publishes the file.
    expect(hashed).toBeLessThanOrEqual(4 * encodedBytes);
  });

  it("until it is aborted, without an effect on other work", async () => {
    const stop = new AbortController();
    const stopped = bulk.readManifest(path, { signal: stop.signal });
    const other = bulk.readManifest(path);
    stop.abort(new Error("enough"));
    await expect(stopped).rejects.toThrow("enough");
    expect((await other).manifest.sizeBytes).toBe(SIZE);
    await expect(bulk.readManifest(join(dir, "none"))).rejects.toThrow("no such file");
  });
});

describe("the thread", () => {
  it("starts with the first job, ends after a while without jobs, and starts again", async () => {
    const started: Worker[] = [];
    const onWorker = (worker: Worker) => void started.push(worker);
    process.on("worker", onWorker);
    const waiting = new Set<() => void>();
    const clock: Pick<Clock, "after"> = {
      after(_ms, callback) {
        waiting.add(callback);
        return { cancel: () => waiting.delete(callback) };
      },
    };
    const own = createBulk(clock as Clock, compiled.entry);
    expect(started.length).toBe(0);
    await Promise.all([own.readManifest(path), own.readManifest(path)]);
    await own.readManifest(path);
    expect([started.length, waiting.size]).toEqual([1, 1]);
    const ended = new Promise((resolve) => started[0]?.once("exit", resolve));
    for (const callback of waiting) callback();
    await ended;
    await own.readManifest(path);
    expect(started.length).toBe(2);
    process.off("worker", onWorker);
  });

  it("stops reading when its task is aborted", async () => {
    const huge = join(dir, "huge");
    writeFileSync(huge, "");
    truncateSync(huge, 2 ** 40);
    const isOpen = () =>
      readdirSync("/proc/self/fd").some(
        (fd) => statSync(`/proc/self/fd/${fd}`, { throwIfNoEntry: false })?.size === 2 ** 40,
      );
    const stop = new AbortController();
    const reading = bulk.sumFile(huge, { signal: stop.signal });
    await waitFor(async () => isOpen());
    stop.abort();
    await expect(reading).rejects.toBe(stop.signal.reason);
    await waitFor(async () => !isOpen());
  });

  it("reports when it dies during a job; the next job gets a new thread", async () => {
    const buggy = join(dir, "buggy.mjs");
    writeFileSync(buggy, "throw new TypeError('a bug');");
    const own = createBulk(realClock, pathToFileURL(buggy));
    for (let i = 0; i < 2; i++) {
      const failed = { code: "internal", cause: { message: "a bug" } };
      await expect(own.readManifest(path)).rejects.toMatchObject(failed);
    }
  });
});

it("folders are measured as du does, and each file counts for one group", async () => {
  const root = join(dir, "measured");
  const at = (name: string) => join(root, name);
  for (const name of ["first/inner", "second", "../elsewhere"])
    await mkdir(at(name), { recursive: true });
  await link(path, at("first/sparse"));
  await link(path, at("second/link"));
  await symlink(at("../elsewhere"), at("moved"));
  await symlink(root, at("second/circle"));
  for (const name of ["first/inner/file", "moved/file", "loose"])
    await writeFile(at(name), randomBytes(100_000));
  await writeFile(Buffer.concat([Buffer.from(at("second/")), Buffer.from([0xff])]), "not UTF-8");
  const du = (...names: string[]) =>
    execFileSync("du", ["-s", "-B1", ...names], { cwd: root, encoding: "utf8" })
      .trim()
      .split("\n")
      .map((line) => Number.parseInt(line));
  const [inner, first, second, moved, rest] = du("first/inner", "first", "second", "moved/", ".");
  const groups = [["first"], ["second", "missing"], ["first/inner"], ["moved"], ["."]];
  expect(await bulk.measureFolders(groups.map((names) => names.map(at)))).toEqual({
    bytes: [first, second, inner, moved, rest],
  });
  await symlink("loop", at("loop"));
  expect(await bulk.measureFolders([[at("loop")]])).toEqual({
    bytes: [0],
    problem: expect.stringContaining("loop"),
  });
});
