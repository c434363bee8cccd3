/** Snapshots and resizing of volumes that no guest writes to, with real images. */
import { mkdirSync, mkdtempSync, rmSync } from "node:fs";
import { readdir, rename, rm, writeFile, readlink } from "node:fs/promises";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { afterEach, beforeEach, expect, test, describe } from "vitest";
import { Claims } from "../../../../../src/daemon/control/inventory/claims.ts";
import { createVolumeService } from "../../../../../src/daemon/control/volumes/volume-service.ts";
import { Volumes } from "../../../../../src/daemon/control/volumes/volume-store.ts";
import {
  takeVolumes,
  beforeMounting,
} from "../../../../../src/daemon/control/volumes/volume-use.ts";
import { realClock } from "../../../../../src/system/clock.ts";
import { realFolders } from "../../../../../src/daemon/host/effects/folders.ts";
import { readDisk } from "../../../../../src/runtime/disk/disk-folder.ts";
import { readFirstCluster } from "../../../../../src/runtime/disk/merge-files.ts";
import { volumeDisk } from "../../../../../src/runtime/disk/volume-images.ts";
import {
  AppError,
  toCapabilities,
  type SandboxInfo,
  type VolumeImages,
} from "../../../../../src/domain/index.ts";
import type { Members } from "../../../../../src/gossip/index.ts";
import { createDisks, diskIo, makeRawVolume, writeToDisk } from "../../../../support/disks.ts";
import { recordingLog } from "../../../../support/source-ports.ts";
import { DAMAGES, makeUnreadable } from "../../../../support/file-damage.ts";

const MIB = 1024 ** 2;
const context = { requestId: "r", actor: "socket" };
const { disks, images: realImages } = createDisks();

let dir: string;
let limits: { quota: number; free: number };
let sandboxes: SandboxInfo[];
beforeEach(() => {
  dir = mkdtempSync(join(tmpdir(), "tc-volumes-"));
  for (const name of ["volumes", "snapshots"]) mkdirSync(join(dir, name));
  limits = { quota: Infinity, free: Infinity };
  sandboxes = [];
});
afterEach(() => rmSync(dir, { recursive: true }));

/** Starts as a daemon does. */
async function start(images: Partial<VolumeImages> = {}) {
  const volumes = new Volumes({
    folders: realFolders,
    images: { ...realImages, ...images },
    dirs: { volumes: join(dir, "volumes"), "volume-snapshots": join(dir, "snapshots") },
    clock: realClock,
    log: recordingLog(),
  });
  await volumes.load();
  const members = { self: "a", others: (): readonly string[] => [] } as Members;
  const claims = new Claims(
    { clock: realClock, members, nodes: { get: () => undefined } },
    "volume",
  );
  const service = createVolumeService({
    diskHolders: { withDisksFree: (_keys, work) => work() },
    nodeId: "a",
    volumes,
    inventory: {
      updateVolume: async () => undefined,
      volumes: () => [],
      findVolumes: () => [],
      sandboxes: () => [],
      findSandboxes: () => [],
      onRemoteChange: () => undefined,
    },
    fetchSandboxes: async () => [],
    publishesNeeds: () => true,
    quotas: {
      measureFreeDisk: async () => limits.quota,
      async within(_project, { holdings: [holding] }, work) {
        if ((holding?.amounts.disk_bytes ?? 0) > limits.quota) throw new AppError("quota_exceeded");
        return work();
      },
    },
    claimName: (key, create) => claims.hold({ keys: [key], send: async () => [] }, create),
    sandboxes: { listByVolume: () => sandboxes, handOver: { lock: (_id, work) => work() } },
    driver: { name: "qemu", capabilities: toCapabilities(["volumes"]) },
    space: {
      assertWritable: async () => undefined,
      async reserve(bytes) {
        if (bytes > limits.free) throw new AppError("disk_space_low");
        return { wrote: () => undefined, release: () => undefined };
      },
    },
    others: () => [],
    fetchVolumes: async () => [],
  });
  if (!volumes.has("data")) await service.create({ name: "data", size_bytes: 16 * MIB }, context);
  return { volumes, service };
}

