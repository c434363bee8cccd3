/** The memory files that VMs share, under a program that treats them as QEMU does. */
import { execFileSync, spawn } from "node:child_process";
import * as fs from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { createInterface } from "node:readline";
import type { Duplex } from "node:stream";
import { afterAll, beforeAll, expect, onTestFinished, test } from "vitest";
import { readManifest } from "../../../src/system/bulk/file-manifest.ts";
import { realClock } from "../../../src/system/clock.ts";
import { writeLayer } from "../../../src/runtime/memory/layer-writer.ts";
import { DigestCache } from "../../../src/runtime/memory/digest-cache.ts";
import { MemoryDigests } from "../../../src/runtime/memory/memory-digests.ts";
import {
  PAGE_BYTES,
  readSavedMemory,
  type SavedMemory,
} from "../../../src/runtime/memory/saved-memory.ts";
import { VM_FILES } from "../../../src/runtime/qemu/command.ts";
import { ProcessMemory } from "../../../src/runtime/qemu/memory/guest-memory.ts";
import {
  assertLayerMapped,
  readDroppedPages,
  writePlan,
} from "../../../src/runtime/qemu/memory/layer-plan.ts";
import { assertReadOnly } from "../../../src/runtime/qemu/process/shared-files.ts";
import { spawnVm } from "../../../src/runtime/qemu/process/vm-process.ts";
import { WrittenPages } from "../../../src/runtime/qemu/memory/written-pages.ts";
import { endProcess } from "../../../src/system/processes/process-id.ts";

const root = fs.mkdtempSync(join(tmpdir(), "tc-shared-"));
const PROBE = join(root, "qemu/bin/probe");
const [IN_FULL_MEMORY, IN_LAYER, WRITTEN] = [1, 2, 255];
/** More than are mapped, so that the last ones are copied. */
const RUNS = 4_200;
const digests = new MemoryDigests(readManifest, new DigestCache(realClock));
const newFolder = () => fs.mkdtempSync(join(root, "folder-"));
let full: SavedMemory;
let layered: SavedMemory;

beforeAll(async () => {
  fs.mkdirSync(join(root, "qemu/bin"), { recursive: true });
  const source = join(import.meta.dirname, "../../fixtures/confinement/memory-probe.c");
  execFileSync("gcc", ["-D_FILE_OFFSET_BITS=64", "-o", PROBE, source]);
  fs.writeFileSync(join(root, "memory"), Buffer.alloc(8 * PAGE_BYTES, IN_FULL_MEMORY));
  fs.truncateSync(join(root, "memory"), 2 * RUNS * PAGE_BYTES);
  full = await readSavedMemory(root);
  const runs = Array.from({ length: RUNS }, (_, at) => ({ page: 2 * at + 1, count: 1 }));
  const written = { runs, read: (_: number, into: Buffer) => void into.fill(IN_LAYER) };
  const to = newFolder();
  await writeLayer({ from: full, written, to, digests });
  layered = await readSavedMemory(to);
});
afterAll(() => fs.rmSync(root, { recursive: true }));

/** @returns a function that sends commands, and gives the first byte of each one's page */
function talkTo(channel: Duplex) {
  const lines = createInterface({ input: channel })[Symbol.asyncIterator]();
  return async (...commands: string[]) => {
    channel.write(commands.map((command) => `${command}\n`).join(""));
    const results = [];
    while (results.length < commands.length) results.push(Number((await lines.next()).value));
    return results;
  };
}

async function launch({ fullPath, layer, packPaths }: SavedMemory, { hasPlan = true } = {}) {
  const cwd = newFolder();
  await writePlan(cwd, layer?.runs ?? []);
  const files = layer !== undefined && hasPlan ? [VM_FILES.plan, ...packPaths] : [];
  const access = { privateMemory: fullPath, layer: files, scratch: VM_FILES.scratch };
  const probe = await spawnVm({ command: [PROBE, [fullPath]], cwd, access });
  onTestFinished(() => endProcess(probe.id, realClock));
  const send = talkTo(probe.qmp);
  await send("read 0");
  await assertReadOnly(probe.id.pid, cwd, access);
  return { cwd, pid: probe.id.pid, send };
}

const readDigests = ({ fullPath, packPaths }: SavedMemory) =>
  Promise.all([fullPath, ...packPaths].map(async (path) => (await readManifest(path)).digest));

test("a balloon gives private pages back, and the memory file keeps its digest", async () => {
  const before = await readDigests(full);
  const { send } = await launch(full);
  expect(await send("write 2", "drop 2", "drop 3")).toEqual([
    WRITTEN,
    IN_FULL_MEMORY,
    IN_FULL_MEMORY,
  ]);
  expect(await readDigests(full)).toEqual(before);
});

test("a layer lies over its base, keeps its digest, and loses its dropped pages next time", async () => {
  const before = await readDigests(layered);
  const last = 2 * RUNS - 1;
  const { cwd, pid, send } = await launch(layered);
  await assertLayerMapped(pid, layered);
  expect(await send("read 0", "read 1", `read ${last}`)).toEqual([
    IN_FULL_MEMORY,
    IN_LAYER,
    IN_LAYER,
  ]);
  expect(await send("write 1", "drop 1", "drop 3")).toEqual([WRITTEN, IN_LAYER, IN_LAYER]);
  await send("write 3", "write 4");
  expect(await readDigests(layered)).toEqual(before);

  const pages = await WrittenPages.open(pid, layered);
  const memory = await ProcessMemory.open(pid, pages, undefined);
  const [to, dropped] = [newFolder(), await readDroppedPages(cwd, layered)];
  await writeLayer({ from: layered, written: await memory.take(), dropped, to, digests });
  await Promise.all([memory.close(), pages.close()]);
  const next = await launch(await readSavedMemory(to));
  expect(await next.send(...[1, 3, 4, 5, last].map((page) => `read ${page}`))).toEqual([
    ...[IN_FULL_MEMORY, WRITTEN, WRITTEN, IN_LAYER, IN_LAYER],
  ]);
});

test("a process that has only the base of a layer is refused", async () => {
  const { pid } = await launch(layered, { hasPlan: false });
  await expect(assertLayerMapped(pid, layered)).rejects.toThrow("has not mapped the memory layer");
});

test.each([
  ["open for writing", []],
  ["mapped as shared", ["shared"]],
])("a process without the library is refused, because it has the file %s", async (_, more) => {
  const child = spawn(PROBE, [full.fullPath, ...more], {
    stdio: ["ignore", "ignore", "ignore", "ignore", "pipe"],
  });
  onTestFinished(() => void child.kill());
  await talkTo(child.stdio[4] as Duplex)("read 0");
  const checking = assertReadOnly(child.pid!, root, { privateMemory: full.fullPath });
  await expect(checking).rejects.toThrow(`QEMU could change ${full.fullPath}`);
});
