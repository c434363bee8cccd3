/** Sandboxes that are found, listed, paused and ended from any node of a cluster. */
import { afterAll, beforeAll, describe, expect, it } from "vitest";
import type { TestCluster } from "../support/cluster.ts";
import { waitFor, type Row } from "../support/daemon.ts";
import { TemplateCluster } from "../support/template-cluster.ts";

let own: TemplateCluster;
let cluster: TestCluster;
let template_id: string;

beforeAll(async () => {
  own = await TemplateCluster.make();
  ({ cluster } = own);
  await own.makeImage("small");
  ({ template_id } = await own.build(0, "small"));
  await cluster.inSync();
});
afterAll(() => own.remove());

async function run(index: number, more: Row = {}): Promise<string> {
  const { status, body } = await cluster.node(index).request("POST", "/v1/sandboxes", {
    template_id,
    ...more,
  });
  expect(status, JSON.stringify(body)).toBe(201);
  return String(body["sandbox_id"]);
}
const errorCode = async (index: number, method: string, path: string, body?: unknown) => {
  const response = await cluster.node(index).request(method, path, body);
  return [response.status, response.body["code"]];
};

describe("a sandbox of another node", () => {
  it("is found at once by its id or name, and is controlled through any node", async () => {
    const id = await run(1, { name: "web", timeout_s: 600 });
    for (const path of [`/v1/sandboxes/${id}`, "/v1/sandboxes/web"]) {
      const [a, c] = await Promise.all([0, 2].map((index) => cluster.node(index).get(path)));
      expect(a).toEqual(c);
      expect(a).toMatchObject({ sandbox_id: id, node_id: "node-1", status: "RUNNING" });
    }
    const paused = await cluster.node(2).request("POST", "/v1/sandboxes/web/pause");
    expect(paused).toMatchObject({ status: 200, body: { sandbox_id: id, status: "PAUSED" } });
    expect(await errorCode(0, "POST", `/v1/sandboxes/${id}/pause`)).toEqual([409, "wrong_status"]);
    const resumed = await cluster.node(0).request("POST", `/v1/sandboxes/${id}/resume`, {});
    expect(resumed).toMatchObject({ status: 201, body: { status: "RUNNING" } });
    const again = await cluster.node(0).request("POST", `/v1/sandboxes/${id}/resume`, {});
    expect(again.status).toBe(200);
    const forked = await cluster.node(2).request("POST", "/v1/sandboxes/web/fork", { count: 2 });
    const copies = (forked.body["items"] as Row[]).map(({ sandbox }) => sandbox as Row);
    expect(copies).toMatchObject([{ node_id: "node-1" }, { forked_from: id }]);
    for (const copy of copies) await own.stop(0, String(copy["sandbox_id"]));
    const frozen = await cluster.node(2).request("POST", "/v1/sandboxes/web/snapshots", {});
    expect(frozen).toMatchObject({ status: 201, body: { sandbox_id: id } });
    const taken = { template_id, name: "web" };
    const refused = await cluster.node(2).request("POST", "/v1/sandboxes", taken);
    expect(refused.body).toMatchObject({ code: "sandbox_already_exists" });

    expect((await cluster.node(0).request("DELETE", "/v1/sandboxes/web")).status).toBe(204);
    expect(await errorCode(2, "GET", `/v1/sandboxes/${id}`)).toEqual([404, "sandbox_not_found"]);
    const { stdout } = await cluster.node(2).cli(["sandbox", "info", id]);
    expect(stdout).toMatch(/status: +DELETED/);
    expect(stdout).toMatch(/end: +it was killed: deleted by socket/);
    expect(await run(2, { name: "web" })).not.toBe(id);
  });

  it("is listed with those of all nodes, by labels and in pages", async () => {
    const made: string[] = [];
    for (const index of [0, 1, 2, 0, 1]) {
      made.push(await run(index, { labels: { app: "list", n: String(made.length) } }));
    }
    const seen: string[] = [];
    let token = "";
    do {
      const query = `cluster=true&label=app%3Dlist&limit=2${token}`;
      const page = await cluster.node(2).get(`/v1/sandboxes?${query}`);
      seen.push(...(page["items"] as Row[]).map((one) => String(one["sandbox_id"])));
      const next = page["next_token"] as string | undefined;
      token = next === undefined ? "" : `&next_token=${encodeURIComponent(next)}`;
    } while (token !== "");
    expect(seen).toEqual([...made].reverse());
    const both = await cluster
      .node(0)
      .items("/v1/sandboxes?cluster=1&label=app%3Dlist&label=n%3D3");
    expect(both).toMatchObject([{ sandbox_id: made[3], node_id: "node-0" }]);
    expect(await cluster.node(2).items("/v1/sandboxes?label=app%3Dlist")).toHaveLength(1);
  });

  it("is not called unknown while its node is away", async () => {
    const id = await run(1);
    await cluster.node(1).kill();
    const path = `/v1/sandboxes/${id}`;
    const response = await cluster.node(0).request("GET", path);
    expect(response).toMatchObject({ status: 503, body: { code: "peer_unreachable" } });
    expect(response.body["detail"]).toContain("is on node-1, which does not respond");
    const page = await cluster.node(0).get("/v1/sandboxes?cluster=true");
    expect(page["unanswered"]).toMatchObject([{ node_id: "node-1" }]);
    await cluster.node(1).start();
    await waitFor(
      "its node",
      async () => (await cluster.node(0).request("GET", path)).status === 200,
    );
  });
});

it("a node without memory for a sandbox passes the start to one that has some", async () => {
  const full = await cluster.addStandalone(["--memory-reserve", "100000000"]);
  await cluster.join(full);
  await cluster.inSync();
  await waitFor("the template", async () => (await own.holders(full, template_id)).length === 4);
  const start = (more: Row) =>
    cluster.node(full).request("POST", "/v1/sandboxes", { template_id, ...more });
  const { status, body } = await start({ node: "self" });
  expect([status, body["code"]]).toEqual([503, "no_capacity"]);
  expect(body["detail"]).toMatch(/and 0 MiB are free$/);
  expect((await start({})).body["node_id"]).toMatch(/^node-[012]$/);
  expect(await cluster.node(full).items("/v1/sandboxes")).toEqual([]);
});
