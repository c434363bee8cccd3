/** Backups of a running daemon, restored into new ones. */
import { createReadStream } from "node:fs";
import { readFile, stat, writeFile } from "node:fs/promises";
import { join } from "node:path";
import { afterAll, beforeAll, expect, it } from "vitest";
import { readBackup, readUsage } from "../../src/daemon/control/backups/read.ts";
import { loadConfig } from "../../src/daemon/host/config.ts";
import { waitFor, type Row, type TestDaemon } from "../support/daemon.ts";
import { longTest } from "../support/long.ts";
import {
  change,
  documented,
  freeze,
  grow,
  openSite,
  runs,
  type Site,
} from "../support/recovery.ts";
import { rewriteBackup } from "../support/backup.ts";

let site: Site;
let old: TestDaemon;
let web: string;
let pinned: string;
let committed: string;
let snapshot: string;
let before: Row[];

const file = (name: string) => ({ FILE: join(site.dir, name) });
const seenBy = async (node: TestDaemon) => [
  await node.get("/v1/tags/prod"),
  { ...(await node.get(`/v1/templates/${web}/request`)), request_id: "" },
];

beforeAll(async () => {
  site = await openSite();
  old = await site.start("old", ["--retention-keep-last", "7"]);
  const container_overrides = { envs: [{ key: "MODE", value: "kept" }] };
  web = await site.build(old, { display_name: "web", container_overrides });
  pinned = await site.build(old, { distribution_scope: ["old"] });
  for (const template_id of [pinned, web])
    await change(old, "PUT", "/v1/tags/prod", { template_id });
  await documented(old, "backup FILE", file("plain"));
  snapshot = await freeze(old, web);
  const job = await change(old, "POST", "/v1/templates/commit", {
    sandbox_id: await runs(old, web),
  });
  committed = (await old.ended(String(job["job_id"]))).template_id;
  before = await seenBy(old);
  await documented(old, "backup FILE", file("small"));
  await documented(old, "backup FILE --irreplaceable", file("rare"));
  await documented(old, "backup FILE --artifacts", file("all"));
});
afterAll(() => site.remove());

it("writes a small, private file with the settings, and says what it does not protect", async () => {
  const { mode, size } = await stat(file("small").FILE);
  expect(mode & 0o777).toBe(0o600);
  expect(size).toBeLessThan(20_000);
  const { stdout, stderr } = await documented(old, "restore FILE --check", file("small"));
  expect(stdout).toContain("templates: 3\nsnapshots: 1\ntags: 2\n");
  expect(stderr).toContain("no registry can rebuild 2 ");
  const { stdout: text } = await documented(old, "restore FILE --settings", file("small"));
  const { config } = loadConfig({
    flags: {},
    environment: {},
    hostname: "",
    file: { path: "", text },
  });
  expect(config).toMatchObject({ node_id: "old", retention_keep_last: 7 });
});

longTest("refuses a blank name and a folder's name before it asks for a backup", async () => {
  const blank = await documented(old, "backup FILE", { FILE: "" }, 2);
  expect(blank.stderr).toContain("the name of the file to write is blank");
  const folder = await documented(old, "backup FILE", { FILE: `${site.dir}/new/` }, 2);
  expect(folder.stderr).toContain("new/ ends with a slash");
});

longTest("refuses a truncated or damaged file before anything changes", async () => {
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

longTest("rebuilds templates from records, names the rest, and mends that from files", async () => {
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

it("restores a whole new cluster without the registry", async () => {
  const [a, b] = await Promise.all([site.start("a"), site.start("b")]);
  await grow([a], [b]);
  const pulls = site.registry.blobRequests;
  expect((await documented(b, "restore FILE", file("all"))).stdout).toContain("ready: 4\n");
  expect(await seenBy(b)).toEqual(before);
  let seconds = 0;
  for await (const rows of readUsage(await readBackup(createReadStream(file("all").FILE)))) {
    for (const { counters } of rows) seconds += counters.sandbox_seconds;
  }
  expect(seconds).toBeGreaterThan(0);
  await documented(a, "restore FILE --merge", file("small"));
  expect(await a.items("/v1/usage?since=2020-01-01T00:00:00Z")).toMatchObject([
    { sandbox_seconds: expect.closeTo(seconds, 2) },
  ]);
  for (const id of ["prod", pinned, committed]) await runs(a, id);
  await runs(b, snapshot);
  expect(site.registry.blobRequests).toBe(pulls);

  // A merge says what to do about a template whose only node is gone.
  await site.build(b, { distribution_scope: ["a"] });
  await documented(b, "backup FILE", file("limited"));
  await documented(b, "cluster remove NODE --accept-data-loss", { NODE: "a" });
  const { stdout } = await documented(b, "restore FILE --merge", file("limited"), 1);
  expect(stdout).toContain("it is limited to a, which the cluster lacks");
});

longTest("restores on-demand templates with their number of copies", async () => {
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

longTest("continues after a crash, also with templates whose jobs are no longer kept", async () => {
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

longTest("brings access tokens back with their roles, and undoes no revocation", async () => {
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
