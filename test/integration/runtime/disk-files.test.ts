/** The files of layered disks, written and read by QEMU's own tools. */
import { execFileSync, spawnSync } from "node:child_process";
import {
  existsSync,
  mkdtempSync,
  readFileSync,
  rmSync,
  statSync,
  truncateSync,
  writeFileSync,
} from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { expect, onTestFinished, test } from "vitest";
import { BINARIES } from "../../../scripts/lib/native.mjs";
import { listLayers, measureFiles, readDisk } from "../../../src/runtime/disk/disk-folder.ts";
import { parseFlatLayer, writeFlatLayer } from "../../../src/runtime/disk/disk-transfer.ts";
import { layerName } from "../../../src/runtime/disk/layer-file.ts";
import { commitMerge, prepareMerge } from "../../../src/runtime/disk/layer-merges.ts";
import { CLUSTER, emptyOverlay, writeOverlay } from "../../../src/runtime/disk/qcow2.ts";
import { sealOverlay } from "../../../src/runtime/disk/seal-overlay.ts";
import { volumeDisk } from "../../../src/runtime/disk/volume-images.ts";
import { errorText, type StoredFile } from "../../../src/domain/index.ts";
import {
  createDisks,
  damageText,
  diskIo,
  makeRawVolume,
  toQemuImage,
  writeToDisk,
} from "../../support/disks.ts";

const MIB = 1_048_576;
/** Has three tables, and ends within a cluster. */
const sizeBytes = (8_192 * 2 + 5) * CLUSTER - 512;
const { signal } = new AbortController();
const run = (...args: string[]) => execFileSync("qemu-img", args, { stdio: "pipe" }).toString();
const write = (cluster: number, pattern: number, length = CLUSTER) =>
  `write -P ${pattern} ${cluster * CLUSTER} ${length}`;

async function setUp() {
  const dir = mkdtempSync(join(tmpdir(), "tc-disk-files-"));
  onTestFinished(() => rmSync(dir, { recursive: true }));
  const { disks, content } = createDisks(dir);
  const at = (name: string) => volumeDisk(join(dir, name));
  const disk = at("disk");
  await disks.replace(disk, { sizeBytes, files: [] });
  const save = async (...commands: string[]) => {
    await writeToDisk(disks, disk, ...commands);
    await disks.seal(disk);
  };
  const merge = async (location = disk, beforeCommit?: () => Promise<void>) => {
    const scratchDir = join(dir, disks.newId());
    const made = await prepareMerge(disks, location, {
      scratchDir,
      withSpace: (_, work) => work(),
      signal,
    });
    await beforeCommit?.();
    await commitMerge(disks, location, made!);
    rmSync(scratchDir, { recursive: true });
  };
  const files = (location = disk) => readDisk(location).files;
  return { dir, disks, content, disk, at, save, merge, files };
}

test("an empty overlay is valid at any size that its tables allow", async () => {
  const path = join((await setUp()).dir, "large");
  await writeOverlay(path, 4 * 2 ** 40);
  expect(run("check", toQemuImage([{ path, kind: "overlay" }]))).toContain("No errors were found");
  expect(() => emptyOverlay(5 * 2 ** 40)).toThrow(RangeError);
});

test("sealing keeps the overlay's file, names it by its digest, and drops an empty overlay", async () => {
  const { disks, disk, files, content } = await setUp();
  await writeToDisk(disks, disk, write(3, 1));
  const [overlay] = files();
  const { ino } = statSync(overlay!.path);
  const interrupted = await sealOverlay(diskIo, overlay!, sizeBytes);
  await writeToDisk(disks, disk, "flush");
  await disks.seal(disk);
  const { digest } = await diskIo.readManifest(files()[0]!.path);
  expect(files()).toMatchObject([{ name: layerName(digest) }]);
  expect([interrupted?.digest, statSync(content.find(digest)!.path).ino]).toEqual([digest, ino]);
});

test("equal data of two owners gives different layers", async () => {
  const both = [await setUp(), await setUp()];
  for (const { save } of both) await save(write(3, 1));
  expect(new Set(both.map(({ files }) => files()[0]?.name)).size).toBe(2);
});

test("a merge shows the topmost layer of each cluster, and forks share its result", async () => {
  const { dir, disks, disk, at, save, merge, files } = await setUp();
  await save(...[0, 1, 2, 40, 8_191, 8_192, 9_000].map((cluster, n) => write(cluster, n + 1)));
  await save(`write -P 8 ${sizeBytes - 4_096} 4096`);
  await save(...[1, 3, 8_192].map((cluster, n) => write(cluster, n + 11, 4_096)));
  await save(`write -z -u ${2 * CLUSTER} ${CLUSTER}`);
  await disks.copySealed(disk, at("fork"));
  await merge();
  expect(files()).toHaveLength(1);
  expect(run("check", toQemuImage(files()))).toContain("No errors were found");
  expect(run("compare", toQemuImage(files()), toQemuImage(files(at("fork"))))).toContain(
    "identical",
  );

  await merge(at("fork"));
  expect(statSync(files(at("fork"))[0]!.path).ino).toBe(statSync(files()[0]!.path).ino);

  // A flat disk, as 0.2.0 has left it.
  await makeRawVolume(disks, join(dir, "fork"));
  expect(run("compare", "-F", "raw", toQemuImage(files()), join(dir, "fork"))).toContain(
    "identical",
  );
  expect(statSync(join(dir, "fork"))).toMatchObject({ size: sizeBytes });
  await disks.seal(at("fork"));
  expect(run("compare", toQemuImage(files()), toQemuImage(files(at("fork"))))).toContain(
    "identical",
  );
  expect([existsSync(join(dir, "fork")), measureFiles(files(at("fork"))) < 2 * MIB]).toEqual([
    false,
    true,
  ]);
});