const image = (name: string) => join(dir, `volumes/${name}.ext4`);
const snapshotFiles = () => readdir(join(dir, "snapshots"));

/** Uses the boot sector, which the file system leaves alone. */
async function mark(name: string, text?: string): Promise<string> {
  const disk = volumeDisk(image(name));
  if (text !== undefined)
    await writeToDisk(
      disks,
      disk,
      ...[...Buffer.from(text)].map((byte, at) => `write -P ${byte} ${at} 1`),
    );
  return (await readFirstCluster(diskIo, readDisk(disk))).toString("utf8", 0, 3);
}

test("a creation that is refused does not make another of its name fail", async () => {
  const { service } = await start();
  limits.quota = 32 * MIB;
  const create = (mib: number) => service.create({ name: "new", size_bytes: mib * MIB }, context);
  expect(await Promise.allSettled([create(64), create(16), create(16)])).toMatchObject([
    { reason: { code: "quota_exceeded" } },
    { value: { name: "new" } },
    { reason: { code: "volume_already_exists" } },
  ]);
});

test("a snapshot gives its files to a rollback and to a new volume, also after a restart", async () => {
  const { service: first } = await start();
  await mark("data", "old");
  limits.free = 0;
  expect(await first.createSnapshot("data", {}, context)).toMatchObject({ name: "snapshot-1" });
  await mark("data", "new");
  await first.createSnapshot("data", {}, context);
  await first.resize("data", { size_bytes: 500 * MIB }, context);
  const { sizeBytes: size } = await realImages.measure(image("data"));
  const { service } = await start();
  expect(await service.rollback("data", { snapshot: "snapshot-1" }, context)).toMatchObject({
    size_bytes: 500 * MIB,
    snapshots: [{ name: "snapshot-1", size_bytes: 16 * MIB }, { name: "snapshot-2" }],
  });
  expect([await mark("data"), (await realImages.measure(image("data"))).sizeBytes]).toEqual([
    "old",
    size,
  ]);
  const copy = await service.create({ name: "copy", from: "data:snapshot-2" }, context);
  expect([copy.size_bytes, copy.snapshots]).toEqual([16 * MIB, undefined]);
  await service.deleteSnapshot("data", "snapshot-2", context);
  expect(await snapshotFiles()).toEqual(["data:snapshot-1.ext4.layers"]);
  await service.delete("data", context);
  expect([await snapshotFiles(), await mark("copy")]).toEqual([[], "new"]);
});

test("a refused request changes nothing, and says why", async () => {
  const { service } = await start();
  await service.resize("data", { size_bytes: 64 * MIB }, context);
  const { used_bytes } = await service.createSnapshot("data", { name: "one" }, context);
  const before = await service.get("data");
  const snapshot = (name: string) => service.createSnapshot("data", { name }, context);
  const resize = (size_bytes: number) => service.resize("data", { size_bytes }, context);
  const rollback = (name: string) => service.rollback("data", { snapshot: name }, context);
  const copy = (from: string, size_bytes?: number) =>
    service.create({ name: "copy", from, size_bytes }, context);
  await expect(resize(32 * MIB)).rejects.toThrow("has 64.0 MiB, and cannot shrink");
  await expect(snapshot("one")).rejects.toThrow("volume data has a snapshot one");
  await expect(rollback("two")).rejects.toMatchObject({
    message: 'volume data has no snapshot "two"',
    meta: { hint: "list them: templatecenter volume snapshot list data" },
  });
  await expect(copy("data:one", 32 * MIB)).rejects.toThrow("needs at least 64.0 MiB");
  await expect(copy("none:one")).rejects.toMatchObject({ code: "volume_not_found" });
  limits = { quota: 64 * MIB + used_bytes, free: Infinity };
  await expect(snapshot("two")).rejects.toMatchObject({ code: "quota_exceeded" });
  await expect(resize(64 * MIB + 1)).rejects.toMatchObject({ code: "quota_exceeded" });
  // Only the raw images of 0.2.0 need space for a copy.
  for (const path of [image("data"), join(dir, "snapshots/data:one.ext4")])
    await makeRawVolume(disks, path);
  limits = { quota: Infinity, free: 0 };
  for (const request of [() => snapshot("two"), () => rollback("one"), () => copy("data:one")]) {
    await expect(request()).rejects.toMatchObject({ code: "disk_space_low" });
  }
  const user = {
    sandbox_id: "box",
    template_id: "tpl-1",
    created_at: "2026-01-01T00:00:00Z",
    labels: {},
    volumes: [{ name: "data", path: "/data" }],
  } as SandboxInfo;
  sandboxes = [{ ...user, status: "PAUSED" }];
  await expect(rollback("one")).rejects.toMatchObject({ code: "volume_in_use" });
  sandboxes = [{ ...user, status: "STARTING" }];
  await expect(resize(128 * MIB)).rejects.toThrow("sandbox box is starting with the volume");
  sandboxes = [];
  expect(await service.list()).toEqual({ items: [{ ...before, used_bytes: expect.any(Number) }] });
});

