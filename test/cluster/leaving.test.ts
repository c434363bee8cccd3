/** Members that leave, return, or survive alone, and copies of their data folders. */
import { cp, readFile, stat } from "node:fs/promises";
import { join } from "node:path";
import { afterAll, beforeAll, describe, expect, it } from "vitest";
import { TestCluster } from "../support/cluster.ts";
import { TestDaemon, waitFor } from "../support/daemon.ts";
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

async function makeTemplate(index: number): Promise<string> {
  const name = `image-${++images}`;
  await own.makeImage(name, 300_000);
  const { template_id } = await own.build(index, name);
  return template_id;
}

const node = (index: number) => cluster.node(index);
const resolve = (index: number, template_id: string) =>
  node(index).request("POST", "/v1/resolve", { template_id });
const untilStandalone = (index: number) =>
  cluster.until(index, `node ${index} to be alone`, (state) => !state.clustered, WAIT_MS);

describe("a data folder", () => {
  it("is refused if it was copied from another node, with instructions", async () => {
    const copy = await TestDaemon.make("rootfs", ["--node-id", TestCluster.nodeId(1)]);
    try {
      await node(1).stop();
      await cp(node(1).dataDir, copy.dataDir, {
        recursive: true,
        filter: (path) => !path.endsWith(".sock") && !path.endsWith("daemon.json"),
      });
      await node(1).start();
      await expect(copy.start()).rejects.toThrow(/is a copy: process \d+ runs with it/);
      await copy.says("with all its records and snapshots");
      await cluster.inSync();
    } finally {
      await copy.remove();
    }
  });

  it("keeps its keys unreadable for other users", async () => {
    for (const name of ["identity.key", "cluster.json"]) {
      const path = join(node(0).dataDir, name);
      expect((await stat(path)).mode & 0o777).toBe(0o600);
    }
    const file = await readFile(join(node(0).dataDir, "cluster.json"), "utf8");
    expect(JSON.parse(file)).toMatchObject({ state: "member" });
  });
});

describe("members that join and leave", () => {
  it("stay outside after leaving, even with a join token in their configuration", async () => {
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
  });

  it("continue standalone with all data when the others are lost for good", async () => {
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
  });
});
