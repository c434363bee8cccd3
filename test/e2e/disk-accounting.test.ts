/** What counts for a project's disk quota and a node's reserve, with real guests. */
import { rm } from "node:fs/promises";
import { join } from "node:path";
import { expect, test } from "vitest";
import { assembleDemoImage } from "../../scripts/lib/demo-image.mjs";
import type { StorageList } from "../../src/domain/index.ts";
import { operate } from "../support/customers.ts";
import { waitFor, type Row } from "../support/daemon.ts";
import { guestDaemon } from "../support/guest-daemon.ts";
import { sharedFolder } from "../support/shared.ts";
import {
  admin,
  customer,
  daemon,
  disk,
  exec,
  get,
  MIB,
  untilStopped,
  useSmallDiskNode,
  write,
  writeAndWait,
} from "./setup/small-disk-node.ts";
import { scaled } from "../support/time-scale.ts";

const SLOW = { timeout: scaled(120_000) };

useSmallDiskNode();

test("the owner of a stopped sandbox starts it, and frees the quota", async () => {
  const big = await (await customer("acme", 4)).run({ name: "big" });
  await exec(big, `echo kept >/note; ${writeAndWait("/big", 48)}`);
  await untilStopped(big);
  await waitFor("the disk's report", async () => (await operate(daemon, "storage")).includes(big));
  expect((await exec(big, "true")).stderr).toContain("beyond the disk quota");
  expect((await daemon.cli(["doctor"])).stdout).toMatch(/disk .*by project: acme/);
  await operate(daemon, `start ${big}`);
  expect(await get(big)).not.toHaveProperty("note");
  expect(await exec(big, "cat /note")).toMatchObject({ stdout: "kept\n" });
  await operate(daemon, `rm -f ${big}`);
  expect((await admin(0, "GET", "/v1/projects/acme/quota")).body).toMatchObject({
    used: { disk_bytes: 0 },
  });
});

test("a running and a sleeping disk count at once, for quota and usage", async () => {
  const { run, quota, call } = await customer("counted", 200);
  const id = await run({ sleep_after_s: 2 });
  await exec(id, write("/file", 12));
  expect((await quota()).disk.sandboxes).toBeGreaterThan(12 * MIB);
  await waitFor("its sleep", async () => "asleep_since" in (await get(id)));
  expect((await quota()).disk.sandboxes).toBeGreaterThan(12 * MIB);
  await expect
    .poll(async () => (await call(0, "GET", "/v1/usage?since=1d")).body, SLOW)
    .toMatchObject({ items: [{ disk_mib_seconds: expect.toSatisfy((sum) => sum > 12) }] });
  await operate(daemon, `rm -f ${id}`);
});

test("a volume without a size fits into a small quota, beside its sandbox", async () => {
  const { run, call } = await customer("small", 100);
  const made = await call(0, "POST", "/v1/volumes", { name: "data" });
  expect(made).toMatchObject({ status: 201, body: { size_bytes: 50 * MIB } });
  const id = await run({ volumes: [{ name: "data", path: "/data" }] });
  expect(await exec(id, `${write("/data/file", 4)} && echo done`)).toMatchObject({ code: 0 });
  await operate(daemon, `rm -f ${id}`);
});

test("a build fails beyond the quota, and its cache gives way", async () => {
  const { call, quota, limit } = await customer("builder", 220);
  // A stage from the template `web` would keep its disk, which is too small to exceed the quota.
  const dir = await sharedFolder("demo-image", async (at) => {
    await assembleDemoImage(at);
  });
  await limit({ image_paths: [dir] });
  const build = async (script: string) => {
    const steps = [{ type: "run", words: ["sh", "-c", script] }];
    const size = { cpu: "1", memory: "128Mi", writable_layer_size: "512Mi" };
    const request = { stages: [{ image: `oci:${dir}:demo`, steps }], ...size };
    const { body } = await call(0, "POST", "/v1/templates/build", request);
    return String(body["job_id"]);
  };
  const waiting = await build(writeAndWait("/first", 8));
  const { disk: before } = await waitFor("the build's guest", async () => {
    const { items } = (await admin(0, "GET", "/v1/storage")).body as StorageList;
    const guest = items[0]?.largest?.objects.find(({ id }) => id === waiting);
    return (guest?.bytes ?? 0) > 8 * MIB && quota();
  });
  expect(before.builds).toBeGreaterThan(8 * MIB);
  await call(0, "POST", `/v1/jobs/${waiting}/cancel`, {});
  const jobId = await build(writeAndWait("/big", 400));
  await expect
    .poll(async () => (await call(0, "GET", `/v1/jobs/${jobId}`)).body, SLOW)
    .toMatchObject({
      status: "FAILED",
      error_code: "quota_exceeded",
      error_message: expect.stringContaining("wrote beyond the disk quota"),
    });
  expect((await quota()).used.disk_bytes).toBeLessThanOrEqual(220 * MIB);
  const volume = await call(0, "POST", "/v1/volumes", { name: "all", size_bytes: 220 * MIB });
  expect([volume.status, (await quota()).disk.builds]).toEqual([201, 0]);
});

