/** One cluster loses a disk, then a minority, then the majority, of which a node returns. */
import { cp, readFile, rename, rm } from "node:fs/promises";
import { join } from "node:path";
import { afterAll, beforeAll, expect, it } from "vitest";
import { CLUSTER } from "../../src/domain/index.ts";
import { openCatalog } from "../../src/storage/index.ts";
import type { ClusterState } from "../support/cluster.ts";
import { waitFor, type TestDaemon } from "../support/daemon.ts";
import { realClock } from "../support/real-clock.ts";
import {
  change,
  documented,
  freeze,
  grow,
  openSite,
  runs,
  until,
  whole,
  type Site,
} from "../support/recovery.ts";
import { recordedLog } from "../support/storage.ts";

let site: Site;
let a: TestDaemon, b: TestDaemon, c: TestDaemon, d: TestDaemon, e: TestDaemon;
let web: string;
/** A snapshot that only c has. */
let away: string;
let FILE: string;

const start = (name: string) => site.start(name);
const untilStandalone = (node: TestDaemon) =>
  until([node], "it to be alone", (state) => !state.clustered);
const sees = (node: TestDaemon, alive: number) =>
  until(
    [node],
    `${alive} members`,
    ({ members }) =>
      members.filter(({ self, connected }) => self === true || connected === true).length === alive,
  );
const getAddress = async (node: TestDaemon) =>
  String(((await node.get("/v1/cluster")) as ClusterState)["addresses"]);

/**
 * Restarts the node as a voter that has accepted a tag, whose proposer died before publishing it.
 */
async function withVote(node: TestDaemon, name: string): Promise<void> {
  await node.stop();
  const dir = join(node.dataDir, "catalog");
  const catalog = await openCatalog({ dir, log: recordedLog(), clock: realClock });
  const x = { ...catalog.get(CLUSTER, "tag", "web")?.value, name };
  await catalog.table("register").put(`tag/${name}`, { p: [1, "c"], a: { b: [1, "c"], n: 1, x } });
  await catalog.close();
  await node.start();
}

beforeAll(async () => {
  site = await openSite();
  FILE = join(site.dir, "backup");
  [a, b, c, d, e] = await Promise.all([start("a"), start("b"), start("c"), start("d"), start("e")]);
  web = await site.build(a, { display_name: "web" });
  await grow([a], [b, c, d, e]);
});
afterAll(() => site.remove());

/** Replaces a lost disk, and gets the snapshot that only it had from a backup. */
async function replaceDisk(): Promise<void> {
  const snapshot = await freeze(e, web);
  await whole([a, b, c, d, e]);
  await documented(a, "backup FILE", { FILE });
  const saved = await readFile(FILE);
  await e.remove();
  const { stderr } = await documented(a, "backup FILE", { FILE }, 3);
  expect(stderr).toContain(`missing: ${snapshot}`);
  expect(saved.equals(await readFile(FILE))).toBe(true);
  expect((await documented(a, "cluster remove NODE", { NODE: "e" }, 4)).stderr).toContain(snapshot);
  await documented(a, "cluster remove NODE --accept-data-loss", { NODE: "e" });
  e = await start("e");
  await grow([a, b, c, d], [e]);
  await documented(a, "restore FILE --merge", { FILE });
  await runs(e, "web");
  await runs(a, snapshot);
}

/** Works on without a minority, and replaces it. */
async function replaceMinority(): Promise<void> {
  await Promise.all([d.remove(), e.remove()]);
  await change(a, "PUT", "/v1/tags/meanwhile", { template_id: web });
  await documented(a, "cluster remove NODE", { NODE: "d" });
  // The cluster knows of the sandbox that ran there.
  await documented(a, "cluster remove NODE --accept-data-loss", { NODE: "e" });
  [d, e] = await Promise.all([start("d"), start("f")]);
  await grow([a, b, c], [d, e]);
  for (const node of [d, e]) await runs(node, "meanwhile");
}

