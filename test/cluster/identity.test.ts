/** Ids, names and lists of sandboxes on three daemons, with churn, a dead node and a partition. */
import { once } from "node:events";
import { connect, createServer, type AddressInfo } from "node:net";
import { join } from "node:path";
import { afterAll, afterEach, beforeAll, expect, it, onTestFinished } from "vitest";
import { frames, waitFor, type Row } from "../support/daemon.ts";
import { evaluateSdk } from "../support/e2b-sdk.ts";
import { TemplateCluster } from "../support/template-cluster.ts";

const ALL = [0, 1, 2];
let own: TemplateCluster;
let template_id: string;

beforeAll(async () => {
  own = await TemplateCluster.make();
  await own.makeImage("small");
  ({ template_id } = await own.build(0, "small"));
  await own.cluster.inSync();
});
afterAll(() => own.remove());
afterEach(async () => {
  for (const { sandbox_id, node_id } of await own.node(0).items("/v1/sandboxes?cluster=true")) {
    await own.stop(0, `${String(sandbox_id)}@${String(node_id)}`);
  }
});

const run = (index: number, more: Row = {}) =>
  own.node(index).request("POST", "/v1/sandboxes", { template_id, node: "self", ...more });
const start = async (index: number, more: Row = {}): Promise<string> => {
  const { status, body } = await run(index, more);
  expect(status, JSON.stringify(body)).toBe(201);
  return String(body["sandbox_id"]);
};
const page = async (index: number, path: string) =>
  (await own.node(index).fetch(own.node(index).url, path)).text();
const seesDead = (index: number, ...nodes: string[]) =>
  own.cluster.until(index, "them to be dead", ({ members }) =>
    nodes.every((id) => members.some((one) => one.node_id === id && one.liveness === "dead")),
  );

/** A node's API is in its own network namespace. This gives it a port on loopback. */
async function expose(index: number): Promise<string> {
  const server = createServer((client) => {
    const daemon = connect(join(own.node(index).dataDir, "templatecenter.sock"));
    for (const end of [client, daemon]) end.on("error", () => undefined);
    client.pipe(daemon).pipe(client);
  }).listen(0, "127.0.0.1");
  await once(server, "listening");
  onTestFinished(() => void server.close());
  return `http://127.0.0.1:${(server.address() as AddressInfo).port}`;
}

/** Reads all pages with E2B's SDK. */
const listWithSdk = async (index: number, query: Row = {}) =>
  evaluateSdk(
    `const pages = sdk.Sandbox.list({ limit: 1, query: ${JSON.stringify(query)} });
     const ids = [];
     while (pages.hasNext) ids.push(...(await pages.nextItems()).map((one) => one.sandboxId));
     return ids.sort();`,
    { env: { E2B_API_KEY: "e2b_00", E2B_API_URL: `${await expose(index)}/e2b` } },
  );

it("pages miss no sandbox that existed throughout, while others start and are deleted", async () => {
  const lasting: string[] = [];
  const passing: string[] = [];
  for (let at = 0; at < 24; at++) (at % 2 === 0 ? lasting : passing).push(await start(at % 3));
  const state = { isChurning: true, changes: 0 };
  const churn = ALL.map(async (index) => {
    while (state.isChurning) {
      passing.push(await start(index));
      expect((await own.stop(index, passing.shift() ?? "")).status).toBe(204);
      state.changes++;
    }
  });
  try {
    for (let round = 0; round < 6 || state.changes < 30; round++) {
      // Started at one node, and listed at another before any gossip need have come.
      lasting.push(await start(round % 3));
      const query = `cluster=true&limit=${1 + (round % 4)}&order=${round % 2 ? "oldest" : "newest"}`;
      const seen: string[] = [];
      for (let next: unknown = "", turn = round + 1; next !== undefined; turn++) {
        const token = next === "" ? "" : `&next_token=${next as string}`;
        // Each page from another node.
        const body = await own.node(turn % 3).get(`/v1/sandboxes?${query}${token}`);
        seen.push(...(body["items"] as Row[]).map(({ sandbox_id }) => String(sandbox_id)));
        // With the oldest first, new sandboxes would extend the list for ever.
        next = seen.includes(lasting.at(-1) ?? "") && round % 2 ? undefined : body["next_token"];
      }
      expect(lasting.filter((id) => !seen.includes(id))).toEqual([]);
      expect(new Set(seen).size).toBe(seen.length);
    }
  } finally {
    state.isChurning = false;
    await Promise.all(churn);
  }
});

