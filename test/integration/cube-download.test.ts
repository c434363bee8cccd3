/** Downloads root filesystems from a CubeSandbox service, and enlarges them. */
import { execFileSync } from "node:child_process";
import { mkdirSync } from "node:fs";
import { mkdtemp, readFile, rm, stat, writeFile } from "node:fs/promises";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { buffer } from "node:stream/consumers";
import { afterAll, beforeAll, beforeEach, expect, test } from "vitest";
import { downloadRootfs } from "../../src/cli/import-cubesandbox/download.ts";
import { readExt4, ensureFreeSpace } from "../../src/cli/import-cubesandbox/rootfs.ts";
import { openCubeService } from "../../src/cli/import-cubesandbox/service.ts";
import { realClock } from "../../src/system/clock.ts";
import { collectGarbage } from "../support/collect-garbage.ts";
import {
  createArtifact,
  startCubeService,
  type CubeArtifact,
  type CubeService,
} from "../support/cube-service.ts";
import { fakeClock } from "../support/source-ports.ts";

const MIB = 1024 ** 2;
const { signal } = new AbortController();
let dir: string;
let path: string;
let rootfs: CubeArtifact;
let service: CubeService;

beforeAll(async () => {
  dir = await mkdtemp(join(tmpdir(), "tc-cube-download-"));
  path = join(dir, "downloaded");
  mkdirSync(join(dir, "tree"));
  await writeFile(join(dir, "tree/file"), "content");
  const image = join(dir, "image");
  execFileSync("/sbin/mke2fs", ["-q", "-t", "ext4", "-d", join(dir, "tree"), image, "16M"]);
  rootfs = await createArtifact(image, "rfs-1");
  service = await startCubeService();
  service.artifacts.push(rootfs);
});
beforeEach(async () => {
  await rm(path, { force: true });
  service.downloads.length = 0;
});
afterAll(async () => {
  await service.stop();
  await rm(dir, { recursive: true });
});

const download = (change: object = {}, clock = realClock) =>
  downloadRootfs(
    openCubeService(service.url, signal),
    { ...rootfs, sizeBytes: rootfs.bytes.length, ...change },
    path,
    { clock, signal, say: () => undefined },
  );
const sizeBytes = async () => (await stat(path)).size;

test("a download continues where an earlier command ended, and has holes", async () => {
  await writeFile(path, rootfs.bytes.subarray(0, 3 * MIB));
  await download();
  expect(service.downloads).toEqual([3 * MIB]);
  expect((await readFile(path)).equals(rootfs.bytes)).toBe(true);
  expect((await stat(path)).blocks * 512).toBeLessThan(rootfs.bytes.length / 2);
  await download();
  expect(service.downloads).toHaveLength(1);
});

test("a response's body survives a garbage collection before it is read", async () => {
  const { body } = await openCubeService(service.url, signal).download(rootfs, 0, signal);
  await collectGarbage();
  expect((await buffer(body)).length).toBe(rootfs.bytes.length);
});

test("a download begins again where the service sends only whole files", async () => {
  service.hasRanges = false;
  service.breaks.push(5 * MIB);
  await download();
  service.hasRanges = true;
  expect(service.downloads).toEqual([0, 0]);
  expect((await readFile(path)).equals(rootfs.bytes)).toBe(true);
});

test("the rest of another download is replaced", async () => {
  await writeFile(path, Buffer.alloc(2 * MIB, "other"));
  await download();
  expect(service.downloads).toEqual([2 * MIB, 0]);
  expect((await readFile(path)).equals(rootfs.bytes)).toBe(true);
});

test("a file of another size is refused, and removed", async () => {
  await expect(download({ sizeBytes: 8 * MIB })).rejects.toThrow(/is larger than 8388608 bytes/);
  await expect(sizeBytes()).rejects.toThrow("ENOENT");
  await expect(download({ sizeBytes: 32 * MIB })).rejects.toThrow(/has only 16777216 bytes/);
  await expect(sizeBytes()).rejects.toThrow("ENOENT");
});

test("a connection that breaks again and again leaves what has come", async () => {
  service.breaks.push(MIB, MIB, MIB, MIB, MIB, MIB);
  // This clock skips the pauses between the attempts.
  await expect(download({}, fakeClock())).rejects.toThrow(/broke off at byte 1048576 of 16777216/);
  service.breaks.length = 0;
  expect(await sizeBytes()).toBe(MIB);
});

test("a root filesystem gets the free space of its writable layer, always with the same bytes", async () => {
  await download();
  const options = { env: process.env, signal };
  const copies = ["one", "two"].map((name) => join(dir, name));
  for (const copy of copies) {
    expect(await ensureFreeSpace(path, copy, 100 * MIB, options)).toEqual({ path: copy, note: "" });
  }
  const [one = "", two = ""] = copies;
  const { freeBytes } = await readExt4(one);
  expect(freeBytes).toBeGreaterThanOrEqual(100 * MIB);
  expect(freeBytes).toBeLessThan(120 * MIB);
  execFileSync("/sbin/e2fsck", ["-fn", one], { stdio: "pipe" });
  expect((await readFile(one)).equals(await readFile(two))).toBe(true);
  expect((await readFile(path)).equals(rootfs.bytes)).toBe(true);
  expect((await ensureFreeSpace(one, join(dir, "three"), 90 * MIB, options)).path).toBe(one);
});

test("a root filesystem that can't be enlarged is used as it is, with a note", async () => {
  await download();
  const full = await ensureFreeSpace(path, join(dir, "missing", "copy"), 64 * MIB, {
    env: {},
    signal,
  });
  expect(full).toEqual({
    path,
    note: expect.stringMatching(/^its guests can write only \d+ MiB: /),
  });
});
