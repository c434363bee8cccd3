/** Many starts on three daemons, and starts while nodes are down. */
import PQueue from "p-queue";
import { afterAll, beforeAll, expect, it } from "vitest";
import { waitFor, type Row } from "../support/daemon.ts";
import { TemplateCluster } from "../support/template-cluster.ts";

let own: TemplateCluster;
let template_id: string;

beforeAll(async () => {
  own = await TemplateCluster.make(["--memory-reserve", "0"]);
  await own.makeImage("small");
  ({ template_id } = await own.build(0, "small"));
  await own.heldBy(0, template_id, [0, 1, 2]);
});
afterAll(() => own.remove());

const start = async (more: Row = {}): Promise<Row> =>
  (await own.node(0).request("POST", "/v1/sandboxes", { template_id, node: "any", ...more })).body;

/** Gives no node more than 120 of 300 starts at one node. */
async function spreadStarts(): Promise<void> {
  const clients = new PQueue({ concurrency: 20 });
  const started = await clients.addAll(Array.from({ length: 300 }, () => () => start()));
  expect(started.filter(({ status }) => status !== "RUNNING")).toEqual([]);
  for (const index of [0, 1, 2]) {
    const { length } = await own.node(index).items("/v1/sandboxes");
    expect(started.filter(({ node_id }) => node_id === `node-${index}`)).toHaveLength(length);
    expect(length).toBeLessThanOrEqual(120);
  }
}

/** Loses no start to a node that has just died, and lists what that node had. */
async function startBesideDeadNode(): Promise<void> {
  const { sandbox_id } = await start({ node: "node-2", name: "left" });
  await own.cluster.inSync();
  await own.node(2).kill();
  const started = await Promise.all(Array.from({ length: 12 }, () => start()));
  for (const { node_id } of started) expect(node_id).toMatch(/node-[01]/);
  const { stdout } = await own.node(0).cli(["cluster", "drain", "node-2"]);
  expect(stdout).toMatch(/node-2 does not respond; when it was last heard, it had \d+ sandboxes/);
  expect(stdout).toContain(sandbox_id);
  const refused = await own.node(0).cli(["cluster", "remove", "node-2"]);
  expect([refused.code, refused.stderr]).toEqual([
    4,
    expect.stringContaining("--accept-data-loss"),
  ]);
}

/** Starts sandboxes without a quorum. */
async function startWithoutQuorum(): Promise<void> {
  await own.node(1).kill();
  await waitFor("no quorum", async () => !(await own.cluster.state(0)).quorum.available);
  expect(await start()).toMatchObject({ node_id: "node-0", status: "RUNNING" });
  expect(await start({ node: "node-1" })).toMatchObject({ code: "peer_unreachable" });
}

it("starts are spread evenly, and go on while nodes die", async () => {
  await spreadStarts();
  await startBesideDeadNode();
  await startWithoutQuorum();
});
