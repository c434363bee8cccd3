/** A disk that becomes short of space without requests. The daemon checks it every 30 s. */
import { open, rm } from "node:fs/promises";
import { afterAll, beforeAll, expect, it } from "vitest";
import { waitFor, type Row, type TestDaemon } from "../support/daemon.ts";
import { DATA_BYTES, MIB, StorageNode } from "./storage-node.ts";

let node: StorageNode;
let daemon: TestDaemon;

beforeAll(async () => {
  node = await StorageNode.start();
  ({ daemon } = node);
});
afterAll(() => node.remove());

/** Modes follow the disk; unreferenced artifacts are evicted; builds without space are refused. */
async function crossThresholds(): Promise<void> {
  const first = await node.make("first");
  expect(first).toMatchObject({ status: "READY" });
  expect(await node.storage()).toMatchObject({ mode: "healthy", writable: true, volume_count: 1 });
  expect((await daemon.request("DELETE", `/v1/templates/${first.template_id}`)).status).toBe(200);
  expect(await daemon.names("artifacts/sha256")).toHaveLength(1);

  // The artifact stays for its grace period unless disk space is short.
  await node.fillTo(88);
  expect(await node.storage()).toMatchObject({ mode: "reject", writable: false });
  const { evictions } = await node.plan();
  // This may have happened already, because the disk is checked every 30 s.
  for (const one of evictions as Row[]) {
    const { artifact_id } = first;
    expect(one).toMatchObject({ artifact_id, kind: "unreferenced", bytes: DATA_BYTES });
  }
  await waitFor("the eviction", async () => (await node.storage())["mode"] === "warn");
  expect(await daemon.names("artifacts/sha256")).toEqual([]);

  const refused = await node.make("second");
  expect(refused).toMatchObject({ status: "FAILED", error_code: "disk_space_low" });
  expect(refused.error_message).toMatch(/MiB are needed on node .*, [\d.]+ MiB are free; delete/);

  await node.fillTo(98);
  expect(await node.storage()).toMatchObject({ mode: "delete_only", writable: false });
  const view = await daemon.cli(["storage", "--refresh"]);
  expect(view.stdout).toMatch(/delete_only +98%/);
  expect(await node.make("second")).toMatchObject({ error_code: "storage_not_writable" });
  expect(await daemon.names("artifacts/sha256")).toEqual([]);
  expect(await daemon.names("work/artifacts")).toEqual([]);

  await rm(node.filler);
  expect(await node.make("second")).toMatchObject({ status: "READY" });
  const metrics = await node.metrics();
  expect(metrics).toContain('templatecenter_evictions_total{kind="unreferenced"} 1');
  expect(metrics).toContain('templatecenter_storage_refused_total{what="build"} 2');
}

/** A disk without free bytes is reported, and recovers without a restart. */
async function fillCompletely(): Promise<void> {
  const file = await open(node.filler, "w");
  const fill = async (bytes: number) => {
    for (;;) await file.write(Buffer.alloc(bytes, 1));
  };
  for (const bytes of [MIB, 4 * 1024]) {
    await expect(fill(bytes)).rejects.toMatchObject({ code: "ENOSPC" });
  }
  await file.close();
  const full = { mode: "delete_only", free_bytes: 0, write_error: "ENOSPC", healthy: false };
  expect((await daemon.items("/v1/storage"))[0]).toMatchObject(full);
  expect((await daemon.get("/v1/nodes/self"))["storage"]).toMatchObject({ mode: "delete_only" });
  const ready = await daemon.request("GET", "/readyz");
  expect(ready).toMatchObject({ status: 503, body: { status: "unavailable" } });
  expect(await node.metrics()).toMatch(/^templatecenter_storage_write_failing 1$/m);
  const { code, stdout } = await daemon.cli(["doctor"]);
  expect([code, stdout]).toEqual([1, expect.stringMatching(/^fail +disk +delete_only: .*ENOSPC/m)]);
  const response = await daemon.request("POST", "/v1/templates/from-image", node.request("first"));
  // The catalog may have had space for this row, but not for the end of the job.
  if (response.status !== 202) expect(response.body).toMatchObject({ code: "catalog_degraded" });
  await rm(node.filler);
  await waitFor("it to write again", async () => {
    const { ok } = await daemon.fetch(daemon.url, "/readyz");
    return ok && (await node.storage())["mode"] === "healthy";
  });
  if (response.status === 202) await daemon.ended(String(response.body["job_id"]));
}

it("a daemon evicts and refuses while its disk fills up, and then recovers", async () => {
  await crossThresholds();
  await fillCompletely();
});
