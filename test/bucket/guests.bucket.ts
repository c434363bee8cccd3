/** Real guests and a real S3 server: disks on demand, and the loss of every node. */
import { createHash, randomBytes } from "node:crypto";
import { createReadStream } from "node:fs";
import { mkdtemp, rm } from "node:fs/promises";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { pipeline } from "node:stream/promises";
import { afterAll, beforeAll, expect, it, onTestFinished } from "vitest";
import { assembleDemoImage } from "../../scripts/lib/demo-image.mjs";
import type { TestDaemon } from "../support/daemon.ts";
import { startFakeRegistry } from "../support/fake-registry.ts";
import { guestDaemon } from "../support/guest-daemon.ts";
import { ImageFamily, convert, randomLayer } from "../support/image-family.ts";
import { change, grow, runs } from "../support/recovery.ts";
import { bucketStatus, startS3, succeeds, uploaded, type S3 } from "./server.ts";

/** No start reads this file, and so no node caches the whole image. */
const UNREAD = randomBytes(12 * 1024 ** 2).toString("hex");
const READ_BYTES = 500_000;
const COUNTER = "(n=0; while :; do n=$((n+1)); echo $n > /dev/shm/n; busybox usleep 50000; done)";
const nodes: TestDaemon[] = [];
let s3: S3;
let dir: string;

async function start(name: string, prefix = "guests"): Promise<TestDaemon> {
  const own = ["--node-id", name, "--p2p-listen", "/ip4/127.0.0.1/tcp/0"];
  const node = await guestDaemon([...own, ...s3.flags(prefix)]);
  nodes.push(node);
  await node.start();
  await expect.poll(async () => (await bucketStatus(node)).key_id).not.toBe("");
  return node;
}

const shell = (node: TestDaemon, sandbox: string, script: string) =>
  succeeds(node, "sandbox", "exec", sandbox, "--", "/bin/sh", "-c", script);

async function expectCounting(node: TestDaemon, sandbox: string): Promise<void> {
  const read = async () => Number(await shell(node, sandbox, "busybox cat /dev/shm/n"));
  await expect.poll(read).toBeGreaterThan(0);
  await expect.poll(read).toBeGreaterThan(await read());
}

/** Hashes the base snapshot's memory below a snapshot, as far as a small guest has used it. */
async function hashBase(node: TestDaemon, id: string): Promise<string> {
  const folder = (await node.names("templates")).find((name) => name.startsWith(id));
  const path = join(node.dataDir, "templates", String(folder), "memory.base");
  const hash = createHash("sha256");
  await pipeline(createReadStream(path, { end: 128 * 1024 ** 2 }), hash);
  return hash.digest("hex");
}

beforeAll(async () => {
  dir = await mkdtemp(join(tmpdir(), "tc-bucket-"));
  s3 = await startS3();
});
afterAll(async () => {
  for (const node of nodes) await node.remove();
  await Promise.all([s3.remove(), rm(dir, { recursive: true, force: true })]);
});

