/** On-demand templates on real daemons without guests: holders, repair, removal and rebuilding. */
import { join } from "node:path";
import { afterAll, beforeAll, expect, it } from "vitest";
import { TestCluster } from "../support/cluster.ts";
import { waitFor, type Row } from "../support/daemon.ts";
import { TemplateCluster } from "../support/template-cluster.ts";

let own: TemplateCluster;
const ALL = [0, 1, 2];

beforeAll(async () => {
  own = await TemplateCluster.make(["--on-demand-repair-after", "1s"]);
});
afterAll(() => own.remove());

const toIndexes = (template: Row): number[] =>
  ALL.filter((at) => (template["desired_nodes"] as string[]).includes(TestCluster.nodeId(at)));

async function create(image: string, copies: number) {
  await own.makeImage(image);
  const job = await own.build(0, image, { on_demand: true, copies, display_name: image });
  await own.cluster.inSync();
  const holders = toIndexes(await own.node(0).get(`/v1/templates/${image}`));
  expect(holders).toHaveLength(copies);
  return { job, holders, others: ALL.filter((at) => !holders.includes(at)) };
}

/** Waits until the template is READY with holders that pass the test, and returns them. */
const repaired = (at: number, name: string, isRight: (holders: number[]) => boolean) =>
  waitFor(`the repair of ${name}`, async () => {
    const template = await own.node(at).get(`/v1/templates/${name}`);
    return template["status"] === "READY" && isRight(toIndexes(template)) && toIndexes(template);
  });

/** Costs other nodes nothing, starts there, and is kept while they use it. */
async function startOnOtherNode(): Promise<void> {
  const { job, holders, others } = await create("two", 2);
  const [other = 0] = others;
  const node = own.node(other);
  expect(await own.holders(other, "two")).toEqual(holders.map((at) => TestCluster.nodeId(at)));
  expect(await node.names("templates")).toEqual([]);
  const why = await node.get("/v1/templates/two/why");
  expect((why["nodes"] as Row[]).map(({ ready }) => ready)).toEqual([true, true, true]);
  expect(await node.get("/v1/compat")).toMatchObject({ summary: { missing_replicas: 0 } });

  const any = await node.request("POST", "/v1/sandboxes", { template_id: "two", node: "any" });
  expect(holders.map((at) => TestCluster.nodeId(at))).toContain(any.body["node_id"]);
  await own.stop(other, String(any.body["sandbox_id"]));

  const starts = await Promise.all(["one", "two"].map((id) => own.start(other, "two", id)));
  expect(starts.map(({ status }) => status)).toEqual([201, 201]);
  const remove = () => own.node(holders[0] ?? 0).request("DELETE", "/v1/templates/two");
  expect((await remove()).body["code"]).toBe("template_in_use");
  for (const id of ["one", "two"]) await own.stop(other, id);
  expect((await remove()).status).toBe(200);
  await own.forgets(job);
  expect(await node.names("templates")).toEqual([]);
}

/** Hands the only copy over before its node is empty, and exports it from any node. */
async function drainOnlyHolder(): Promise<void> {
  const { holders, others } = await create("drained", 1);
  const [[holder = 0], [other = 0]] = [holders, others];
  const name = TestCluster.nodeId(holder);
  const file = join(own.dir, "drained.bundle");
  expect((await own.node(other).cli(["tpl", "export", "drained", "-o", file])).code).toBe(0);
  const imported = ["import", file, "--new-id", "--name", "copy", "--on-demand", "--wait"];
  expect(await own.node(other).cli(imported)).toMatchObject({ code: 0 });
  expect(toIndexes(await own.node(other).get("/v1/templates/copy"))).toHaveLength(2);
  await own.node(other).request("DELETE", "/v1/templates/copy");

  expect((await own.node(other).cli(["cluster", "drain", name, "--wait"])).code).toBe(0);
  const [next = 0] = await repaired(other, "drained", (now) => !now.includes(holder));
  expect(await own.holders(other, "drained")).toContain(TestCluster.nodeId(next));
  await own.node(other).cli(["cluster", "undrain", name]);
}

/** Builds the image again when its only holder stays down. */
async function loseOnlyHolder(): Promise<void> {
  const { job, holders, others } = await create("lost", 1);
  const [[holder = 0], [other = 0]] = [holders, others];
  const artifact = `/v1/artifacts/${String(job.artifact_id)}`;
  const { digest } = await own.node(other).get(artifact);
  await waitFor("the builder to drop its copy", async () => {
    await own.node(0).request("POST", "/v1/gc");
    return ((await own.node(other).get(artifact))["holders"] as string[]).length === 1;
  });
  const refused = await own.node(other).cli(["cluster", "remove", TestCluster.nodeId(holder)]);
  expect(refused.stderr).toMatch(/\(lost\).*, which other nodes read on demand/);

  await own.node(holder).kill();
  await repaired(other, "lost", (now) => !now.includes(holder));
  expect(await own.node(other).get(artifact)).toMatchObject({ status: "READY", digest });
  expect((await own.start(other, "lost", "after")).status).toBe(201);
}

it("an on-demand image stays available while its holders are drained and lost", async () => {
  await startOnOtherNode();
  await drainOnlyHolder();
  await loseOnlyHolder();
});