test("a merge frees discarded space, but not after a rollback has made the data visible again", async () => {
  const { disks, disk, content, at, save, merge, files } = await setUp();
  await save(write(0, 1, 12 * MIB));
  await disks.copySealed(disk, at("before"));
  await save(`discard ${MIB} ${11 * MIB}`);
  await merge(disk, () => disks.copySealed(at("before"), disk));
  expect(run("compare", toQemuImage(files()), toQemuImage(files(at("before"))))).toContain(
    "identical",
  );

  await save(`discard ${MIB} ${11 * MIB}`);
  await merge();
  expect(measureFiles(files())).toBeLessThan(2 * MIB);
  expect(await content.collect()).toBeLessThan(MIB);
  await disks.remove(at("before"));
  expect(await content.collect()).toBeGreaterThan(12 * MIB);
  await disks.check(disk);
});

test("a changed byte in any chunk of a layer gives an error, or the right data", async () => {
  const { dir, disks, disk, save, files, content } = await setUp();
  await save(write(1, 65, 2 * CLUSTER));
  const [{ path, digest }] = listLayers(readDisk(disk)) as [StoredFile];
  const intact = readFileSync(path);
  const env = { ...process.env, LD_PRELOAD: BINARIES["open-shim"].path };
  const read = () =>
    spawnSync(
      "qemu-io",
      ["-r", "-c", `readv -P 65 ${CLUSTER + 512} 512 ${CLUSTER}`, toQemuImage(files())],
      { env, encoding: "utf8" },
    );
  expect(read()).toMatchObject({ status: 0 });
  const statuses: unknown[] = [];
  for (let at = 14; at < intact.length; at += CLUSTER) {
    writeFileSync(path, Buffer.from(intact).fill(0x7f, at, at + 1));
    const { status, stdout } = read();
    expect(stdout).not.toContain("Pattern verification failed");
    statuses.push(status);
    await expect(writeFlatLayer(disks, disk, join(dir, "flat"))).rejects.toThrow(
      "does not match its digest",
    );
  }
  // Only the block of reference counts is never read.
  expect(statuses.filter((status) => status === 0).length).toBeLessThanOrEqual(1);
  expect(content.isSuspect(digest)).toBe(true);
  for (const bytes of [
    intact.subarray(0, -1),
    intact.subarray(0, 6 * CLUSTER),
    Buffer.alloc(intact.length),
  ]) {
    writeFileSync(path, bytes);
    expect(read().status).not.toBe(0);
    await expect(disks.check(disk)).rejects.toThrow("is cut short or damaged");
  }
});

test("a merge does not hide damage under a new digest, and an import trusts no hashes", async () => {
  const { save, merge, files } = await setUp();
  for (const cluster of [1, 2, 3, 4]) await save(write(cluster, 64 + cluster));
  const file = { name: "disk.qcow2", path: files()[0]!.path };
  expect(await parseFlatLayer(diskIo, file, sizeBytes)).toMatchObject({ kind: "layer" });
  await damageText(files(), "DDDD");
  await expect(merge()).rejects.toThrow("does not match its digest");
  expect(await parseFlatLayer(diskIo, file, sizeBytes)).toMatchObject({ kind: "qcow2" });
});

test("an overlay that lacks a cluster is sealed only after a power cut", async () => {
  const { disks, disk, files } = await setUp();
  await writeToDisk(disks, disk, write(5, 1), write(9_000, 2));
  const { path } = files()[0]!;
  truncateSync(path, statSync(path).size - CLUSTER);
  await expect(disks.seal(disk)).rejects.toThrow("is cut short");
  await disks.update(disk, (now) => ({
    ...now,
    files: now.files.map((one) => ({ ...one, boot: "earlier" })),
  }));
  await disks.seal(disk);
  const reads = [write(5, 1), write(9_000, 0)].flatMap((one) => [
    "-c",
    one.replace("write", "read"),
  ]);
  expect(spawnSync("qemu-io", ["-r", ...reads, toQemuImage(files())]).status).toBe(0);
});

test("files of other formats and sizes are refused", async () => {
  const path = join((await setUp()).dir, "other");
  const parse = (bytes: number) =>
    parseFlatLayer(diskIo, { name: "", path }, bytes).catch(errorText);
  run("create", "-q", "-f", "qcow2", "-o", "cluster_size=4096", path, "1M");
  expect(await parse(MIB)).toMatch(/other is damaged: .*not an overlay/);
  await writeOverlay(path, 2 * MIB);
  expect(await parse(MIB)).toMatch(/larger than its disk/);
  expect(await parse(3 * MIB)).toMatch(/another size/);
});
