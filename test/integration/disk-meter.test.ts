/** Reports of the disk meter about real file systems that accept no files. */
import { execFileSync } from "node:child_process";
import { mkdir, readdir, rm, writeFile } from "node:fs/promises";
import { join } from "node:path";
import { afterAll, beforeAll, expect, it } from "vitest";
import { createDiskMeter, type DiskMeter } from "../../src/daemon/control/disk/meter.ts";
import { STORAGE_THRESHOLDS } from "../../src/domain/index.ts";
import { realClock } from "../support/real-clock.ts";
import { SmallDisk } from "../support/small-disk.ts";

let disk: SmallDisk;
let meter: DiskMeter;
let retiredBytes = 0;

beforeAll(async () => {
  disk = await SmallDisk.make(4 * 1024 ** 2);
  meter = createDiskMeter({
    dir: disk.path,
    clock: realClock,
    thresholds: STORAGE_THRESHOLDS,
    retiredBytes: () => retiredBytes,
    counts: () => ({ volumes: 0, snapshots: 0 }),
  });
});
afterAll(() => disk.remove());

it("a file system without free inodes is unhealthy, even with free bytes", async () => {
  expect(await meter.measure()).toMatchObject({ mode: "healthy", last_error: "" });
  const many = join(disk.path, "many");
  await mkdir(many);
  const fill = async () => {
    for (let count = 0; ; count++) await writeFile(join(many, String(count)), "");
  };
  await expect(fill()).rejects.toMatchObject({ code: "ENOSPC" });
  const full = await meter.measure();
  expect(full).toMatchObject({ mode: "delete_only", inode_usage_pct: 100, write_error: "ENOSPC" });
  expect(full.usage_pct).toBeLessThan(50);
  await rm(many, { recursive: true });
  expect(await meter.measure()).toMatchObject({ mode: "healthy", last_error: "" });
});

it("packs that are about to go count for the last threshold, but refuse no snapshot", async () => {
  const { total_bytes, free_bytes } = await meter.measure();
  const pack = join(disk.path, "pack");
  const fillTo = (share: number) =>
    writeFile(pack, Buffer.alloc(Math.round(free_bytes - (1 - share) * total_bytes), 1));
  await fillTo(0.9);
  expect(await meter.measure()).toMatchObject({ mode: "reject", usage_pct: 90 });
  retiredBytes = total_bytes / 5;
  expect(await meter.measure()).toMatchObject({ mode: "warn", usage_pct: 90 });
  await fillTo(0.97);
  expect(await meter.measure()).toMatchObject({ mode: "delete_only" });
  await rm(pack);
});

it("a read-only file system is reported, and the trial leaves no file", async () => {
  execFileSync("mount", ["-o", "remount,ro", disk.path]);
  expect(await meter.measure()).toMatchObject({
    mode: "delete_only",
    write_error: "EROFS",
    last_error: "no file can be written: EROFS: read-only file system",
  });
  execFileSync("mount", ["-o", "remount,rw", disk.path]);
  expect(await meter.measure()).toMatchObject({ mode: "healthy", last_error: "" });
  expect(await readdir(disk.path)).toEqual(["lost+found"]);
});