/** Forms a cluster of the survivors of a majority, with all that any of them holds. */
async function surviveMajority(): Promise<void> {
  const own = await site.build(b, { distribution_scope: ["b"], writable_layer_size: "24Mi" });
  const snapshot = await freeze(b, own);
  away = await freeze(c, web);
  await whole([a, b, c, d, e]);
  await Promise.all([c.kill(), d.kill(), e.kill()]);
  await Promise.all([withVote(a, "voted-by-a"), withVote(b, "voted-by-b")]);
  // Both have new ports.
  await documented(b, "cluster connect ADDRESS", { ADDRESS: await getAddress(a) });
  await sees(a, 2);
  await until([a, b], "the loss of the quorum", ({ quorum }) => !quorum.available);
  const { stderr } = await documented(a, "backup FILE --records-only", {
    FILE: `${FILE}.minority`,
  });
  expect(stderr).toContain("records may be missing: this node has no quorum");
  const sandbox = await runs(b, web);
  const pulls = site.registry.blobRequests;

  await documented(a, "cluster leave --force");
  await untilStandalone(a);
  const TOKEN = (await documented(a, "cluster token --uses COUNT", { COUNT: "1" })).stdout;
  await documented(b, "cluster leave --force");
  await untilStandalone(b);
  await documented(b, "cluster join TOKEN", { TOKEN });
  await whole([a, b]);

  expect((await b.request("GET", `/v1/sandboxes/${sandbox}`)).status).toBe(200);
  for (const id of ["voted-by-a", "voted-by-b", own, snapshot]) await runs(b, id);
  expect(site.registry.blobRequests).toBe(pulls);
  await site.build(b, { display_name: "web" });
  await waitFor(
    "the lost snapshot to say so",
    async () => (await a.get(`/v1/snapshots/${away}`))["status"] === "FAILED",
  );
}

/** Keeps a returning node out, and then takes it in with what it holds. */
async function takeNodeBack(): Promise<void> {
  await whole([a, b]);
  const tag = await a.get("/v1/tags/web");
  await c.start();
  const knocked = await c.request("POST", "/v1/cluster/connect", { address: await getAddress(a) });
  expect(knocked.status).toBeGreaterThan(400);
  // It can't reach the nodes with the other snapshots.
  const command = "backup FILE --no-volumes --no-sandboxes --allow-incomplete";
  expect((await documented(c, command, { FILE })).stderr).toContain("missing: ");
  await documented(a, "restore FILE --merge", { FILE });
  await documented(c, "cluster leave --force --accept-data-loss");
  await untilStandalone(c);
  const TOKEN = (await documented(a, "cluster token")).stdout;
  await documented(c, "cluster join TOKEN", { TOKEN }, 4);
  await documented(c, "cluster join TOKEN --discard --accept-data-loss", { TOKEN });
  await whole([a, b, c]);
  expect(await c.get("/v1/tags/web")).toEqual(tag);
  for (const node of [a, c]) await runs(node, away);
}

/** Brings a node from an old image of its disk up to date, also with deletions. */
async function restoreOldDisk(): Promise<void> {
  const image = join(site.dir, "disk");
  await c.stop();
  await cp(c.dataDir, image, { recursive: true, filter: (path) => !path.endsWith(".sock") });
  await c.start();
  await whole([a, b, c]);
  await change(c, "DELETE", "/v1/tags/meanwhile");
  await change(c, "PUT", "/v1/tags/later", { template_id: web });
  await c.stop();
  await rm(c.dataDir, { recursive: true });
  await rename(image, c.dataDir);
  await c.start();
  await whole([a, b, c]);
  expect((await c.request("GET", "/v1/tags/meanwhile")).status).toBe(404);
  await runs(c, "later");
}

it("the documented commands recover from each loss", async () => {
  await replaceDisk();
  await replaceMinority();
  await surviveMajority();
  await takeNodeBack();
  await restoreOldDisk();
});
