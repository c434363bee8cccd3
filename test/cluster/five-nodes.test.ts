/** Five real daemons: nodes that are down for a while, join late, or are drained. */
import { afterAll, beforeAll, describe, expect, it } from "vitest";
import { TestCluster } from "../support/cluster.ts";
import { isActive, waitFor, type Row } from "../support/daemon.ts";
import { TemplateCluster } from "../support/template-cluster.ts";

const FIVE = [0, 1, 2, 3, 4];
let five: TemplateCluster;
let cluster: TestCluster;

beforeAll(async () => {
  five = await TemplateCluster.make([], FIVE.length);
  ({ cluster } = five);
  await five.makeImage("small", 300_000);
  const job = await cluster.node(3).submit(five.request("small"));
  await cluster.node(3).ended(job.job_id);
  await five.heldBy(3, job.template_id, FIVE);
});
afterAll(() => five.remove());

const nodeIndex = (nodeId: string): number => Number(nodeId.replace("node-", ""));

describe("a cluster of five", () => {
  it("builds only once what is requested at two nodes at the same time", async () => {
    await five.makeImage("twice", 4_000_000);
    const [one, two] = await Promise.all([
      cluster.node(1).submit(five.request("twice")),
      cluster.node(4).submit(five.request("twice")),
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
    await five.makeImage("cancelled", 60_000_000);
    const job = await cluster.node(0).submit(five.request("cancelled"));
    const working = await waitFor("someone to work on it", async () => {
      const found = await cluster.node(0).job(job.job_id);
      return typeof found["worked_by"] === "string" ? found : undefined;
    });
    const other = (nodeIndex(String(working["worked_by"])) + 1) % FIVE.length;
    const response = await cluster.node(other).request("POST", `/v1/jobs/${job.job_id}/cancel`);
    const ended = await cluster.node(other).ended(job.job_id);
    // The job may have ended before.
    if (response.status === 202) {
      expect(ended).toMatchObject({ status: "FAILED", error_code: "job_cancelled" });
    }
  });

  it("brings a node that was down up to date", async () => {
    await cluster.node(2).stop();
    const seen = (state: { members: readonly Row[] }) =>
      state.members.some((m) => m["node_id"] === "node-2" && m["liveness"] === "dead");
    await cluster.until(0, "node-2 to be seen dead", seen);
    await five.makeImage("while-down", 2_000_000);
    const job = await cluster.node(0).submit(five.request("while-down"));
    expect(await cluster.node(1).ended(job.job_id)).toMatchObject({ status: "READY" });
    await cluster.node(2).start();
    await five.heldBy(2, job.template_id, FIVE);
    await cluster.inSync();
  });

  it("fills a sixth node before it counts as ready", async () => {
    const index = await cluster.add();
    const name = TestCluster.nodeId(index);
    const state = await cluster.until(
      0,
      "the sixth node to be filled",
      ({ members }) => members.some((member) => member.node_id === name && member.warm),
      60_000,
    );
    const member = state.members.find(({ node_id }) => node_id === name);
    expect(member?.coverage_pct).toBe(100);
    const { items } = await cluster.node(index).get("/v1/templates");
    for (const template of items as Row[]) {
      if (template["status"] !== "READY") continue;
      await five.heldBy(index, String(template["template_id"]), [index]);
    }
  });

  it("moves leaderships away from a drained node, and gives it nothing new", async () => {
    await cluster.node(0).request("POST", "/v1/nodes/node-1/drain", {});
    await cluster.until(3, "the drain to be known", ({ members }) =>
      members.some((member) => member.node_id === "node-1" && member["drained"] === true),
    );
    await five.makeImage("drained", 500_000);
    const job = await cluster.node(1).submit(five.request("drained"));
    const ended = await cluster.node(1).ended(job.job_id);
    expect(isActive(ended)).toBe(false);
    expect(ended["worked_by"]).not.toBe("node-1");
    expect(await five.holders(0, job.template_id)).not.toContain("node-1");
    await cluster.node(0).request("POST", "/v1/nodes/node-1/drain", { drained: false });
    await five.heldBy(0, job.template_id, [1]);
  });
});
