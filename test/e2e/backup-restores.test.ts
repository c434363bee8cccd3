/** Restores from damaged files and from records alone, over a crash, and with copies and tokens. */
import { createReadStream } from "node:fs";
import { readFile, rename, writeFile } from "node:fs/promises";
import { join } from "node:path";
import { beforeAll, expect, it } from "vitest";
import { readBackup } from "../../src/daemon/control/backups/read.ts";
import { waitFor } from "../support/daemon.ts";
import { change, documented, grow, runs } from "../support/recovery.ts";
import { rewriteBackup } from "../support/backup.ts";
import {
  backUpWithSnapshot,
  before,
  committed,
  file,
  old,
  pinned,
  seenBy,
  site,
  snapshot,
  useBackupSource,
} from "./setup/backup-source.ts";

useBackupSource();

beforeAll(async () => {
  await documented(old, "backup FILE --records-only", file("plain"));
  await backUpWithSnapshot();
  await documented(old, "backup FILE", file("rare"));
});

it("refuses a truncated or damaged file before anything changes", async () => {
  const node = await site.start("careful");
  const good = await readFile(file("all").FILE);
  const flipped = Buffer.from(good);
  flipped[good.indexOf('"old"') + 1] = 0x4f;
  for (const bytes of [good.subarray(0, -1), flipped, ""]) {
    await writeFile(file("bad").FILE, bytes);
    const { stderr } = await documented(node, "restore FILE", file("bad"), 1);
    expect(stderr).toContain("the file is damaged or not a backup");
  }
  for (const path of ["templates", "tags", "artifacts"])
    expect(await node.items(`/v1/${path}`)).toEqual([]);
  expect((await node.names("work")).filter((name) => name.startsWith("import"))).toEqual([]);
});

it("rebuilds templates from records, names the rest, and mends that from files", async () => {
  const node = await site.start("new");
  const { stdout, stderr } = await documented(node, "restore FILE", file("small"), 1);
  expect(stdout).toContain("ready: 2\n");
  expect(stdout).toMatch(new RegExp(`${snapshot} +its files were not in the backup`));
  expect(stdout).toContain(committed);
  expect(stderr).toContain(`${pinned} goes to all nodes`);
  expect(stderr).toContain("other settings (retention_keep_last)");
  expect(await seenBy(node)).toEqual(before);
  await change(node, "POST", "/v1/tags/prod/rollback", {});
  const refused = await documented(node, "restore FILE", file("rare"), 4);
  expect(refused.stderr).toContain("hint: add --merge");
  await documented(node, "restore FILE --merge", file("rare"));
  for (const id of ["web", "prod", committed, snapshot]) await runs(node, id);
  expect(await node.get("/v1/tags/prod")).toMatchObject({ template_id: pinned });
});

it("leaves out the image that a registry delivers, and has the image that it has lost", async () => {
  const [from, to] = await Promise.all([site.start("puller"), site.start("heir")]);
  const id = await site.build(from, {});
  const countImages = async () => {
    await documented(from, "backup FILE", file("withdrawn"));
    return (await readBackup(createReadStream(file("withdrawn").FILE))).manifests.length;
  };
  expect(await countImages()).toBe(0);
  const [served, withdrawn] = [join(site.dir, "image/blobs"), join(site.dir, "withdrawn-blobs")];
  await rename(served, withdrawn);
  try {
    expect(await countImages()).toBe(1);
    await documented(to, "restore FILE", file("withdrawn"));
    await runs(to, id);
  } finally {
    await rename(withdrawn, served);
  }
});

it("restores on-demand templates with their number of copies", async () => {
  const [from, a, b] = await Promise.all([site.start("src"), site.start("c"), site.start("d")]);
  const id = await site.build(from, { on_demand: true, copies: 1 });
  await documented(from, "backup FILE --artifacts", file("on-demand"));
  await grow([a], [b]);
  const pulls = site.registry.blobRequests;
  expect((await documented(a, "restore FILE", file("on-demand"))).stdout).toContain("ready: 1\n");
  for (const node of [a, b]) await runs(node, id);
  await expect
    .poll(() => b.get(`/v1/templates/${id}`))
    .toMatchObject({ on_demand: true, copies: 1, desired_nodes: [expect.any(String)] });
  expect(site.registry.blobRequests).toBe(pulls);
});