it("events, the overview and a node's page cover the other nodes", async () => {
  const abort = new AbortController();
  onTestFinished(() => abort.abort());
  const events = frames(`${await expose(0)}/v1/events?types=sandbox`, abort.signal);
  expect((await events.next()).value).toMatchObject({ event: "hello" });
  const until = async (wanted: Row): Promise<Row> => {
    const { data } = (await events.next()).value as { data: Row & { data: Row } };
    const fits = Object.entries(wanted).every(([key, value]) => data.data[key] === value);
    return fits && data["subject"] === "far" ? data : until(wanted);
  };
  await start(2, { sandbox_id: "far" });
  expect(await until({ status: "RUNNING" })).toMatchObject({ node_id: "node-2" });
  expect(await page(0, "/ui/nodes/node-2")).toContain('href="/ui/sandboxes/far"');
  expect(await page(0, "/ui/nodes/node-1")).toContain("No sandboxes on this node");
  await expect
    .poll(async () => (await page(0, "/ui/")).replace(/<[^>]*>|\s/g, ""))
    .toContain("Sandboxes1onallnodes");
  expect(await page(0, `/ui/templates/${template_id}/delete`)).toContain(
    "In use by 1 sandbox: far",
  );
  await own.stop(1, "far");
  expect(await until({ deleted: true })).toMatchObject({ data: { end: { reason: "killed" } } });
});

it("the sandboxes of a dead node keep their ids and names, and are listed as unreachable", async () => {
  await start(2, { sandbox_id: "one", name: "web", labels: { team: "x" } });
  await start(1, { sandbox_id: "two" });
  await start(1, { sandbox_id: "three" });
  expect(await listWithSdk(0)).toEqual(["one", "three", "two"]);
  await own.cluster.inSync();
  await own.node(2).kill();
  // What a node knows about the others outlives its own restart.
  await own.node(0).stop();
  await own.node(0).start();
  await seesDead(0, "node-2");
  for (const more of [{ sandbox_id: "one" }, { name: "web" }]) {
    expect((await run(0, more)).body).toMatchObject({
      code: "sandbox_already_exists",
      detail: expect.stringContaining("node node-2, which does not respond") as string,
    });
  }
  const { stdout, stderr } = await own.node(0).cli(["sandbox", "list", "--cluster"]);
  expect(stdout).toMatch(/^one +web .* UNREACHABLE +node-2/m);
  expect(stderr).toContain("no response from node-2");
  expect(await listWithSdk(0, { metadata: { team: "x" } })).toEqual(["one"]);
  expect(await page(0, "/ui/nodes/node-2")).toContain("Unreachable");
  const { body } = await own.node(0).request("POST", "/v1/sandboxes/web/pause", {});
  expect(body["detail"]).toContain("is on node-2, which does not");
  await own.node(2).start();
  await own.cluster.inSync();
});

it("duplicates of a partition are refused in every dialect until one is deleted", async () => {
  own.cluster.cut([2], [0, 1]);
  await Promise.all([seesDead(2, "node-0", "node-1"), seesDead(0, "node-2")]);
  // No quorum is needed.
  for (const index of [0, 2]) {
    await start(index, { sandbox_id: "same" });
    await start(index, { sandbox_id: `of-${index}`, name: "web" });
  }
  own.cluster.heal([2], [0, 1]);
  await own.cluster.inSync();
  for (const index of ALL) {
    const node = own.node(index);
    expect((await own.stop(index, "web")).body).toMatchObject({
      code: "name_ambiguous",
      candidates: [
        { node_id: "node-0", sandbox_id: "of-0" },
        { node_id: "node-2", sandbox_id: "of-2" },
      ],
    });
    expect((await node.request("DELETE", "/e2b/sandboxes/same")).status).toBe(409);
    const commit = { sandbox_id: "web", request_id: `r${index}`, requestID: `r${index}` };
    const { body } = await node.request("POST", "/cube/sandbox/commit", commit);
    expect(JSON.stringify(body)).toContain("is ambiguous");
    const headers = { "x-sandbox-id": "same", "x-sandbox-port": "8080" };
    expect(await (await node.fetch(node.url, "/", { headers })).text()).toContain("is ambiguous");
  }
  const refused = await own.node(1).cli(["sandbox", "delete", "same"]);
  expect([refused.code, refused.stderr]).toEqual([
    4,
    expect.stringMatching(/same@node-0.*same@node-2/),
  ]);
  expect(await own.node(0).get("/v1/sandboxes/web@node-0")).toMatchObject({ sandbox_id: "of-0" });
  expect((await own.node(0).cli(["sandbox", "delete", "same@node-2", "of-0"])).code).toBe(0);
  expect(await own.node(2).get("/v1/sandboxes/same")).toMatchObject({ node_id: "node-0" });
  await waitFor("the name to be unique", async () => {
    return (await own.node(0).get("/v1/sandboxes/web"))["node_id"] === "node-2";
  });
});
