/** Daemons without guests and a real S3 server: losses, restores, faults and collection. */
import { randomBytes } from "node:crypto";
import { writeFile } from "node:fs/promises";
import { join } from "node:path";
import { afterAll, afterEach, beforeAll, beforeEach, expect, it } from "vitest";
import type { Row, TestDaemon } from "../support/daemon.ts";
import { change, freeze, grow, openSite, runs, type Site } from "../support/recovery.ts";
import { bucketStatus, startS3, succeeds, uploaded, type S3 } from "./server.ts";

let s3: S3;
let site: Site;

beforeAll(async () => void (s3 = await startS3()));
afterAll(() => s3.remove());
beforeEach(async () => void (site = await openSite()));
afterEach(async () => {
  s3.state.isCut = false;
  await site.remove();
});

const findings = async (node: TestDaemon) => {
  const { stdout } = await node.cli(["doctor"]);
  return stdout
    .split("\n")
    .filter((line) => /\bbucket\b/.test(line))
    .join("\n");
};

it("brings templates and snapshots back after the loss of every node", async () => {
  const [a, b] = await Promise.all(["a", "b"].map((id) => site.start(id, s3.flags("lost"))));
  await grow([a!], [b!]);
  const web = await site.build(a!, { on_demand: true, copies: 1 });
  const snapshot = await freeze(b!, web);
  const job = await change(a!, "POST", "/v1/templates/commit", { sandbox_id: await runs(a!, web) });
  const committed = (await a!.ended(String(job["job_id"]))).template_id;
  const backup = join(site.dir, "backup");
  expect(await succeeds(a!, "bucket", "status", "--wait")).toMatch(/pending: +0/);
  await succeeds(a!, "backup", backup, "--records-only");
  const digests = (await a!.items("/v1/artifacts")).map(({ digest }) =>
    String(digest).slice(7, 23),
  );
  await Promise.all([a!.remove(), b!.remove()]);

  for (const { Key } of await s3.list("lost")) {
    const text = Key + Buffer.from((await s3.client.getObjectArrayBuffer(Key))!).toString("latin1");
    for (const secret of [...digests, snapshot, "TCCHUNK1"]) expect(text).not.toContain(secret);
  }

  const pulls = site.registry.blobRequests;
  const key = s3.file(await succeeds(a!, "restore", backup, "--bucket-key"));
  const flags = s3.flags("lost", { key_file: key });
  const node = await site.start("new", flags);
  expect(await succeeds(node, "restore", backup)).toContain("ready: 3\n");
  for (const id of [web, committed, snapshot]) await runs(node, id);
  expect(site.registry.blobRequests).toBe(pulls);
  await expect.poll(() => findings(node)).toContain("every node can use it");

  // A restore while the bucket is down does what it can, and is finished later.
  s3.state.isCut = true;
  const late = await site.start("late", flags);
  expect((await late.cli(["restore", backup])).stderr).toMatch(/bucket cannot be used.*--merge/);
  await runs(late, web);
  s3.state.isCut = false;
  expect(await succeeds(late, "restore", backup, "--merge")).toContain("ready: ");
  for (const id of [committed, snapshot]) await runs(late, id);
});

it("fetches a snapshot and an image whose only node stays down, in a cluster that lives", async () => {
  const flags = [...s3.flags("minority"), "--on-demand-repair-after", "1s"];
  const [a, b, c] = await Promise.all(["a", "b", "c"].map((id) => site.start(id, flags)));
  await grow([a!], [b!, c!]);
  const all = [a!, b!, c!];
  const web = await site.build(a!, { on_demand: true, copies: 1 });
  const [holder] = (await a!.get(`/v1/templates/${web}`))["desired_nodes"] as string[];
  const [lost] = all.splice("abc".indexOf(holder!), 1);
  const snapshot = await freeze(lost!, web);
  await uploaded(lost!, 2);
  const pulls = site.registry.blobRequests;
  await uploaded(all[0]!, 2);
  await lost!.kill();
  const replicas = async () =>
    (await all[0]!.get(`/v1/snapshots/${snapshot}`))["replicas"] as Row[];
  const isNew = ({ node_id, status }: Row) => node_id !== holder && status === "READY";
  await expect.poll(async () => (await replicas()).some(isNew)).toBe(true);
  await change(all[0]!, "POST", "/v1/sandboxes", { template_id: snapshot, node: "any" });
  for (const node of all) await runs(node, web);
  expect(site.registry.blobRequests).toBe(pulls);

  // The removal of a snapshot's only node loses nothing.
  await succeeds(all[0]!, "cluster", "remove", holder!, "--accept-data-loss");
  const [staying, leaving] = all as [TestDaemon, TestDaemon];
  const second = await freeze(leaving, web);
  for (const { sandbox_id } of await leaving.items("/v1/sandboxes")) {
    await change(leaving, "DELETE", `/v1/sandboxes/${String(sandbox_id)}`);
  }
  await uploaded(staying, 3);
  await succeeds(
    staying,
    "cluster",
    "remove",
    String((await leaving.get("/v1/nodes/self"))["node_id"]),
  );
  await runs(staying, second);
});

