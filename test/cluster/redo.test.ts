/** Redo in a cluster of three daemons, with failures and concurrent deletions. */
import { randomBytes } from "node:crypto";
import { open, readdir } from "node:fs/promises";
import { join } from "node:path";
import { afterAll, beforeAll, expect, it } from "vitest";
import type { TestCluster } from "../support/cluster.ts";
import { waitFor, type Row } from "../support/daemon.ts";
import { TemplateCluster } from "../support/template-cluster.ts";

let own: TemplateCluster;
let cluster: TestCluster;
let template: string;

beforeAll(async () => {
  own = await TemplateCluster.make();
  ({ cluster } = own);
  await own.makeImage("small", 200_000);
  template = (await own.build(0, "small")).template_id;
  // A redo that succeeds has kept the root filesystem, because the image is gone.
  await own.removeImage("small");
  // The replicas begin with different generations.
  await cluster.inSync();
  await own.redone(1, template, { distribution_scope: ["node-2"] });
  await cluster.inSync();
});
afterAll(() => own.remove());

const folders = (index: number) => cluster.node(index).names("templates");

/** A redo of all nodes keeps the old snapshot for running sandboxes until they end. */
async function redoAllNodes(): Promise<void> {
  expect((await own.start(0, template, "sb-old")).body).toMatchObject({ generation: 1 });
  expect(await own.redone(0, template, { memory_only: true })).toMatchObject({
    status: "READY",
    redo_mode: "ALL",
    ready_node_count: 3,
  });
  await cluster.inSync();
  expect(await own.generations(template)).toEqual([3, 3, 3]);
  expect(await folders(0)).toEqual([`${template}.g1`, `${template}.g3`]);
  // This also holds after a restart.
  await cluster.node(0).kill();
  await cluster.node(0).start();
  await cluster.inSync();
  expect(await folders(0)).toEqual([`${template}.g1`, `${template}.g3`]);
  expect((await own.start(0, template, "sb-new")).body).toMatchObject({ generation: 3 });
  for (const id of ["sb-old", "sb-new"]) await own.stop(0, id);
  await waitFor("the old one to go", async () => (await folders(0)).length === 1);
  expect(await folders(0)).toEqual([`${template}.g3`]);
}

/** Invalid or pointless requests are refused before anything changes. */
async function refuseInvalidRedos(): Promise<void> {
  const before = await own.generations(template);
  expect((await own.redo(0, template, { failed_only: true })).body).toMatchObject({
    code: "no_failed_template_replicas",
  });
  const unknown = await own.redo(0, template, { distribution_scope: ["zz", "node-1", "aa"] });
  expect(unknown.body).toMatchObject({
    code: "invalid_request",
    detail: "target nodes are not healthy or not found: aa,zz",
  });
  expect((await own.redo(0, template, { redo_mode: "NODES" })).status).toBe(400);
  const none = await cluster.node(0).request("POST", "/v1/templates/tpl-none/redo", {});
  expect(none.body).toMatchObject({ code: "template_not_found" });
  expect(await own.generations(template)).toEqual(before);
  const { code, stdout } = await cluster
    .node(0)
    .cli(["tpl", "redo", template, "--node", "node-1", "--wait", "--json"]);
  expect(code, stdout).toBe(0);
  expect(JSON.parse(stdout)).toMatchObject({ status: "READY", redo_mode: "NODES" });
}

/** A failed redo leaves the old replicas in service, and succeeds after the repair. */
async function failAndRepair(): Promise<void> {
  await cluster.inSync();
  const before = await own.generations(template);
  // The root filesystem is damaged on every disk, so no node can deliver it.
  const good = await superblock(0, randomBytes(1_024));
  for (const index of [1, 2]) await superblock(index, randomBytes(1_024));
  const job = await own.redone(0, template, { memory_only: true });
  expect(job).toMatchObject({
    status: "FAILED",
    phase: "SNAPSHOTTING",
    error_code: "redo_not_allowed",
    template_status: "READY",
  });
  expect(job.error_message).toContain("the redo was limited to its memory");
  await waitFor("every node to say so", async () =>
    (await own.replicas(template)).every((one) => (one["redo"] as Row)["phase"] === "FAILED"),
  );
  expect(await own.generations(template)).toEqual(before);
  const resolved = await cluster.node(1).request("POST", "/v1/resolve", { template_id: template });
  expect(resolved.status, JSON.stringify(resolved.body)).toBe(200);
  // One copy is repaired, and the others are fetched from it.
  await cluster.node(0).stop();
  await superblock(0, good);
  await cluster.node(0).start();
  await cluster.inSync();
  expect(await own.redone(2, template, { failed_only: true })).toMatchObject({
    status: "READY",
    redo_mode: "FAILED_ONLY",
    ready_node_count: 3,
    template_status: "READY",
  });
  for (const index of [1, 2]) expect(await superblock(index)).toEqual(good);
}

async function findRootfs(index: number): Promise<string> {
  const root = join(cluster.node(index).dataDir, "artifacts/sha256");
  const [name = ""] = await readdir(root);
  return join(root, name, "rootfs.ext4");
}

/** Reads the file system's superblock, and replaces it if `change` is given. */
async function superblock(index: number, change?: Buffer): Promise<Buffer> {
  const file = await open(await findRootfs(index), "r+");
  try {
    const bytes = Buffer.alloc(1_024);
    await file.read(bytes, 0, bytes.length, 1_024);
    if (change !== undefined) await file.write(change, 0, change.length, 1_024);
    return bytes;
  } finally {
    await file.close();
  }
}

/** Of a deletion and a redo, exactly one succeeds, completely. */
async function raceWithDeletion(): Promise<void> {
  await cluster.inSync();
  const requested = [
    own.redo(1, template),
    cluster.node(2).request("DELETE", `/v1/templates/${template}`),
  ];
  const [again, removal] = await Promise.all(requested);
  if (removal?.status === 200) {
    expect(again?.status).not.toBe(202);
    expect((await cluster.node(2).request("GET", `/v1/templates/${template}`)).status).toBe(404);
  } else {
    expect(removal?.body).toMatchObject({ code: "template_attempt_in_progress" });
    expect(await cluster.node(1).ended(String(again?.body["job_id"]))).toMatchObject({
      status: "READY",
    });
  }
}

it("a template stays in service through redos that succeed, fail or meet its deletion", async () => {
  await redoAllNodes();
  await refuseInvalidRedos();
  await failAndRepair();
  await raceWithDeletion();
});
