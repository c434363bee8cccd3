/** Downloads an artifact from a node that does not hold it, on real daemons without guests. */
import { readFile, stat } from "node:fs/promises";
import { join } from "node:path";
import { afterAll, beforeAll, expect, it, onTestFinished } from "vitest";
import { readBackup } from "../../src/daemon/control/backups/read.ts";
import { readManifest } from "../../src/system/bulk/file-manifest.ts";
import type { Row, TestDaemon } from "../support/daemon.ts";
import { grow, openSite, whole, type Site } from "../support/recovery.ts";

let site: Site;
let holders: TestDaemon[];
let other: TestDaemon;
let artifact: Row;
let id: string;

const path = () => join(site.dir, "root.ext4");
const download = () => other.cli(["artifact", "download", id, "--output", path()]);

beforeAll(async () => {
  site = await openSite();
  const [a, b, c] = await Promise.all([site.start("a"), site.start("b"), site.start("c")]);
  await grow([a], [b]);
  const template = await site.build(a, { on_demand: true, copies: 2 });
  await grow([a, b], [c]);

  [holders, other] = [[a, b], c];
  id = String((await c.get(`/v1/templates/${template}`))["artifact_id"]);
  artifact = await c.get(`/v1/artifacts/${id}?include_token=true`);
  expect(artifact["holders"]).toEqual(["a", "b"]);
});
afterAll(() => site.remove());

it("writes the file with its holes", async () => {
  expect(await download()).toMatchObject({ code: 0 });
  expect((await readManifest(path())).digest).toBe(artifact["digest"]);
  const { blocks, size } = await stat(path());
  expect(blocks * 512).toBeLessThan(size / 10);
});

it.each(["/v1/artifacts/ID/content?", "/cube/template/artifact/download?artifact_id=ID&"])(
  "serves ranges and HEAD of %s, but only with the token",
  async (route) => {
    const request = (options: object, token = String(artifact["download_token"])) =>
      other.fetch(other.url, `${route.replace("ID", id)}token=${token}`, options);
    expect(await download()).toMatchObject({ code: 0 });
    const bytes = await readFile(path());
    const part = await request({ headers: { range: "bytes=1024-2047" } });
    expect(part.status).toBe(206);
    expect(Buffer.from(await part.arrayBuffer())).toEqual(bytes.subarray(1_024, 2_048));
    const head = await request({ method: "HEAD" });
    expect(head.headers.get("content-length")).toBe(String(bytes.length));
    expect(await (await request({}, "wrong")).text()).toContain("is not valid");
  },
);

it("backs up the image of other nodes", async () => {
  const done = await other.cli(["backup", join(site.dir, "backup"), "--artifacts"]);
  expect(done.code, done.stderr).toBe(0);
  expect((await stat(join(site.dir, "backup"))).size).toBeGreaterThan(200_000);
});

it("writes a backup in format 3 only for a caller that reads that format", async () => {
  const request = (headers: Record<string, string>) =>
    other.fetch(other.url, "/v1/backup?files=all", { method: "POST", headers });
  for (const [headers, version] of [
    [{ "x-backup-format": "2" }, 2],
    [{}, 3],
    [{ "x-backup-format": "9" }, 3],
  ] as const) {
    const { header, manifests } = await readBackup((await request(headers)).body!);
    expect([header.version, manifests.length]).toEqual([version, 1]);
  }
  expect((await request({ "x-backup-format": "new" })).status).toBe(400);
});

it("turns to the next holder, and names the holders when none responds", async () => {
  onTestFinished(async () => {
    for (const node of holders) if (!node.isRunning) await node.start();
    await whole([...holders, other]);
  });
  await holders[0]!.kill();
  expect(await download()).toMatchObject({ code: 0 });
  await holders[1]!.kill();
  expect((await download()).stderr).toContain("is on a and b, which c cannot reach");
});
