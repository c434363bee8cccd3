/** Members that leave, return, or survive alone. */
import { rename, writeFile } from "node:fs/promises";
import { join } from "node:path";
import { afterAll, beforeAll, expect, it } from "vitest";
import type { TestCluster } from "../support/cluster.ts";
import { waitFor, type Row } from "../support/daemon.ts";
import { TemplateCluster } from "../support/template-cluster.ts";

const WAIT_MS = 90_000;
let own: TemplateCluster;
let cluster: TestCluster;
let images = 0;

beforeAll(async () => {
  own = await TemplateCluster.make();
  ({ cluster } = own);
  await cluster.until(0, "3 voters", ({ quorum }) => quorum.voters.length === 3, WAIT_MS);
});
afterAll(() => own.remove());

async function makeTemplate(index: number, more: Row = {}): Promise<string> {
  const name = `image-${++images}`;
  await own.makeImage(name, 300_000);
  const { template_id } = await own.build(index, name, more);
  return template_id;
}

const node = (index: number) => cluster.node(index);
const resolve = (index: number, template_id: string) =>
  node(index).request("POST", "/v1/resolve", { template_id });
const untilStandalone = (index: number) =>
  cluster.until(index, `node ${index} to be alone`, (state) => !state.clustered, WAIT_MS);

/** A member starts again with a damaged folder as the error suggests, and loses nothing. */
async function rejoinWithDamagedFolder(): Promise<void> {
  await makeTemplate(2, { distribution_scope: ["node-2"] });
  const template = await makeTemplate(0);
  await waitFor("it to be on node 2", async () => {
    return (await resolve(2, template)).body["node_id"] === "node-2";
  });
  await node(2).stop();
  const file = join(node(2).dataDir, "cluster.json");
  await writeFile(file, "{");
  await node(2)
    .start()
    .catch(() => undefined);
  expect(await node(2).exited).toBe(78);
  await node(2).says("move it out of the data folder");

  await rename(file, `${file}.old`);
  await node(2).start();
  expect((await resolve(2, template)).body).toMatchObject({ node_id: "node-2" });
  // The template that is limited to node 2 has no registry, and returns with that node.
  expect((await node(0).cli(["cluster", "remove", "node-2", "--accept-data-loss"])).code).toBe(0);
  await cluster.join(2);
  await cluster.inSync([0, 1, 2], WAIT_MS);
  await waitFor("the template to be there", async () => {
    return (await resolve(2, template)).body["node_id"] === "node-2";
  });
  await cluster.until(0, "3 voters", ({ quorum }) => quorum.voters.length === 3, WAIT_MS);
}

/** A node stays outside after leaving, even with a join token in its configuration. */
async function stayOutside(): Promise<void> {
  const index = await cluster.addStandalone(["--join", await cluster.token(0, { uses: 5 })]);
  await cluster.until(index, "it to be a member", ({ clustered }) => clustered, WAIT_MS);
  expect((await node(index).cli(["cluster", "leave"])).code).toBe(0);
  await untilStandalone(index);
  await node(index).stop();
  await node(index).start();
  expect((await cluster.state(index)).clustered).toBe(false);
  await node(index).says("it stays standalone");
  await cluster.join(index);
  expect((await node(index).cli(["cluster", "leave"])).code).toBe(0);
  await untilStandalone(index);
}

/** A member continues standalone with all data when the others are lost for good. */
async function surviveAlone(): Promise<void> {
  const template = await makeTemplate(0);
  await Promise.all([node(1).kill(), node(2).kill()]);
  const refused = await node(0).cli(["cluster", "leave"]);
  expect(refused.code).toBe(75);
  expect(refused.stderr).toContain("templatecenter cluster leave --force");
  expect((await node(0).cli(["cluster", "leave", "--force"])).code).toBe(0);
  await untilStandalone(0);
  expect((await resolve(0, template)).body).toMatchObject({ node_id: "node-0" });
  await waitFor("the others to be forgotten", async () => {
    const { desired_nodes } = await node(0).get(`/v1/templates/${template}`);
    return JSON.stringify(desired_nodes) === '["node-0"]';
  });
  // The same holds for a cluster that has always had one member, which has the only copies.
  expect((await node(0).cli(["cluster", "token"])).code).toBe(0);
  await cluster.until(0, "a cluster of one", ({ clustered }) => clustered, WAIT_MS);
  expect((await node(0).cli(["cluster", "leave"])).code).toBe(0);
  await untilStandalone(0);
  expect((await resolve(0, template)).body).toMatchObject({ node_id: "node-0" });
  // It leads the templates of the others, and can become the first node of a new cluster.
  await makeTemplate(0);
  await cluster.join(3);
  await cluster.inSync([0, 3], WAIT_MS);
  await waitFor("the new member to hold it", async () => {
    return (await resolve(3, template)).body["node_id"] === "node-3";
  });
}

it("a node keeps its data when it loses its membership, leaves, or outlives the others", async () => {
  await rejoinWithDamagedFolder();
  await stayOutside();
  await surviveAlone();
});