test("a snapshot that is deleted while a volume is made from it does not count as damaged", async () => {
  const { volumes, service } = await start({
    async check(path) {
      if (path.includes("data:one")) await service.deleteSnapshot("data", "one", context);
      await realImages.check(path);
    },
  });
  await service.createSnapshot("data", { name: "one" }, context);
  const creating = service.create({ name: "copy", from: "data:one" }, context);
  await expect(creating).rejects.toThrow("the snapshot data:one was deleted or moved");
  expect([volumes.listDamage(), volumes.has("copy")]).toEqual([[], false]);
});

test("a volume is kept from sandboxes and requests while it is copied", async () => {
  let proceed: () => void = () => undefined;
  const waiting = new Promise<void>((resolve) => (proceed = resolve));
  const copy = (from: string, to: string) => waiting.then(() => realImages.copy(from, to));
  const { volumes, service } = await start({ copy });
  const taking = service.createSnapshot("data", {}, context);
  const take = () => takeVolumes([{ name: "data", path: "/data" }], volumes, []);
  expect(take).toThrow("volume data is being snapshotted");
  await expect(service.delete("data", context)).rejects.toMatchObject({ code: "volume_busy" });
  proceed();
  await taking;
  expect(take()).toHaveLength(1);
});

test("a start completes a resize, and removes copies, that a crash has interrupted", async () => {
  const { service: first } = await start({ grow: async () => undefined });
  await first.createSnapshot("data", { name: "kept" }, context);
  await first.resize("data", { size_bytes: 200 * MIB }, context);
  await mark("data", "now");
  const leftovers = ["snapshots/data:a.ext4.new", "snapshots/data:b.ext4", "volumes/data.ext4.new"];
  for (const file of [...leftovers, "volumes/gone.json"]) await writeFile(join(dir, file), "half");
  await start();
  expect((await realImages.measure(image("data"))).sizeBytes).toBeGreaterThan(200 * MIB);
  expect([await mark("data"), await snapshotFiles()]).toEqual(["now", ["data:kept.ext4.layers"]]);
  expect(await readdir(join(dir, "volumes"))).toEqual(["data.ext4.layers", "data.json"]);
});

test("snapshots outlive the loss of their volume's record", async () => {
  await (await start()).service.createSnapshot("data", { name: "kept" }, context);
  await rm(join(dir, "volumes/data.json"));
  const { service } = await start();
  expect(await service.get("data")).toMatchObject({ snapshots: [{ name: "kept" }] });
});

test("snapshots outlive the loss of their volume's image, and can take its place", async () => {
  const { service: first } = await start();
  await first.create({ name: "own", size_bytes: 16 * MIB }, context);
  await mark("own", "old");
  await first.createSnapshot("own", { name: "kept" }, context);
  await realImages.remove(image("own"));
  const [from, to] = [join(dir, "snapshots/own:kept.ext4.layers"), `${image("own")}.layers`];
  const { service } = await start();
  await expect(service.create({ name: "own" }, context)).rejects.toMatchObject({
    code: "volume_damaged",
    meta: { hint: expect.stringContaining(`${from}, to ${to}`) as string },
  });
  await rename(from, to);
  const { volumes } = await start();
  expect([volumes.has("own"), await mark("own")]).toEqual([true, "old"]);
});