it("names what is wrong with the bucket, and works on without it", async () => {
  const first = await site.start("first", s3.flags("faults"));
  await expect.poll(async () => (await bucketStatus(first)).key_id).not.toBe("");
  const credentials = s3.file(s3.login.replace(/\n$/, "0\n"));
  const faults = [
    [{ key_file: s3.file(randomBytes(32).toString("hex")) }, /its data has the key/],
    [{ key_file: s3.file("secret") }, /must have 64 hexadecimal digits/],
    [{ url: s3.url.replace("fleet", "missing") }, /no such bucket/],
    [{ credentials_file: credentials }, /403 SignatureDoesNotMatch: check the credentials/],
  ] as const;
  let node = first;
  for (const [changed, text] of faults) {
    await node.remove();
    node = await site.start("faulty", s3.flags("faults", changed));
    const { code, stderr } = await node.cli(["bucket", "status"]);
    expect({ code, stderr }).toEqual({ code: 75, stderr: expect.stringMatching(text) });
  }
  await runs(node, await site.build(node));
  await expect.poll(() => findings(node)).toMatch(/fail.*SignatureDoesNotMatch/i);
  await expect.poll(() => findings(node)).toMatch(/bucket-listing has failed \d+ times: .*403/);
  await writeFile(credentials, s3.login);
  await uploaded(node, 1);
  await expect.poll(() => findings(node)).not.toContain("bucket-listing");

  s3.state.isCut = true;
  await freeze(node, await site.build(node));
  expect((await bucketStatus(node)).problem).toContain("cannot be reached");
  s3.state.isCut = false;
  await uploaded(node, 2);
});

it("collects unused data, but none that a cluster with the same key has", async () => {
  const flags = s3.flags("shared", { grace: "1s" });
  const old = await site.start("old", flags);
  const web = await site.build(old);
  const snapshot = await freeze(old, web);
  await uploaded(old, 2);
  const backup = join(site.dir, "backup");
  await succeeds(old, "backup", backup, "--records-only");
  const names = async (folder: string) => (await s3.list("shared", folder)).map(({ Key }) => Key);
  const packs = await names("packs/");

  // The restored cluster deletes what it knows, and does not know the later template.
  await site.build(old, { writable_layer_size: "32Mi" });
  await uploaded(old, 3);
  const all = await names("packs/");
  const restored = await site.start("restored", flags);
  await succeeds(restored, "restore", backup);
  await uploaded(restored, 2);
  expect(await names("entries/")).toHaveLength(5);
  await change(restored, "DELETE", `/v1/snapshots/${snapshot}`);
  await expect.poll(() => names("entries/")).toHaveLength(4);
  const passes = () => s3.state.requests.filter((one) => /^PUT .*\/collection\//.test(one)).length;
  await expect.poll(passes).toBeGreaterThan(passes() + 8);
  expect(await names("packs/")).toEqual(all);

  // A lost object is uploaded again.
  await s3.client.deleteObject(packs[0]!);
  await expect.poll(() => names("packs/")).not.toEqual(all.filter((name) => name !== packs[0]));
  await uploaded(old, 3);

  await old.remove();
  const [other] = (await bucketStatus(restored)).other_clusters;
  expect(other?.entry_count).toBe(3);
  expect((await restored.cli(["bucket", "release", "0123456789abcdef"])).code).toBe(3);
  await uploaded(restored, 1);
  await succeeds(restored, "bucket", "release", other!.id);
  await expect.poll(() => names("files/")).toHaveLength(1);
  await change(restored, "DELETE", `/v1/templates/${web}`);
  await expect.poll(() => names("packs/")).toEqual([]);
  expect([...(await names("files/")), ...(await names("entries/"))]).toEqual([]);
});
