/** The daemon on a disk that fills up. */
import { mkdir, readdir, rm, writeFile } from "node:fs/promises";
import { join } from "node:path";
import { afterAll, beforeAll, expect, it } from "vitest";
import { waitFor, type Row, type TestDaemon } from "../support/daemon.ts";
import { MIB, StorageNode } from "./storage-node.ts";

let node: StorageNode;
let daemon: TestDaemon;

beforeAll(async () => {
  node = await StorageNode.start();
  ({ daemon } = node);
});
afterAll(() => node.remove());

/** Unknown files are listed by the dry run, then removed. */
async function sweepOrphans(): Promise<void> {
  const stray = join(daemon.dataDir, "artifacts/partial", "0".repeat(64));
  await mkdir(stray, { recursive: true });
  await writeFile(join(stray, "rootfs.ext4"), Buffer.alloc(MIB, 1));
  await mkdir(join(daemon.dataDir, "templates/tpl-gone.new"));
  const found = await waitFor("both to be found", async () => {
    const orphans = (await node.plan())["orphans"] as Row[];
    return orphans.length === 2 ? orphans : undefined;
  });
  expect(found).toMatchObject([
    { folder: "artifacts/partial", name: "0".repeat(64), removed: false },
    { folder: "templates", name: "tpl-gone.new", removed: false },
  ]);
  const text = (await daemon.cli(["gc", "--dry-run"])).stdout;
  expect(text).toMatch(/artifacts\/partial\/0{64} +\S+ +1\.0 MiB .* kept/);
  expect(await readdir(join(daemon.dataDir, "templates"))).toHaveLength(1);
  await waitFor("their grace to end", async () => {
    await daemon.request("POST", "/v1/gc");
    return ((await node.plan())["orphans"] as Row[]).length === 0;
  });
  expect(await daemon.names("artifacts/partial")).toEqual([]);
  expect(await daemon.names("templates")).toEqual([]);
  const metrics = await node.metrics();
  expect(metrics).toContain('templatecenter_orphans_swept_total{folder="templates"} 1');
}

/** Unreferenced artifacts make space for a build; a build without space is refused. */
async function evictForBuild(): Promise<void> {
  const first = await node.make("first");
  expect(first).toMatchObject({ status: "READY" });
  expect(await node.storage()).toMatchObject({ mode: "healthy", writable: true });
  expect((await daemon.request("DELETE", `/v1/templates/${first.template_id}`)).status).toBe(200);
  const [kept = ""] = await daemon.names("artifacts/sha256");
  expect(kept).not.toBe("");

  await node.fillTo(56);
  expect(await node.storage()).toMatchObject({ mode: "healthy", writable: true });
  const second = await node.make("second");
  expect([second.status, second.error_message]).toEqual(["READY", ""]);
  const there = await daemon.names("artifacts/sha256");
  expect(there).toHaveLength(1);
  expect(there).not.toContain(kept);
  expect(await node.metrics()).toContain('templatecenter_evictions_total{kind="unreferenced"} 1');

  const refused = await node.make("first");
  expect(refused).toMatchObject({ status: "FAILED", error_code: "disk_space_low" });
  await node.fillTo(88);
  expect(await node.storage()).toMatchObject({ mode: "reject", writable: false });
  await node.fillTo(98);
  expect(await node.storage()).toMatchObject({ mode: "delete_only", writable: false });
  expect(await node.make("first")).toMatchObject({ error_code: "storage_not_writable" });
  expect(await daemon.names("artifacts/sha256")).toEqual(there);
  expect(await daemon.names("work/artifacts")).toEqual([]);
  await rm(node.filler);
}

it("unknown files and unreferenced artifacts give way before a build is refused", async () => {
  await sweepOrphans();
  await evictForBuild();
});
