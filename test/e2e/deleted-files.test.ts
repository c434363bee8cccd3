/** What nearly full disks and exceeded quotas still allow, and what deleting files gives back. */
import { rm } from "node:fs/promises";
import { join } from "node:path";
import { afterAll, afterEach, beforeAll, describe, expect, test, vi } from "vitest";
import { measureFiles, readDisk } from "../../src/runtime/disk/disk-folder.ts";
import { volumeDisk } from "../../src/runtime/disk/volume-images.ts";
import { operate, refusedBy } from "../support/customers.ts";
import { waitFor, type Row, type TestDaemon } from "../support/daemon.ts";
import { guestDaemon } from "../support/guest-daemon.ts";
import { scaled } from "../support/time-scale.ts";
import {
  MIB,
  admin,
  checksum,
  customer,
  daemon,
  disk,
  get,
  measureFreeMib,
  succeed,
  useSmallDiskNode,
  writeData,
} from "./setup/small-disk-node.ts";

const SLOW = { timeout: scaled(120_000), interval: 500 };
vi.setConfig({ testTimeout: scaled(300_000) });

useSmallDiskNode(["--storage-thresholds", "1,85,95"]);
afterEach(() => disk.free());

const listVolumeFiles = (name: string) =>
  readDisk(volumeDisk(join(disk.path, "volumes", `${name}.ext4`))).files;
const remove = (id: string, path: string) => succeed(id, `busybox rm ${path}; busybox sync`);

test("a restart policy and a pause need only their own bytes of a full disk", async () => {
  await operate(daemon, "sandbox run web --name always --restart always");
  await succeed("always", writeData("/keep", 45));
  const sum = await checksum("always", "/keep");
  // Above its first threshold, the node boots the base snapshot that a start will need.
  await daemon.stop();
  await rm(join(daemon.dataDir, "sandboxes/.bases"), { recursive: true });
  await daemon.start();
  await expect.poll(() => daemon.output, SLOW).toContain("a base snapshot was made");
  await disk.fill(40 * MIB);
  expect(await operate(daemon, "storage --refresh")).toContain("delete_only");
  await daemon.cli(["exec", "always", "busybox", "poweroff", "-f"]);
  await expect
    .poll(() => get("always"), SLOW)
    .toMatchObject({ status: "RUNNING", restart_count: 1 });
  await operate(daemon, "sandbox pause always");
  await operate(daemon, "sandbox resume always");
  expect(await checksum("always", "/keep")).toBe(sum);
  await operate(daemon, "rm -f always");
});

test("files that are deleted just before a stop no longer count in the quota", async () => {
  const { run, start, quota, limit } = await customer("acme", 100);
  const id = await run();
  await succeed(id, `${writeData("/keep", 36)}; ${writeData("/junk", 7)}`);
  await operate(daemon, `stop -t 0 ${id}`);
  await limit({ max_disk_bytes: 41 * MIB });
  await operate(daemon, `sandbox start --idle ${id}`);
  expect(await start()).toMatchObject(refusedBy("max_disk_bytes"));
  await succeed(id, "busybox rm /junk");
  await operate(daemon, `stop -t 0 ${id}`);
  expect((await quota()).used.disk_bytes).toBeGreaterThan(41 * MIB);
  expect(await operate(daemon, "gc")).toMatch(/freed [67]\.\d MiB of deleted files/);
  expect((await quota()).used.disk_bytes).toBeLessThan(41 * MIB);
  await operate(daemon, `rm -f ${id} ${await run()}`);
});

test("a snapshot needs the quota of its sandbox's disk and saved memory only once", async () => {
  const { run, call, quota, limit } = await customer("saver", 400);
  const id = await run();
  await succeed(id, writeData("/keep", 20));
  for (const action of ["pause", "resume"]) await operate(daemon, `sandbox ${action} ${id}`);
  const { disk_bytes: used } = (await quota()).used;
  await limit({ max_disk_bytes: 2 * used + 15 * MIB });
  const { status, body } = await call(0, "POST", `/v1/sandboxes/${id}/snapshots`, {});
  expect(status, JSON.stringify(body)).toBe(201);
  expect((await quota()).used.disk_bytes).toBeLessThan(2 * used + 15 * MIB);
  await operate(daemon, `rm -f ${id}`);
});