/** Starts a writer that closes the file `note`, and then fills the reserve until it has to wait. */
async function writeUntilWaiting(id: string) {
  // Enough to also take the space that an earlier test's files free in the background.
  const parts = `for n in $(busybox seq 12); do ${write("/data/$n", 6)}; busybox sleep 0.3; done`;
  await disk.fill(110 * MIB);
  const writing = exec(
    id,
    `echo kept >/dev/shm/note; echo closed >/data/note; ${parts}; echo done`,
  );
  await expect
    .poll(async () => (await get(id)).note, SLOW)
    .toContain("disk of node a is nearly full");
  return { writing };
}

test("a guest waits in the reserve while the others run on, and continues with space", async () => {
  await operate(daemon, "volume create fill");
  await operate(daemon, "sandbox run web --name big -v fill:/data");
  await operate(daemon, "sandbox run web --name calm");
  try {
    const { writing } = await writeUntilWaiting("big");
    expect((await exec("big", "true")).stderr).toMatch(/waits for space[^]*hint: free space/);
    expect(await exec("calm", `${write("/small", 2)} && echo done`)).toMatchObject({ code: 0 });
    await disk.free();
    expect(await writing).toMatchObject({ code: 0, stdout: "done\n" });
  } finally {
    await disk.free();
  }
  expect(await exec("big", "cat /dev/shm/note")).toMatchObject({ stdout: "kept\n" });
  await expect.poll(() => get("big")).not.toHaveProperty("note");
  await operate(daemon, "rm -f big calm");
  await operate(daemon, "volume delete fill");
});

test.each(["stop", "rm -f", "pause"])("`%s` of a waiting guest keeps its files", async (verb) => {
  await operate(daemon, "volume create fill");
  await operate(daemon, "sandbox run web --name big -v fill:/data");
  try {
    await writeUntilWaiting("big");
    await operate(daemon, `${verb} big`);
  } finally {
    await disk.free();
  }
  if (verb !== "rm -f") await operate(daemon, "rm -f big");
  await operate(daemon, "sandbox run web --name reader -v fill:/data");
  expect(await exec("reader", "cat /data/note")).toMatchObject({ stdout: "closed\n" });
  await operate(daemon, "rm -f reader");
  await operate(daemon, "volume delete fill");
});

test("writes that only a saved memory has follow a backup, and go only when the user says so", async () => {
  const file = join(daemon.dataDir, "backup");
  await operate(daemon, "volume create fill");
  await operate(daemon, "sandbox run web --name big -v fill:/data");
  try {
    await writeUntilWaiting("big");
    await operate(daemon, "pause big");
  } finally {
    await disk.free();
  }
  await operate(daemon, `backup ${file}`);
  await rm(
    join(daemon.dataDir, "sandboxes", (await get("big")).sandbox_id, "paused/snapshot.json"),
  );
  expect((await daemon.cli(["rm", "-f", "big"])).stderr).toMatch(/only in its saved[^]*--boot/);
  for (const line of ["sandbox resume --boot big", "rm -f big", "volume delete fill"])
    await operate(daemon, line);

  await operate(daemon, `restore --merge ${file}`);
  await rm(file);
  await operate(daemon, "rm -f big");
  await operate(daemon, "sandbox run web --name reader -v fill:/data");
  expect(await exec("reader", "cat /data/note")).toMatchObject({ stdout: "closed\n" });
  await operate(daemon, "rm -f reader");
  await operate(daemon, "volume delete fill");
});

test("checkpoints count, and a sandbox says when its project has no room for one", async () => {
  const { run, quota, limit } = await customer("durable", 200);
  const member = await guestDaemon(["--node-id", "b", "--p2p-listen", "/ip4/127.0.0.1/tcp/0"]);
  try {
    await member.start();
    const { token } = (await admin(0, "POST", "/v1/cluster/join-tokens", {})).body;
    await member.request("POST", "/v1/cluster/join", { token });
    await waitFor("two healthy nodes", async () => {
      const { body } = await admin(0, "GET", "/v1/nodes").catch(() => ({ body: { items: [] } }));
      return (body["items"] as Row[] | undefined)?.filter(({ healthy }) => healthy).length === 2;
    });
    const id = await run({ node: "a", checkpoint_every_s: 10 });
    const { checkpoint } = await waitFor("a checkpoint", async () => {
      const info = await get(id);
      return info.checkpoint !== undefined && info;
    });
    expect(checkpoint?.size_bytes).toBeGreaterThan(0);
    expect((await quota()).disk.checkpoints).toBeGreaterThan(0);
    await limit({ max_disk_bytes: MIB / 4 });
    await expect.poll(async () => (await get(id)).warning, SLOW).toContain("no new checkpoint");
    await limit({ max_disk_bytes: null });
    await expect.poll(async () => (await get(id)).warning ?? "", SLOW).not.toContain("checkpoint:");
    await operate(daemon, `rm -f ${id}`);
    expect((await quota()).used.disk_bytes).toBe(0);
  } finally {
    await member.cli(["cluster", "leave", "--accept-data-loss"]);
    await member.remove();
  }
});
