/** Runtime refs in a cluster whose daemons restart, die and are removed. */
import { afterAll, beforeAll, expect, it } from "vitest";
import type { TestCluster } from "../support/cluster.ts";
import { waitFor } from "../support/daemon.ts";
import { TemplateCluster } from "../support/template-cluster.ts";

let own: TemplateCluster;
let cluster: TestCluster;
let templateId: string;

beforeAll(async () => {
  own = await TemplateCluster.make();
  ({ cluster } = own);
  await own.makeImage("small");
  templateId = (await own.build(0, "small")).template_id;
  await cluster.inSync();
  expect((await own.start(1, templateId, "sb-driven")).status).toBe(201);
  const outside = { snapshot_id: templateId, sandbox_id: "sb-outside", node_id: "node-2" };
  expect((await cluster.node(0).request("POST", "/v1/runtime-refs", outside)).status).toBe(201);
  await cluster.inSync();
});
afterAll(() => own.remove());

/** Refs of both kinds survive a restart, and another runtime's report releases only its own. */
async function restartNode(): Promise<void> {
  await cluster.node(2).kill();
  await cluster.node(2).start();
  await cluster.until(2, "its cluster", (state) => state.clustered && state.quorum.available);
  expect(await own.findUsers(templateId, 2)).toContain("sb-outside@node-2");
  const observed = { observed: [] };
  for (const index of [1, 2]) {
    const path = "/v1/nodes/self/runtime-refs";
    expect((await cluster.node(index).request("PUT", path, observed)).status).toBe(204);
  }
  expect(await own.findUsers(templateId, 0)).toEqual(["sb-driven@node-1"]);
}

/** Reports the node that does not respond; its refs disappear when it is removed. */
async function removeNode(): Promise<void> {
  await cluster.node(1).kill();
  const found = await own.refs(templateId, 0);
  expect(found["unanswered"]).toMatchObject([{ node_id: "node-1" }]);
  const inUse = await cluster.node(0).request("DELETE", `/v1/templates/${templateId}`);
  expect(inUse.body).toMatchObject({ code: "template_in_use" });
  await cluster.until(0, "node-1 to be dead", ({ members }) =>
    members.some(({ liveness }) => liveness === "dead"),
  );
  const release = (id: string) =>
    cluster.node(0).request("DELETE", `/v1/runtime-refs?sandbox_id=${id}`);
  expect((await release("sb-driven")).body).toMatchObject({ code: "peer_unreachable" });
  expect((await release("sb-unknown")).status).toBeLessThan(300);
  const refused = await cluster.node(0).request("DELETE", "/v1/nodes/node-1");
  expect(refused.body["detail"]).toContain("does not respond, and last had 1 sandbox");
  const removed = await cluster.node(0).request("DELETE", "/v1/nodes/node-1?accept_data_loss=true");
  expect(removed.status).toBeLessThan(300);
  await waitFor(
    "the template to be deleted",
    async () =>
      (await cluster.node(0).request("DELETE", `/v1/templates/${templateId}`)).status < 300,
    60_000,
  );
  expect(await own.refs(templateId, 2).catch((error: unknown) => String(error))).toContain(
    "template_not_found",
  );
}

it("refs survive their node's restart and death, but not its removal", async () => {
  await restartNode();
  await removeNode();
});
