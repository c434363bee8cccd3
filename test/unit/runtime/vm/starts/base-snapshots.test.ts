/** When bases are booted, reused and removed. Their files are real, but no guest runs. */
import {
  existsSync,
  linkSync,
  mkdirSync,
  renameSync,
  mkdtempSync,
  readFileSync,
  rmSync,
  writeFileSync,
} from "node:fs";
import { tmpdir } from "node:os";
import { basename, join } from "node:path";
import { expect, onTestFinished, test, vi } from "vitest";
import { realRandom as random } from "../../../../../src/system/random.ts";
import { createDiskFolder } from "../../../../../src/runtime/disk/disk-folder.ts";
import { agentVersion } from "../../../../../src/runtime/guest/guest-agent.ts";
import { QEMU_FORMAT as format } from "../../../../../src/runtime/qemu/format.ts";
import { snapshotDisk } from "../../../../../src/runtime/vm/folders/vm-folder.ts";
import { BaseSnapshots } from "../../../../../src/runtime/vm/starts/base-snapshots.ts";
import type { Hypervisor } from "../../../../../src/runtime/vm/hypervisor.ts";
import { completeSnapshot } from "../../../../../src/runtime/vm/folders/snapshot-record.ts";
import { DigestCache } from "../../../../../src/runtime/memory/digest-cache.ts";
import { MemoryDigests } from "../../../../../src/runtime/memory/memory-digests.ts";
import { readSavedMemory, writeIndex } from "../../../../../src/runtime/memory/saved-memory.ts";
import { readManifest } from "../../../../../src/system/bulk/file-manifest.ts";
import { createDisks } from "../../../../support/disks.ts";
import { realClock, manualClock, recordedLog } from "../../../../support/storage.ts";
import { createQueues } from "../../../../support/work.ts";

const HOUR_MS = 3_600_000;
const sizeClass = { max: { cpus: 4, memoryMib: 4_096 }, bootMib: 128 };

/** Leaves a complete base where the first boot would have made it. */
async function withBase() {
  const top = mkdtempSync(join(tmpdir(), "tc-bases-"));
  const rootfsPath = join(top, "rootfs");
  writeFileSync(rootfsPath, Buffer.alloc(4_096));
  const host = {
    qemu: "7.2",
    guest: "1.0.0+a",
    agent: agentVersion(),
    boots: [] as string[],
    fetches: [] as string[],
  };
  const boot = (_config: unknown, dir: string) => {
    host.boots.push(dir.replace(/\.new$/, ""));
    return Promise.reject(new Error("no guest runs here"));
  };
  const hypervisor = {
    format,
    layeredDisks: createDisks().disks,
    memoryDigests: new MemoryDigests(readManifest, new DigestCache(realClock)),
    launcher: async () => ({
      accelerator: "tcg",
      boot,
      bootVersions: ({ versions }: { versions: object }) => ({
        ...versions,
        extra: { qemu: host.qemu },
      }),
    }),
    assets: async () => ({
      kernel: "/guest/vmlinuz",
      installCommand: "templatecenter guest install --dir /guest",
      versions: { guest_image_version: host.guest, agent_version: host.agent },
      record: { min_memory_mib: 128 },
    }),
  } as unknown as Hypervisor;
  const clock = { ...manualClock(realClock.now()), sleep: () => Promise.resolve() };
  const { signal } = new AbortController();
  const log = recordedLog();
  const bases = new BaseSnapshots({
    hypervisor,
    clock,
    random,
    log,
    dir: join(top, "bases"),
    queues: createQueues(clock),
    closing: signal,
    worker: {
      fetchBase: async (name) => void host.fetches.push(name),
      onBasesChange: () => undefined,
      onBasesRemoved: () => undefined,
      dropWarmVms: async () => undefined,
    },
  });
  onTestFinished(() => bases.close().then(() => rmSync(top, { recursive: true })));
  const link = (name: string) =>
    bases.link(
      {
        architecture: "amd64",
        templateId: name,
        rootfsPath,
        sizeClass,
        memoryMib: 128,
        dir: join(top, name),
      },
      { signal, withSpace: undefined },
    );

  await Promise.allSettled([link("a"), link("b")]);
  const [dir = ""] = host.boots;
  mkdirSync(dir);
  for (const name of format.stateFiles) writeFileSync(join(dir, name), "QEVM".padEnd(4_096));
  const full = await hypervisor.memoryDigests.describeFullMemory(await readSavedMemory(dir));
  renameSync(join(dir, "memory"), join(dir, "memory.base"));
  await writeIndex(dir, { ...full, packs: [], runs: [] });
  await createDiskFolder(snapshotDisk(dir).dir, { sizeBytes: 4_096, files: [] });
  const machine = { cpus: 4, memoryMib: 4_096, cpu: "max", volumeDrives: [] };
  await completeSnapshot(hypervisor, dir, { machine, diskBytes: 4_096, rootfsPath });
  return { host, clock, bases, link, dir, log };
}