test("a stopped sandbox gives up the memory that it has started from", async () => {
  const { run, call, quota } = await customer("stopper", 400);
  const id = await run();
  await succeed(id, `${writeData("/dev/shm/large", 20)}; echo kept >/note; busybox sync`);
  for (const action of ["pause", "resume"]) await operate(daemon, `sandbox ${action} ${id}`);
  const measureMib = async () => (await quota()).used.disk_bytes / MIB;
  expect(await measureMib()).toBeGreaterThan(20);
  await operate(daemon, `stop -t 0 ${id}`);
  await expect.poll(measureMib, SLOW).toBeLessThan(10);
  expect(await call(0, "POST", `/v1/sandboxes/${id}/start`, {})).toMatchObject({ status: 200 });
  expect(await succeed(id, "cat /note")).toBe("kept\n");
  await operate(daemon, `rm -f ${id}`);
});

test("far above its quota, a sandbox still starts without its command", async () => {
  const { run, call, limit } = await customer("lowered", 4_096);
  const id = await run();
  await call(0, "POST", "/v1/volumes", { name: "large", size_bytes: 2_048 * MIB });
  await operate(daemon, `stop -t 0 ${id}`);
  await limit({ max_disk_bytes: 10 * MIB });
  const start = (body: Row) => call(0, "POST", `/v1/sandboxes/${id}/start`, body);
  expect(await start({})).toMatchObject(refusedBy("max_disk_bytes"));
  expect(await start({ idle: true })).toMatchObject({ status: 200 });
  await operate(daemon, `rm -f ${id}`);
});

test("a merge that lacks space is reported, and leaves the smaller ones to go on", async () => {
  await operate(daemon, "volume create data");
  await operate(daemon, "sandbox run web --name writer -v data:/data");
  await succeed("writer", `${writeData("/data/keep", 20)}; ${writeData("/data/junk", 70)}`);
  const sum = await checksum("writer", "/data/keep");
  // The snapshot shares the layer, so only a copy can leave out what is deleted.
  await admin(0, "POST", "/v1/volumes/data/snapshots", { name: "before" });
  await disk.fill(24 * MIB);
  await remove("writer", "/data/junk");
  for (let round = 0; round < 6; round++) {
    await operate(daemon, "stop -t 0 writer");
    await operate(daemon, "start writer");
  }
  const waits = /volume data: the copy of a layer .* waits for 2\d\.\d MiB of free space/;
  await expect.poll(async () => (await daemon.cli(["doctor"])).stdout, SLOW).toMatch(waits);
  expect(daemon.output).toMatch(waits);
  await expect.poll(() => listVolumeFiles("data").length, SLOW).toBeLessThan(7);

  const before = await measureFreeMib();
  await admin(0, "DELETE", "/v1/volumes/data/snapshots/before");
  await operate(daemon, "gc");
  expect(await measureFreeMib()).toBeGreaterThan(before + 65);
  expect(measureFiles(listVolumeFiles("data"))).toBeLessThan(30 * MIB);
  expect((await daemon.cli(["doctor"])).stdout).not.toMatch(waits);
  expect(await checksum("writer", "/data/keep")).toBe(sum);
  await operate(daemon, "rm -f writer");
  await operate(daemon, "volume delete data");
});

test("a volume goes on sharing the layers of its snapshots", async () => {
  await operate(daemon, "volume create steps");
  await operate(daemon, "sandbox run web --name steps -v steps:/data");
  for (const step of [1, 2, 3, 4, 5]) {
    await succeed("steps", writeData(`/data/${step}`, 4));
    await admin(0, "POST", "/v1/volumes/steps/snapshots", { name: `step${step}` });
  }
  await operate(daemon, "rm -f steps");
  await operate(daemon, "gc");
  const large = listVolumeFiles("steps").filter((file) => measureFiles([file]) > 4 * MIB);
  expect(large).toHaveLength(5);
});

