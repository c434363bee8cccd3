/** Backs up a family of packed images and a snapshot from two nodes, and restores them over a crash. */
import { randomBytes } from "node:crypto";
import { mkdtemp, readFile, rm, stat } from "node:fs/promises";
import { request } from "node:http";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { afterAll, beforeAll, expect, it } from "vitest";
import { assembleDemoImage } from "../../scripts/lib/demo-image.mjs";
import { assembleOciLayout } from "../../scripts/lib/oci-layout.mjs";
import { readManifest } from "../../src/system/bulk/file-manifest.ts";
import { waitFor, type TestDaemon } from "../support/daemon.ts";
import { guestDaemon } from "../support/guest-daemon.ts";
import { runShell } from "../support/guest-shell.ts";
import { listLiveNames } from "../support/live-files.ts";
import { measurePacks } from "../support/packs.ts";
import { change, grow, runs } from "../support/recovery.ts";

const BASE_BYTES = 8 * 1024 ** 2;
const daemons: TestDaemon[] = [];
let dir: string;
let holder: TestDaemon;
let other: TestDaemon;
let snapshot: string;

const packBytes = (node: TestDaemon) => measurePacks(join(node.dataDir, "artifacts/chunks"));

async function startNode(name: string): Promise<TestDaemon> {
  const flags = ["--node-id", name, "--p2p-listen", "/ip4/127.0.0.1/tcp/0"];
  const node = await guestDaemon([...flags, "--sandbox-pool-size", "0"]);
  daemons.push(node);
  await node.start();
  return node;
}

async function cli(node: TestDaemon, ...args: string[]): Promise<void> {
  const { code, stdout, stderr } = await node.cli(args);
  expect(code, stdout + stderr).toBe(0);
}

async function convert(display_name: string, source_image_ref: string): Promise<void> {
  const { job_id } = await holder.submit({
    display_name,
    source_image_ref,
    on_demand: true,
    copies: 1,
    writable_layer_size: "64Mi",
    container_overrides: { resources: { cpu: "1000m", mem: "128Mi" } },
  });
  expect(await holder.ended(job_id)).toMatchObject({ status: "READY" });
}

beforeAll(async () => {
  dir = await mkdtemp(join(tmpdir(), "tc-backup-packs-"));
  [holder, other] = await Promise.all([startNode("a"), startNode("b")]);
  const sources = join(dir, "sources");
  await convert("web", (await assembleDemoImage(join(sources, "web"))).reference);
  const toLayer = (path: string, bytes: number) => ({
    entries: [{ path, type: "file" as const, content: randomBytes(bytes) }],
  });
  const base = toLayer("base", BASE_BYTES);
  for (const name of ["one", "two", "three"]) {
    const layers = [base, toLayer(name, 1_000)];
    await assembleOciLayout(join(sources, name), { layers, tag: "demo" });
    await convert(name, `oci:${join(sources, name)}:demo`);
  }
  await rm(sources, { recursive: true });
  await grow([holder], [other]);
});

afterAll(async () => {
  for (const node of daemons) await node.remove();
  await rm(dir, { recursive: true, force: true });
});

/** Writes a backup that is smaller than the packs of its images. */
async function backUpImages(): Promise<void> {
  await cli(other, "backup", join(dir, "images"), "--irreplaceable");
  const { size } = await stat(join(dir, "images"));
  expect(size).toBeGreaterThan(BASE_BYTES);
  expect(size).toBeLessThan(packBytes(holder));
}

/** Backs up a snapshot without fetching its image to the snapshot's node. */
async function backUpSnapshot(): Promise<void> {
  const id = await runs(other, "web");
  await runShell(other, id, "echo kept >/note");
  const taken = await change(other, "POST", `/v1/sandboxes/${id}/snapshots`, {});
  snapshot = String(taken["snapshot_id"]);
  await change(other, "DELETE", `/v1/sandboxes/${id}`);
  await cli(holder, "backup", join(dir, "all"), "--irreplaceable");
  expect(await other.names("artifacts/sha256")).toEqual([]);
  await Promise.all([holder.kill(), other.kill()]);
}

/** Keeps nothing of a restore that crashes, and then restores straight into packs. */
async function restoreOverCrash(): Promise<void> {
  const node = await startNode("new");
  const upload = request({
    socketPath: join(node.dataDir, "templatecenter.sock"),
    method: "POST",
    path: "/v1/restore",
    headers: { "content-type": "application/x-tar" },
  });
  upload.on("error", () => undefined).write((await readFile(join(dir, "images"))).subarray(0, -1));
  await waitFor("the base's chunks", () => packBytes(node) > BASE_BYTES);
  await node.kill();
  await node.start();
  await waitFor("the collection", () => packBytes(node) === 0);

  await cli(node, "restore", join(dir, "all"), "--detach");
  const names = listLiveNames(join(node.dataDir, "artifacts/sha256"));
  expect(names.filter((name) => name.endsWith(".ext4"))).toEqual([]);
  expect(packBytes(node)).toBeLessThan(1.1 * packBytes(holder));
  await waitFor("the restore", async () => (await node.get("/v1/restore"))["waiting"] === 0);
  expect(await node.get("/v1/restore")).toEqual({ ready: 5, waiting: 0, failed: [] });
  expect(await runShell(node, await runs(node, snapshot), "cat /note")).toBe("kept\n");
  for (const { artifact_id, digest } of await node.items("/v1/artifacts")) {
    await cli(node, "artifact", "download", String(artifact_id), "--output", join(dir, "ext4"));
    expect((await readManifest(join(dir, "ext4"))).digest).toBe(digest);
  }
}

it("a backup of packed images and a snapshot is small, and is restored over a crash", async () => {
  await backUpImages();
  await backUpSnapshot();
  await restoreOverCrash();
});