test("a base is booted once, and again for another QEMU or guest, or when it is damaged", async () => {
  const { host, link, dir } = await withBase();
  await link("a");
  expect(host.boots).toEqual([dir]);
  expect(new Set(host.fetches)).toEqual(new Set([basename(dir, ".1")]));
  rmSync(join(dir, "state"));
  for (const change of [{}, { qemu: "10.0" }, { guest: "1.0.0+b" }]) {
    Object.assign(host, change);
    await expect(link("b")).rejects.toMatchObject({ code: "snapshot_failed" });
  }
  expect([host.boots.length, new Set(host.fetches).size]).toEqual([4, 3]);
});

test("guest files of another release make no base, and the error names the remedy", async () => {
  const { host, link } = await withBase();
  host.agent = "1.2.0+00000000";
  await expect(link("a")).rejects.toMatchObject({
    code: "size_unavailable",
    meta: { hint: "on that node, run: templatecenter guest install --dir /guest" },
  });
});

test.each([
  ["amd64", "1.2.0+19cc7b97"],
  ["arm64", "1.2.0+aee99087"],
])("guest files of 0.5.0 for %s still boot a base", async (_, agent) => {
  const { host, link } = await withBase();
  Object.assign(host, { agent, guest: "1.0.0+b" });
  await expect(link("a")).rejects.toMatchObject({ code: "snapshot_failed" });
  expect(host.boots).toHaveLength(2);
});

test("a base stays while a snapshot links it, and for an hour after that", async () => {
  const { clock, bases, link, dir } = await withBase();
  const isKeptAfter = async (ms: number) => {
    clock.now = () => realClock.now() + ms;
    await bases.collect();
    return existsSync(dir);
  };
  const snapshot = await link("a");
  expect(await isKeptAfter(2 * HOUR_MS)).toBe(true);
  rmSync(snapshot.dir, { recursive: true });
  expect([await isKeptAfter(HOUR_MS / 2), await isKeptAfter(2 * HOUR_MS)]).toEqual([true, false]);
});

test("a base of other settings goes as soon as no image starts on it, and layers keep its memory", async () => {
  const { host, bases, link, dir } = await withBase();
  const image = await link("a");
  const layer = join(dir, "../../layer");
  linkSync(join(dir, "memory.base"), layer);
  host.qemu = "10.0";
  await bases.collect();
  expect([existsSync(dir), await bases.list()]).toEqual([true, []]);
  rmSync(image.dir, { recursive: true });
  await bases.collect();
  expect([existsSync(dir), existsSync(layer)]).toEqual([false, true]);
});

test("a base with damaged memory is not used", async () => {
  const { host, link, dir } = await withBase();
  writeFileSync(join(dir, "memory.base"), "x".repeat(4_096));
  await expect(link("a")).rejects.toMatchObject({ code: "snapshot_failed" });
  expect(host.boots).toHaveLength(2);
});

test.each(["state", "disk/index.json", "snapshot.json"])(
  "a base whose %s is garbage is reported and booted again",
  async (name) => {
    const { host, link, dir, log } = await withBase();
    const warn = vi.spyOn(log, "warn");
    writeFileSync(join(dir, name), readFileSync(join(dir, name)).fill("x"));
    await expect(link("a")).rejects.toMatchObject({ code: "snapshot_failed" });
    expect(host.boots).toEqual([dir, dir.replace(/1$/, "2")]);
    expect(warn.mock.calls).toMatchObject([
      [expect.anything(), { problem: `the file ${basename(name)} is damaged` }],
    ]);
  },
);

test("a base that lacks a file stays while a snapshot links its other files", async () => {
  const { bases, link, dir } = await withBase();
  await link("a");
  rmSync(join(dir, "memory.base"));
  await bases.collect();
  expect(existsSync(join(dir, "state"))).toBe(true);
});