test("a running guest frees quota by deleting files that a snapshot still has", async () => {
  const { run, call, quota } = await customer("sharer", 400);
  const id = await run();
  await succeed(id, `${writeData("/keep", 4)}; ${writeData("/junk", 40)}`);
  const sums = await checksum(id, "/keep /junk");
  const snapshot = await call(0, "POST", `/v1/sandboxes/${id}/snapshots`, {});
  const measureMib = async () => (await quota()).disk.sandboxes / MIB;
  await expect.poll(measureMib, SLOW).toBeGreaterThan(44);
  const before = await measureMib();
  await remove(id, "/junk");
  await operate(daemon, "gc");
  await expect.poll(measureMib, SLOW).toBeLessThan(before - 35);
  expect(sums).toContain(await checksum(id, "/keep"));
  const restored = await run({ template_id: snapshot.body["snapshot_id"] });
  expect(await checksum(restored, "/keep /junk")).toBe(sums);
  await operate(daemon, `rm -f ${id} ${restored}`);
});

describe("with a second node", () => {
  let member: TestDaemon;
  beforeAll(async () => {
    member = await guestDaemon(["--node-id", "b", "--p2p-listen", "/ip4/127.0.0.1/tcp/0"]);
    await member.start();
    const { token } = (await admin(0, "POST", "/v1/cluster/join-tokens", {})).body;
    await member.request("POST", "/v1/cluster/join", { token });
    await waitFor("two healthy nodes", async () => {
      const { body } = await admin(0, "GET", "/v1/nodes").catch(() => ({ body: { items: [] } }));
      return (body["items"] as Row[] | undefined)?.filter(({ healthy }) => healthy).length === 2;
    });
  });
  afterEach(() => admin(0, "POST", "/v1/nodes/b/drain", { drained: false }));
  afterAll(async () => {
    await member.cli(["cluster", "leave", "--accept-data-loss"]);
    await member.remove();
  });

  /** Resolves when the other node holds the checkpoint of the stopped sandbox. */
  async function stopWithJunk(project: string, node: string) {
    const { run, quota, limit } = await customer(project, 400);
    const measureMib = async (kind: "checkpoints" | "sandboxes") =>
      (await quota()).disk[kind] / MIB;
    const id = await run({ node: "a", durable: true });
    if (node !== "a") await operate(daemon, `sandbox move ${id} ${node}`);
    await succeed(id, `${writeData("/keep", 4)}; ${writeData("/junk", 30)}`);
    const sum = await checksum(id, "/keep");
    await operate(daemon, `stop -t 0 ${id}`);
    await expect.poll(() => get(id), SLOW).toMatchObject({ checkpoint: { is_current: true } });
    await expect.poll(() => measureMib("checkpoints"), SLOW).toBeGreaterThan(30);
    return { id, sum, measureMib, limit };
  }

  test("the checkpoint of a paused sandbox shrinks with its disk", async () => {
    const { id, sum, measureMib } = await stopWithJunk("durable", "a");
    await operate(daemon, `start ${id}`);
    await remove(id, "/junk");
    await operate(daemon, `sandbox pause --no-memory ${id}`);
    await expect.poll(() => measureMib("checkpoints"), SLOW).toBeLessThan(10);
    await operate(daemon, `sandbox move ${id} b`);
    await operate(daemon, `sandbox resume ${id}`);
    expect(await checksum(id, "/keep")).toBe(sum);
    await operate(daemon, `rm -f ${id}`);
  });

  test("a guest frees quota after a move to the node that holds its checkpoint", async () => {
    const { id, sum, measureMib, limit } = await stopWithJunk("moved", "b");
    // A drained node takes no checkpoint, so the copy on `a` stays, and shares the disk's layers.
    await admin(0, "POST", "/v1/nodes/b/drain", { drained: true });
    await operate(daemon, `sandbox move ${id} a`);
    // Above the quota, no attempt at a checkpoint seals what the guest discards.
    await limit({ max_disk_bytes: 60 * MIB });
    await operate(daemon, `sandbox start --idle ${id}`);
    await expect.poll(() => measureMib("sandboxes"), SLOW).toBeGreaterThan(30);
    await remove(id, "/junk");
    await operate(daemon, "gc");
    await expect.poll(() => measureMib("sandboxes"), SLOW).toBeLessThan(10);
    expect(await get(id)).toMatchObject({ status: "RUNNING", checkpoint: { holders: ["a"] } });
    expect(await checksum(id, "/keep")).toBe(sum);
    await operate(daemon, `rm -f ${id}`);
  });
});