it("continues after a crash, also with templates whose jobs are no longer kept", async () => {
  const backup = await readBackup(createReadStream(file("plain").FILE));
  const { job, template } = backup.records;
  job.clear();
  // There are more than are worked on at once, so some have no job at the crash.
  for (const template_id of ["tpl-1", "tpl-2", "tpl-3", "tpl-4"]) {
    template.set(template_id, { ...template.get(pinned)!, template_id });
  }
  await writeFile(file("aged").FILE, rewriteBackup(backup));
  const node = await site.start("crashing");
  site.registry.delayMs = 600_000;
  expect(await node.cli(["restore", file("aged").FILE, "--detach"])).toMatchObject({ code: 0 });
  await node.kill();
  site.registry.delayMs = 0;
  await node.start();
  await waitFor("the restore", async () => (await node.get("/v1/restore"))["waiting"] === 0);
  expect(await node.get("/v1/restore")).toEqual({ ready: 6, waiting: 0, failed: [] });
  expect(await seenBy(node)).toEqual(before);
});

it("brings access tokens back with their roles, and undoes no revocation", async () => {
  const [from, to] = await Promise.all([site.start("from"), site.start("to")]);
  const made = await change(from, "POST", "/v1/tokens", { name: "ci", role: "write" });
  const headers = { authorization: `Bearer ${String(made["token"])}` };
  const status = async (path: string, options: object) =>
    (await to.fetch(to.url, path, options)).status;
  await documented(from, "backup FILE", file("tokens"));
  await documented(to, "restore FILE", file("tokens"));
  expect(await status("/v1/templates", {})).toBe(401);
  expect(await status("/v1/templates", { headers })).toBe(200);
  expect(await status("/v1/backup", { method: "POST", headers })).toBe(403);
  expect(await to.cli(["token", "revoke", "ci"])).toMatchObject({ code: 0 });
  await documented(to, "restore FILE --merge", file("tokens"));
  expect(await status("/v1/templates", { headers })).toBe(401);
});

it("leaves a dropped image dropped, unless the backup has it and the disk has room", async () => {
  const [from, lazy, roomy, tight] = await Promise.all([
    site.start("dropping"),
    site.start("lazy"),
    site.start("roomy", ["--storage-thresholds", "98,99,100"]),
    site.start("tight", ["--storage-thresholds", "1,99,100"]),
  ]);
  const id = await site.build(from, { on_demand: true, copies: 1 });
  await documented(from, "backup FILE --records-only", file("dropped"));
  const backup = await readBackup(createReadStream(file("dropped").FILE));
  backup.records.template.get(id)!.image_dropped = true;
  await writeFile(file("dropped").FILE, rewriteBackup(backup));
  expect((await documented(lazy, "restore FILE", file("dropped"))).stdout).toContain("ready: 1\n");
  expect(await lazy.names("artifacts/sha256")).toEqual([]);

  await documented(lazy, "backup FILE --artifacts", file("pulled"));
  const pulls = site.registry.blobRequests;
  await documented(roomy, "restore FILE", file("pulled"));
  await runs(roomy, id);
  const { stderr } = await documented(tight, "restore FILE", file("pulled"));
  expect(stderr).toContain("dropped images that do not fit on this node");
  expect(await tight.names("artifacts/sha256")).toEqual([]);
  expect(site.registry.blobRequests).toBe(pulls);
  const artifact = backup.records.template.get(id)!.artifact_id!;
  const downloaded = await tight.cli([
    "artifact",
    "download",
    artifact,
    "--output",
    file("ext4").FILE,
  ]);
  expect(downloaded.code, downloaded.stderr).toBe(0);
});
