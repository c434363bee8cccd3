/** Which nodes work on a job and get its template, also nodes that join late or are drained. */
import { afterAll, beforeAll, expect, it } from "vitest";
import { TestCluster } from "../support/cluster.ts";
import { isActive, waitFor, type Row } from "../support/daemon.ts";
import { TemplateCluster } from "../support/template-cluster.ts";

const ALL = [0, 1, 2];
let own: TemplateCluster;
let cluster: TestCluster;

beforeAll(async () => {
  own = await TemplateCluster.make([], ALL.length);
  ({ cluster } = own);
  await own.makeImage("small", 300_000);
  const job = await cluster.node(2).submit(own.request("small"));
  await cluster.node(2).ended(job.job_id);
  await own.heldBy(2, job.template_id, ALL);
});
afterAll(() => own.remove());

const nodeIndex = (nodeId: string): number => Number(nodeId.replace("node-", ""));

it("builds only once what is requested at two nodes at the same time", async () => {
  await own.makeImage("twice", 4_000_000);
  const [one, two] = await Promise.all([
    cluster.node(1).submit(own.request("twice")),
    cluster.node(2).submit(own.request("twice")),
  ]);
  const ended = await Promise.all([
    cluster.node(0).ended(one.job_id),
    cluster.node(0).ended(two.job_id),
  ]);
  expect(ended.map((job) => job.status)).toEqual(["READY", "READY"]);
  expect(ended[0]?.artifact_id).toBe(ended[1]?.artifact_id);
  const logs = await Promise.all(ended.map((job) => cluster.node(2).log(job.job_id)));
  const built = logs.flat().filter((line) => / built: /.test(line));
  expect(built).toHaveLength(1);
});

it("cancels a job on request to any node", async () => {
  await own.makeImage("cancelled", 60_000_000);
  const job = await cluster.node(0).submit(own.request("cancelled"));
  const working = await waitFor("someone to work on it", async () => {
    const found = await cluster.node(0).job(job.job_id);
    return typeof found["worked_by"] === "string" ? found : undefined;
  });
  const other = (nodeIndex(String(working["worked_by"])) + 1) % ALL.length;
  const response = await cluster.node(other).request("POST", `/v1/jobs/${job.job_id}/cancel`);
  const ended = await cluster.node(other).ended(job.job_id);
  // The job may have ended before.
  if (response.status === 202) {
    expect(ended).toMatchObject({ status: "FAILED", error_code: "job_cancelled" });
  }
});

it("fills a new node before it counts as ready", async () => {
  const index = await cluster.add();
  const name = TestCluster.nodeId(index);
  const state = await cluster.until(
    0,
    "the new node to be filled",
    ({ members }) => members.some((member) => member.node_id === name && member.warm),
    60_000,
  );
  const member = state.members.find(({ node_id }) => node_id === name);
  expect(member?.coverage_pct).toBe(100);
  const { items } = await cluster.node(index).get("/v1/templates");
  for (const template of items as Row[]) {
    if (template["status"] !== "READY") continue;
    await own.heldBy(index, String(template["template_id"]), [index]);
  }
});

it("moves leaderships away from a drained node, and gives it nothing new", async () => {
  await cluster.node(0).request("POST", "/v1/nodes/node-1/drain", {});
  await cluster.until(2, "the drain to be known", ({ members }) =>
    members.some((member) => member.node_id === "node-1" && member["drained"] === true),
  );
  await own.makeImage("drained", 500_000);
  const job = await cluster.node(1).submit(own.request("drained"));
  const ended = await cluster.node(1).ended(job.job_id);
  expect(isActive(ended)).toBe(false);
  expect(ended["worked_by"]).not.toBe("node-1");
  expect(await own.holders(0, job.template_id)).not.toContain("node-1");
  await cluster.node(0).request("POST", "/v1/nodes/node-1/drain", { drained: false });
  await own.heldBy(0, job.template_id, [1]);
});
