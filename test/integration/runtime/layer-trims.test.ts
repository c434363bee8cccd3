/** Frees the deleted data of real layers: beside other work, in crashes, and on a full disk. */
import { execFileSync, spawnSync } from "node:child_process";
import { mkdtempSync, readdirSync, rmSync, statSync } from "node:fs";
import { open } from "node:fs/promises";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { setImmediate } from "node:timers/promises";
import { beforeAll, describe, expect, onTestFinished, test } from "vitest";
import { BINARIES } from "../../../scripts/lib/native.mjs";
import {
  isLayer,
  listLayers,
  measureFiles,
  readDisk,
} from "../../../src/runtime/disk/disk-folder.ts";
import { commitMerge, listTrims, prepareMerge } from "../../../src/runtime/disk/layer-merges.ts";
import { mergeToLayer } from "../../../src/runtime/disk/merge-files.ts";
import { MergeSpace, ignoreRefusal } from "../../../src/runtime/disk/merge-space.ts";
import { CLUSTER } from "../../../src/runtime/disk/qcow2.ts";
import { trimLayer } from "../../../src/runtime/disk/trim-layer.ts";
import { volumeDisk } from "../../../src/runtime/disk/volume-images.ts";
import { createDisks, diskIo, toQemuImage, writeToDisk } from "../../support/disks.ts";
import { SmallDisk } from "../../support/small-disk.ts";
import { failAtStep, interceptSteps, type Fault } from "../../support/step-faults.ts";

const MIB = 1_048_576;
const sizeBytes = 64 * MIB;
const { signal } = new AbortController();
const write = (pattern: number, mib: number, count: number) =>
  `write -P ${pattern} ${mib * MIB} ${count * MIB}`;
const discard = (mib: number, count: number) => `discard ${mib * MIB} ${count * MIB}`;
/** What `deleteMiddle` leaves. */
const CONTENT = [write(1, 0, 1), write(0, 1, 2), write(2, 3, 1), write(1, 4, 1)];

beforeAll(interceptSteps);

function makeFolder(): string {
  const dir = mkdtempSync(join(tmpdir(), "tc-layer-trims-"));
  onTestFinished(() => rmSync(dir, { recursive: true }));
  return dir;
}

async function setUp(dir = makeFolder()) {
  const { disks, content } = createDisks(dir);
  const at = (name: string) => volumeDisk(join(dir, name));
  const disk = at("disk");
  await disks.replace(disk, { sizeBytes, files: [] });
  const files = (location = disk) => readDisk(location).files;
  const save = async (...commands: string[]) => {
    await writeToDisk(disks, disk, ...commands);
    await disks.seal(disk);
  };
  const trim = async () => {
    for (const layers of await listTrims(disks, disk, "full"))
      await trimLayer(disks, disk, layers, signal);
  };
  const merge = async (space = new MergeSpace((_, work) => work())) => {
    const scratchDir = join(dir, disks.newId());
    const made = await prepareMerge(disks, disk, {
      scratchDir,
      withSpace: ({ bytes }, work) => space.run("a merge", bytes, work),
      signal,
    }).catch(ignoreRefusal);
    if (made !== undefined) await commitMerge(disks, disk, made);
    rmSync(scratchDir, { recursive: true });
  };
  const deleteMiddle = async () => {
    await save(write(1, 0, 5));
    await save(discard(1, 2), write(2, 3, 1));
  };
  /** Reads as a VM does, which verifies the layers. */
  const expectContent = (location = disk, commands = CONTENT) => {
    const reads = commands.flatMap((one) => ["-c", one.replace("write", "read")]);
    const env = { ...process.env, LD_PRELOAD: BINARIES["open-shim"].path };
    const image = toQemuImage(files(location));
    const { status, stdout } = spawnSync("qemu-io", ["-r", ...reads, image], { env });
    expect(status, String(stdout)).toBe(0);
  };
  const expectDigests = async (location = disk) => {
    expect(files(location).every(isLayer)).toBe(true);
    for (const { path, digest } of [...listLayers(readDisk(location)), ...content.list()])
      expect((await diskIo.readManifest(path)).digest).toBe(digest);
  };
  const usedMib = () => Math.floor(measureFiles(files().slice(-1)) / MIB);
  const helpers = { save, trim, merge, deleteMiddle, expectContent, expectDigests, usedMib };
  return { disks, content, disk, at, files, ...helpers };
}

test("a trim frees discarded and replaced data in the same file, under a new digest", async () => {
  const on = await setUp();
  await on.deleteMiddle();
  const { path, name } = on.files()[1]!;
  const { ino, size } = statSync(path);
  await on.trim();
  expect(on.usedMib()).toBe(2);
  expect(on.files()[1]?.name).not.toBe(name);
  expect(statSync(on.files()[1]!.path)).toMatchObject({ ino, size, nlink: 2 });
  on.expectContent();
  await on.expectDigests();
  expect(String(execFileSync("qemu-img", ["check", toQemuImage(on.files().slice(1))]))).toContain(
    "No errors were found",
  );
  expect(await listTrims(on.disks, on.disk, "full")).toEqual([]);
});