test("a start does not change the image of a volume that was never resized", async () => {
  for (const mib of [16, 17, 1_000, 1_024, 2_040, 10_240]) {
    await realImages.make(image("any"), mib * MIB);
    const { sizeBytes: size } = await realImages.measure(image("any"));
    await realImages.grow(image("any"), mib * MIB);
    expect((await realImages.measure(image("any"))).sizeBytes).toBe(size);
  }
});

describe.each(DAMAGES)("a file that is %s", (_, damage) => {
  const mount = (volumes: Volumes, name: string) =>
    beforeMounting({ volumes: [{ name, path: "/data" }] } as SandboxInfo, volumes, undefined);
  const naming = (path: string) => ({
    code: "volume_damaged",
    message: expect.stringContaining(path) as string,
  });

  /** Damages a file of the volume `own`, which has the snapshot `one`. */
  async function startDamaged(file: string) {
    const node = await start();
    await node.service.create({ name: "own", size_bytes: 16 * MIB }, context);
    await node.service.createSnapshot("own", { name: "one" }, context);
    await mark("own", "new");
    const path = join(dir, file);
    // The volume and its snapshot each get a layer that the other lacks.
    await writeToDisk(disks, volumeDisk(join(dir, "snapshots/own:one.ext4")), "write 0 1");
    if (file.endsWith(".ext4")) await disks.seal(volumeDisk(path));
    await damage(file.endsWith(".ext4") ? readDisk(volumeDisk(path)).files[0]!.path : path);
    return { ...node, path };
  }

  test("is named if it is a volume's image, which a rollback repairs", async () => {
    const { service, volumes, path } = await startDamaged("volumes/own.ext4");
    const { volumes: restarted } = await start();
    await mount(restarted, "data");

    expect(restarted.listDamage()).toMatchObject([{ volume: "own" }]);
    await expect(mount(volumes, "own")).rejects.toMatchObject(naming(path));
    await expect(service.createSnapshot("own", {}, context)).rejects.toMatchObject(naming(path));
    await expect(service.resize("own", { size_bytes: 64 * MIB }, context)).rejects.toMatchObject(
      naming(path),
    );
    await service.rollback("own", { snapshot: "one" }, context);
    expect(volumes.listDamage()).toEqual([]);
    await mount(volumes, "own");
  });

  test("is named if it is a snapshot, and never replaces the volume", async () => {
    const { path } = await startDamaged("snapshots/own:one.ext4");
    const { service, volumes } = await start();
    expect(volumes.listDamage()).toMatchObject([{ volume: "own:one" }]);
    await expect(service.rollback("own", { snapshot: "one" }, context)).rejects.toMatchObject(
      naming(path),
    );
    await expect(service.create({ name: "copy", from: "own:one" }, context)).rejects.toMatchObject(
      naming(path),
    );
    await mount(volumes, "own");
    await service.deleteSnapshot("own", "one", context);
    expect([await mark("own"), volumes.listDamage()]).toEqual(["new", []]);
  });

  test("is named if it is a volume's record, and the volume keeps its snapshots", async () => {
    const { path } = await startDamaged("volumes/own.json");
    const { service, volumes } = await start();
    expect(volumes.listDamage()[0]?.reason).toContain(path);
    await mount(volumes, "own");
    expect(await service.get("own")).toMatchObject({ snapshots: [{ name: "one" }] });
    await service.delete("own", context);
    expect(volumes.listDamage()).toEqual([]);
  });
});

test("a record that could not be read is not overwritten by a guess", async () => {
  await start();
  const path = join(dir, "volumes/data.json");
  await makeUnreadable(path);
  const { service } = await start();
  await expect(service.resize("data", { size_bytes: 500 * MIB }, context)).rejects.toThrow(path);
  expect(await readlink(path)).toBe(path);
});

test("a folder that cannot be listed does not count as empty", async () => {
  await makeUnreadable(join(dir, "volumes"));
  await expect(start()).rejects.toThrow(`the folder ${join(dir, "volumes")} cannot be read`);
});

test("a start keeps what fsck has recovered", async () => {
  mkdirSync(join(dir, "volumes/lost+found"));
  await start();
  expect(await readdir(join(dir, "volumes"))).toContain("lost+found");
});