it("serves a guest's disk, and brings back snapshots, durable sandboxes and volumes", async () => {
  const { reference } = await assembleDemoImage(join(dir, "image"), { pages: { unread: UNREAD } });
  const a = await start("a");
  const create = ["tpl", "create-from-image", "--image", reference, "--name", "web", "--wait"];
  create.push("--writable-layer-size", "64Mi", "--cpu", "1000", "--memory", "128");
  await succeeds(a, ...create, "--on-demand", "--copies", "1");
  const b = await start("b");
  await grow([a], [b]);
  const reader = await runs(b, "web");
  const background = `busybox mkdir -p /dev/shm; ${COUNTER} >/dev/null 2>&1 &`;
  await shell(b, reader, background);
  const { snapshot_id } = await change(b, "POST", `/v1/sandboxes/${reader}/snapshots`, {});
  const mounts = [{ name: "own", path: "/data", anonymous: true, create: { size_bytes: 2 ** 25 } }];
  await change(a, "POST", "/v1/sandboxes", { template_id: "web", node: "a", name: "db", mounts });
  await shell(a, "db", "echo row > /data/note; busybox sync; echo 3 > /proc/sys/vm/drop_caches");
  await succeeds(a, "snapshot", "create", "db", "--name", "rows");
  await change(a, "DELETE", "/v1/sandboxes/db");
  await uploaded(b, 3);
  const backup = join(dir, "backup");
  await succeeds(a, "backup", backup, "--records-only");

  // The sandbox is newer than the backup, and its second pause replaces its first checkpoint.
  await change(a, "POST", "/v1/volumes", { name: "data", size_bytes: 32 * 1024 ** 2, node: "a" });
  const volumes = [{ name: "data", path: "/data" }];
  const request = { template_id: "web", node: "a", name: "kept", durable: true, volumes };
  await change(a, "POST", "/v1/sandboxes", request);
  await shell(a, "kept", `echo first > /note; ${background}`);
  await succeeds(a, "sandbox", "pause", "kept");
  await succeeds(a, "sandbox", "resume", "kept");
  await shell(a, "kept", "echo second | busybox tee /note /data/note");
  await succeeds(a, "sandbox", "pause", "kept");
  await succeeds(a, "volume", "create", "spare", "--size", "32MiB", "--node", "a");
  const mounting = {
    template_id: "web",
    name: "user",
    volumes: [{ name: "spare", path: "/data" }],
  };
  await change(a, "POST", "/v1/sandboxes", mounting);
  await shell(a, "user", "echo spare > /data/note; busybox sync");
  await change(a, "DELETE", "/v1/sandboxes/user");
  await succeeds(a, "volume", "copies", "spare", "2");
  expect(await bucketStatus(a)).toMatchObject({ stored_count: 5, pending_count: 0 });

  await a.remove();
  const before = s3.state.requests.length;
  const sum = createHash("md5")
    .update(`${UNREAD.slice(-READ_BYTES + 1)}\n`)
    .digest("hex");
  const read = `busybox tail -c ${READ_BYTES} /www/cgi-bin/unread | busybox md5sum`;
  expect(await shell(b, reader, read)).toContain(sum);
  expect
    .soft(s3.state.requests.slice(before))
    .toContainEqual(expect.stringMatching(/^GET .*\/packs\//));
  const base = await hashBase(b, String(snapshot_id));
  await b.remove();
  await rm(join(dir, "image"), { recursive: true });

  const c = await start("c");
  expect(await succeeds(c, "restore", backup)).toContain("ready: 3\n");
  expect(await shell(c, await runs(c, "web"), read)).toContain(sum);
  await expectCounting(c, await runs(c, String(snapshot_id)));
  // No two boots give the same memory, and the backup has only records.
  expect(await hashBase(c, String(snapshot_id))).toBe(base);
  expect(await shell(c, await runs(c, "rows"), "busybox cat /data/note")).toBe("row\n");
  await succeeds(c, "sandbox", "resume", "kept");
  await expectCounting(c, "kept");
  expect(await shell(c, "kept", "busybox cat /note /data/note")).toBe("second\nsecond\n");
  await change(c, "POST", "/v1/sandboxes", mounting);
  expect(await shell(c, "user", "busybox cat /data/note")).toBe("spare\n");
  await change(c, "DELETE", "/v1/sandboxes/user");

  // The bucket is the only other holder of a node that is alone.
  await succeeds(c, "sandbox", "pause", "kept");
  await uploaded(c, 5);
});

it("stores the common base of two images once", async () => {
  const family = new ImageFamily(await startFakeRegistry());
  onTestFinished(() => family.registry.stop());
  const node = await start("family", "family");
  const measure = async () =>
    (await s3.list("family", "packs/")).reduce((sum, { Size }) => sum + Size, 0);
  const base = randomLayer(8_000_000);
  await convert(node, family.add([base, randomLayer()]));
  // The newest version of the repository has another base, so only the parts lead to the first.
  await convert(node, family.add([randomLayer()]));
  await uploaded(node, 2);
  const before = await measure();
  expect(before).toBeGreaterThan(8_000_000);
  await convert(node, family.add([base, randomLayer()]));
  await uploaded(node, 3);
  expect((await measure()) - before).toBeLessThan(1_000_000);
});
