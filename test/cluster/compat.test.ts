/** Compat across real daemons and guests, with nodes that are down or differ. */
import { afterAll, beforeAll, expect, it } from "vitest";
import { CompatCluster } from "../support/compat-cluster.ts";

let compat: CompatCluster;
beforeAll(async () => {
  compat = await CompatCluster.make(3);
});
afterAll(() => compat.remove());

const node = (index: number) => compat.cluster.node(index);

it("shows OK replicas of a down node as UNKNOWN, and stale ones as STALE", async () => {
  const template = await compat.template("web", "READY");
  await compat.sees(0, template, "OK OK OK");
  compat.guest(1).set({ guest_image_version: "9.0" });
  await compat.rescan();
  await compat.sees(0, template, "OK STALE OK");
  await node(1).kill();
  await node(2).kill();
  await compat.sees(0, template, "OK STALE UNKNOWN");
  await node(1).start();
  await node(2).start();
  await compat.cluster.inSync([0, 1, 2]);
  await compat.sees(0, template, "OK STALE OK");
});

it("replicas without versions adopt the current ones, stale replicas never do; a missing replica is MISSING", async () => {
  compat.guests.forEach((one) => one.set({ ...compat.installed, agent_version: "unknown" }));
  await compat.rescan();
  compat.guest(2).hide();
  const template = await compat.template("legacy", "PARTIALLY_READY");
  const before = await compat.sees(1, template, "UNKNOWN UNKNOWN MISSING");
  expect(before.overall).toBe("UNKNOWN");
  compat.guest(2).show();
  compat.guest(0).set({ ...compat.installed, guest_image_version: "9.0" });
  compat.guest(1).set(compat.installed);
  await compat.rescan({ node_ids: ["node-0", "node-1"] });
  await compat.sees(0, template, "STALE UNKNOWN MISSING");
  const adopt = () => node(0).request("POST", `/v1/templates/legacy/compat/adopt`);
  expect(await adopt()).toMatchObject({
    status: 200,
    body: { template_id: template, updated: 1, nodes: ["node-1"] },
  });
  await compat.sees(2, template, "STALE OK MISSING");
  expect((await adopt()).body).toMatchObject({ updated: 0 });
  compat.guest(0).set(compat.installed);
  await compat.rescan({ node_ids: ["node-0"] });
  expect((await adopt()).body).toMatchObject({ updated: 1, nodes: ["node-0"] });
  const after = await compat.sees(2, template, "OK OK MISSING");
  expect(after.overall).toBe("MISSING");
  const gone = await node(0).request("POST", "/v1/templates/none/compat/adopt");
  expect(gone).toMatchObject({ status: 404, body: { code: "template_not_found" } });
});
