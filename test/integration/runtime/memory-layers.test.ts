/** Real guests whose memory is saved as a base and a layer. */
import * as fs from "node:fs";
import { basename, join } from "node:path";
import { expect, test } from "vitest";
import { PAGE_BYTES, readSavedMemory } from "../../../src/runtime/memory/saved-memory.ts";
import { readDroppedPages } from "../../../src/runtime/qemu/memory/layer-plan.ts";
import { readMaps } from "../../../src/runtime/qemu/process/process-maps.ts";
import { backingFile } from "../../../src/runtime/vm/folders/vm-folder.ts";
import { copySparse } from "../../../src/system/files/file-copy.ts";
import { readStart } from "../../support/disks.ts";
import { errorText } from "../../../src/domain/index.ts";
import { listDiskFiles } from "../../support/disks.ts";
import { fetchState } from "../../support/guest.ts";
import { shareGuests } from "./guests.ts";
import {
  fillMemory,
  fork,
  freeMemory,
  MIB,
  pause,
  readDigests,
  resume,
  sumMemory,
} from "./saved-guests.ts";
import { scaled } from "../../support/time-scale.ts";

const on = shareGuests();
const templateFiles = () =>
  ["memory", ...listDiskFiles(on.template.dir).map(({ name }) => `disk/${name}`), "state"].map(
    (name) => join(on.template.dir, name),
  );

test("a pause writes what has changed, and forks of forks share it", async () => {
  const before = await readDigests(templateFiles());
  await on.restore("one");
  const idle = await pause(on, "one");
  expect(idle.bytes).toBeLessThan(10 * MIB);
  expect(idle.layer?.fullDigest).toBe(before[0]);
  expect(fs.statSync(idle.fullPath).ino).toBe(fs.statSync(templateFiles()[0]!).ino);

  await resume(on, "one");
  const sum = await fillMemory(on, "one", 16);
  const { bytes: estimate } = await on.driver.measureSave!("one");
  const [large] = (await pause(on, "one")).packs;
  expect(large?.bytes).toBeGreaterThan(16 * MIB);
  const { diskBytes } = await on.driver.measure!("one");
  expect(diskBytes).toBeGreaterThan(large!.bytes);
  expect(diskBytes).toBeLessThan(estimate);
  expect(estimate).toBeLessThan(diskBytes + 16 * MIB);

  await resume(on, "one");
  await fork(on, "one", "child");
  const [grandchild] = await fork(on, "child", "grandchild");
  expect(await sumMemory(on, "grandchild")).toBe(sum);
  const mapped = readMaps(grandchild!.pid!)
    .filter(({ inode }) => inode === BigInt(large!.ino))
    .reduce((total, { bytes }) => total + bytes, 0);
  expect(mapped).toBeGreaterThan(16 * MIB);
  const last = await pause(on, "grandchild");
  expect(last.packs[0]?.ino).toBe(large!.ino);
  expect(last.bytes - large!.bytes).toBeLessThan(10 * MIB);
  // The others may go, and leave the pack to this sandbox alone.
  expect((await on.driver.measure!("grandchild")).diskBytes).toBeGreaterThan(last.bytes);
  expect(await readDigests(templateFiles())).toEqual(before);
  await on.driver.remove("grandchild");
});

test("memory that the guest frees leaves its next layer, and changes no shared file", async () => {
  await on.restore("frees");
  await fillMemory(on, "frees", 24);
  const used = await pause(on, "frees");
  await resume(on, "frees");
  const dir = on.sandboxDir("frees");
  const memory = await readSavedMemory(dir, backingFile);
  const shared = [memory.fullPath, ...memory.packPaths];
  const before = await readDigests(shared);
  await freeMemory(on, "frees");
  const droppedInLayer = async () => {
    const dropped = await readDroppedPages(dir, memory);
    const pages = used.layer!.runs.map(({ page, count }) => dropped.subarray(page, page + count));
    return Buffer.concat(pages).filter(Boolean).length * PAGE_BYTES;
  };
  await expect.poll(droppedInLayer, { timeout: scaled(120_000) }).toBeGreaterThan(18 * MIB);
  expect(await readDigests(shared)).toEqual(before);
  expect((await pause(on, "frees")).bytes).toBeLessThan(used.bytes - 12 * MIB);
  await resume(on, "frees");
  const sum = await fillMemory(on, "frees", 24);
  await fork(on, "frees", "reuses");
  expect(await sumMemory(on, "reuses")).toBe(sum);
});

test("a damaged layer or another base is refused, and the sandbox stays paused", async () => {
  await fetchState(await on.restore("two"), "kept");
  const { fullPath, packPaths } = await pause(on, "two");
  const index = join(on.sandboxDir("two"), "paused/memory.layer");
  for (const path of [packPaths[0]!, index, fullPath]) {
    const byte = (await readStart(path, 201))[200] ?? 0;
    fs.renameSync(path, join(on.short, "intact"));
    await copySparse(join(on.short, "intact"), path);
    const file = await fs.promises.open(path, "r+");
    await file.write(Uint8Array.of(byte ^ 1), 0, 1, 200).finally(() => file.close());
    const refusal = await resume(on, "two").catch((error: unknown) => error);
    expect(refusal).toMatchObject({ code: "restore_failed" });
    expect(errorText(refusal)).toContain(`${basename(path)} is damaged`);
    expect(await on.processes()).toEqual([]);
    fs.renameSync(join(on.short, "intact"), path);
  }
  expect((await fetchState(await resume(on, "two"))).note).toBe("kept");
});

test("a layer outlives its template, and is exported as one file that leaves nothing behind", async () => {
  // A template with files of its own, so that nothing else keeps them.
  const exported = await on.driver.exportSnapshot(on.template);
  const files = exported.files.map(({ name }) => ({ name, path: join(on.short, name) }));
  for (const { name, path } of exported.files) await copySparse(path, join(on.short, name));
  await exported.release?.();
  const { versions } = on.template;
  const input = { ...on.bootOf("own", on.guest), ...exported, versions, files };
  const template = await on.driver.importSnapshot(input);
  for (const { path } of files) fs.rmSync(path);
  await fetchState(await on.restore("three", template), "alone");
  const snapshot = await on.take("three", "layered");
  expect(snapshot.bytes).toBeLessThan(template.bytes / 4);
  await on.driver.remove("three");
  await on.driver.removeSnapshot(template);
  expect(fs.statSync(join(snapshot.dir, "memory.base")).nlink).toBe(1);
  expect(await on.driver.verifySnapshot(snapshot)).toBeUndefined();

  const { release, ...whole } = await on.driver.exportSnapshot(snapshot);
  expect(await on.driver.reap()).toEqual([]);
  const full = on.keep(await on.driver.importSnapshot({ ...input, ...whole }));
  await release?.();
  expect(on.listSandboxFolders()).toEqual([]);
  for (const [id, from] of Object.entries({ layered: snapshot, full })) {
    expect((await fetchState(await on.restore(id, from))).note).toBe("alone");
  }
});
