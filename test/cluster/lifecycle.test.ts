/** Three real daemons in their own network namespaces, as their operator sees them. */
import { afterAll, beforeAll, expect, it } from "vitest";
import { TestCluster, type ClusterState } from "../support/cluster.ts";
import { waitFor } from "../support/daemon.ts";
import { TemplateCluster } from "../support/template-cluster.ts";

const all = [0, 1, 2];
const [majority, minority] = [[0, 1], [2]];
const last = 2;
let own: TemplateCluster;
let cluster: TestCluster;

beforeAll(async () => {
  own = await TemplateCluster.make();
  ({ cluster } = own);
  await own.makeImage("small", 300_000);
});
afterAll(() => own.remove());

/** Has all its nodes as voters, and all nodes show the same state. */
async function expectAgreement(): Promise<void> {
  await cluster.until(0, "all voters", (state) => state.quorum.voters.length === all.length);
  await cluster.inSync();
  const states = await Promise.all(all.map((index) => cluster.state(index)));
  for (const state of states) {
    expect(state.members.map((member) => member.node_id)).toEqual(
      all.map((index) => TestCluster.nodeId(index)),
    );
    expect(state.quorum).toMatchObject({ available: true, note: "" });
  }
}

/** Builds a template on request to any node, and makes it READY on all. */
async function buildTemplate(): Promise<void> {
  const job = await cluster.node(last).submit(own.request("small", { display_name: "first" }));
  const ended = await cluster.node(last).ended(job.job_id);
  expect(ended).toMatchObject({
    status: "READY",
    expected_node_count: all.length,
    ready_node_count: all.length,
  });
  for (const index of all) await own.heldBy(index, job.template_id, all);
  const log = await cluster.node(0).log(job.job_id);
  expect(log.join("\n")).toContain("READY");
  const infos = await Promise.all(all.map((i) => cluster.node(i).get("/v1/templates/first")));
  expect(new Set(infos.map((info) => info["artifact_digest"])).size).toBe(1);
}

/** Shows how long changes take from each other node to this one. */
async function expectLagShown(): Promise<void> {
  const page = await cluster.node(0).fetch(cluster.node(0).url, "/metrics");
  const metrics = await page.text();
  const { stdout } = await cluster.node(0).cli(["cluster", "status"]);
  for (const index of all.slice(1)) {
    const name = TestCluster.nodeId(index);
    const seconds = new RegExp(`sync_lag_seconds\\{peer="${name}"\\} (\\S+)`).exec(metrics)?.[1];
    const view = new RegExp(`^${name} .* (\\d+) ms `, "m").exec(stdout)?.[1];
    for (const lagMs of [Number(seconds) * 1_000, Number(view)]) {
      expect(lagMs).toBeGreaterThanOrEqual(0);
      expect(lagMs).toBeLessThan(60_000);
    }
  }
}

/** Continues with a majority; the others resolve templates but refuse changes. */
async function survivePartition(): Promise<void> {
  const { template_id } = await cluster.node(0).get("/v1/templates/first");
  cluster.cut(majority, minority);
  await cluster.until(last, "the minority to know", (state) => !state.quorum.available);
  // TCP alone would notice the cut only after a quarter of an hour.
  const isHungUp = ({ messages }: ClusterState) =>
    (messages["connection:hung_up"] ?? 0) >= minority.length;
  await cluster.until(0, "connections to the dead to be given up", isHungUp);
  const templates = async () =>
    (await cluster.node(last).items("/v1/templates")).map((one) => one["template_id"]);
  const before = await templates();
  const refused = await cluster
    .node(last)
    .request("POST", "/v1/templates/from-image", own.request("small"));
  expect(refused).toMatchObject({ status: 503, body: { code: "no_quorum" } });
  const resolved = await cluster.node(last).request("POST", "/v1/resolve", { template_id });
  expect(resolved).toMatchObject({ status: 200, body: { node_id: TestCluster.nodeId(last) } });
  const sandbox = await cluster.node(last).request("POST", "/v1/sandboxes", { template_id });
  expect(sandbox.status).toBe(201);

  await own.makeImage("majority", 1_000_000);
  const job = await cluster.node(0).submit(own.request("majority"));
  const ended = await cluster.node(1).ended(job.job_id);
  expect(["READY"]).toContain(ended.status);
  expect(await own.holders(0, job.template_id)).toEqual(
    majority.map((index) => TestCluster.nodeId(index)),
  );
  const { quorum } = await cluster.state(last);
  expect(quorum.note).toContain("no_quorum");

  cluster.heal(majority, minority);
  await cluster.inSync();
  await own.heldBy(last, job.template_id, all);
  // A refused change is not made later.
  expect((await templates()).sort()).toEqual([...before, job.template_id].sort());
  const id = String(sandbox.body["sandbox_id"]);
  expect((await cluster.node(last).request("DELETE", `/v1/sandboxes/${id}`)).status).toBe(204);
}

/** Deletes a template on all nodes, but not while a sandbox uses it on another node. */
async function deleteTemplate(): Promise<void> {
  const { template_id: id, artifact_id } = await cluster.node(0).get("/v1/templates/first");
  const sandbox = await cluster.node(1).request("POST", "/v1/sandboxes", { template_id: id });
  expect(sandbox.status).toBe(201);
  await waitFor("node 0 to know of it", async () => {
    const response = await cluster.node(0).request("DELETE", `/v1/templates/${String(id)}`);
    if (response.status === 200) throw new Error("deleted while it was in use");
    return response.body["code"] === "template_in_use";
  });
  await cluster.node(1).request("DELETE", `/v1/sandboxes/${String(sandbox.body["sandbox_id"])}`);
  await waitFor("the delete to be allowed", async () => {
    const response = await cluster.node(0).request("DELETE", `/v1/templates/${String(id)}`);
    return response.status === 200;
  });
  for (const index of all) {
    await waitFor(`node ${index} to have dropped the file`, async () => {
      const response = await cluster
        .node(index)
        .request("GET", `/v1/artifacts/${String(artifact_id)}`);
      return response.status === 404;
    });
  }
  await waitFor("all replicas to be gone", async () => {
    const names = await Promise.all(all.map((i) => cluster.node(i).names(`templates`)));
    return names.flat().every((name) => name !== id);
  });
}

/** Lets a member leave, which continues alone. */
async function letMemberLeave(): Promise<void> {
  expect(await cluster.node(last).cli(["cluster", "leave"])).toMatchObject({ code: 0 });
  await cluster.until(last, "the node to be alone", ({ clustered }) => !clustered);
  await cluster.until(0, "the others to drop the node", ({ members }) => members.length === last);
}

it("a cluster builds a template, survives a partition, and lets a member leave", async () => {
  await expectAgreement();
  await buildTemplate();
  await expectLagShown();
  await survivePartition();
  await deleteTemplate();
  await letMemberLeave();
});
