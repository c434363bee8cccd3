/** Members without any connection, and a data folder that is reused after its node was removed. */
import { rename, writeFile } from "node:fs/promises";
import { join } from "node:path";
import { afterAll, beforeAll, describe, expect, it } from "vitest";
import type { TestCluster } from "../support/cluster.ts";
import { waitFor, type Row } from "../support/daemon.ts";
import { TemplateCluster } from "../support/template-cluster.ts";

const WAIT_MS = 90_000;
/** Grace, probes and the longest suspicion: after that, a silent node is dead. */
const SUSPICION_MS = 20_000;
let own: TemplateCluster;
let cluster: TestCluster;
let images = 0;

beforeAll(async () => {
  own = await TemplateCluster.make();
  ({ cluster } = own);
  await voters(3);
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
const voters = (count: number) =>
  cluster.until(0, `${count} voters`, ({ quorum }) => quorum.voters.length === count, WAIT_MS);

describe("members that join and leave", () => {
  it("resolve templates to nodes that they only know through others", async () => {
    const template = await makeTemplate(2, { distribution_scope: ["node-2"] });
    await node(0).stop();
    cluster.cut([0], [2]);
    try {
      await node(0).start();
      await cluster.until(
        0,
        "node 2 to have outlived any suspicion, without a connection to it",
        ({ members }) =>
          members.some(
            ({ node_id, liveness, connected, liveness_since }) =>
              node_id === "node-2" &&
              liveness === "alive" &&
              connected === false &&
              Date.now() - Date.parse(String(liveness_since)) > SUSPICION_MS,
          ),
        WAIT_MS,
      );
      expect((await resolve(0, template)).body).toMatchObject({ node_id: "node-2" });
    } finally {
      cluster.heal([0], [2]);
    }
    await cluster.inSync([0, 1, 2], WAIT_MS);
  });

  it("start again with a damaged folder as the error suggests, and lose nothing", async () => {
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
    await voters(3);
  });
});