test("a deleted file of zeros is freed too, and a later merge keeps the holes", async () => {
  const on = await setUp();
  const clusters = Array.from({ length: 64 }, (_, n) => n * CLUSTER);
  await on.save(write(1, 0, 4), write(0, 4, 4));
  await on.save(discard(4, 4));
  await on.trim();
  expect([on.usedMib(), await listTrims(on.disks, on.disk, "full")]).toEqual([4, []]);
  await on.save(...clusters.filter((_, n) => n % 8 > 0).map((at) => `discard ${at} ${CLUSTER}`));
  await on.trim();
  const trimmed = on.files().slice(-1);
  await mergeToLayer(diskIo, { files: trimmed, sizeBytes, salt: "" }, `${on.disk.dir}.merged`);
  expect(measureFiles([{ path: `${on.disk.dir}.merged` }])).toBeLessThan(MIB);
  const copy = toQemuImage([{ path: `${on.disk.dir}.merged`, kind: "layer" }]);
  execFileSync("qemu-img", ["compare", copy, toQemuImage(trimmed)]);
});

test("a layer that has been shared since it was chosen stays as it is", async () => {
  const on = await setUp();
  await on.deleteMiddle();
  const [before, [layers]] = [on.files(), await listTrims(on.disks, on.disk, "full")];
  await on.disks.replace(on.at("snapshot"), { sizeBytes, files: before.slice(1) });
  expect(await trimLayer(on.disks, on.disk, layers!, signal)).toBeUndefined();
  expect([on.files(), await listTrims(on.disks, on.disk, "full")]).toEqual([before, []]);
  on.expectContent(on.at("snapshot"), [write(1, 0, 5)]);
  expect(on.content.list()).toHaveLength(2);
  await on.expectDigests();
});

test("a rollback to before the deletion ends a trim that was chosen", async () => {
  const on = await setUp();
  await on.deleteMiddle();
  const [layers] = await listTrims(on.disks, on.disk, "full");
  await on.disks.update(on.disk, ({ files }) => ({ sizeBytes, files: files.slice(1) }));
  expect(await trimLayer(on.disks, on.disk, layers!, signal)).toBeUndefined();
  on.expectContent(on.disk, [write(1, 0, 5)]);
});

test("a copy that is made during a trim has all layers", async () => {
  const on = await setUp();
  await on.deleteMiddle();
  const trimming = on.trim();
  while (on.files().every(isLayer)) await setImmediate();
  await Promise.all([on.disks.copySealed(on.disk, on.at("copy")), trimming]);
  expect(on.usedMib()).toBe(2);
  on.expectContent(on.at("copy"));
  await on.expectDigests(on.at("copy"));
});

test("a cluster that a table names twice, as after a power cut, stays while it is visible", async () => {
  const on = await setUp();
  await writeToDisk(on.disks, on.disk, write(1, 0, 5));
  const file = await open(on.files()[0]!.path, "r+");
  const { buffer: entry } = await file.read(Buffer.alloc(8), 0, 8, 4 * CLUSTER);
  await file.write(entry, 0, 8, 4 * CLUSTER + (MIB / CLUSTER) * 8).finally(() => file.close());
  await on.save(discard(1, 2), write(2, 3, 1));
  await on.trim();
  expect(on.usedMib()).toBe(2);
  on.expectContent();
});

describe.each<Fault>(["kill", "full disk"])("a %s at each step of a trim", (fault) => {
  test("loses nothing, and the next trim frees the space", async () => {
    let step = 0;
    for (let hasFailed = true; hasFailed; step++) {
      const on = await setUp();
      await on.deleteMiddle();
      const { size } = statSync(on.files()[1]!.path);
      hasFailed = await failAtStep(fault, step, on.trim);
      await on.disks.check(on.disk);
      on.expectContent();
      await on.disks.copySealed(on.disk, on.at("copy"));
      on.expectContent(on.at("copy"));
      await on.expectDigests(on.at("copy"));
      await on.disks.remove(on.at("copy"));
      await on.disks.update(on.disk, () => undefined);
      await on.trim();
      // A VM that has the file open finds its hashes by its size.
      expect([on.usedMib(), statSync(on.files()[1]!.path).size], `step ${step}`).toEqual([2, size]);
      await on.expectDigests();
      expect(readdirSync(join(on.disk.dir, "overlays"))).toEqual([]);
    }
    expect(step).toBeGreaterThan(10);
  });
});

test("a disk that fills during a merge keeps its layers, and a trim needs no such space", async () => {
  const small = await SmallDisk.make(64 * MIB);
  onTestFinished(() => small.remove());
  const on = await setUp(small.path);
  await on.save(write(1, 0, 32));
  await on.save(discard(16, 16));
  await small.fill(4 * MIB);
  const [before, space] = [on.files(), new MergeSpace((_, work) => work())];
  await on.merge(space);
  expect(on.files()).toEqual(before);
  expect(space.maxBytes).toBeLessThan(16 * MIB);
  expect(() => space.assertNoneWaits()).toThrow("a merge waits for 16.0 MiB of free space");
  await on.trim();
  expect(on.usedMib()).toBe(16);
  on.expectContent(on.disk, [write(1, 0, 16), write(0, 16, 16)]);
  await on.expectDigests();
});
