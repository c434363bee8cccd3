/** A host that returns with an empty disk takes its name back, unless data would be lost. */
import { rm } from "node:fs/promises";
import { afterAll, expect, it } from "vitest";
import { waitFor } from "../support/daemon.ts";
import { change, documented, whole } from "../support/recovery.ts";
import { launch, openSecretSite, waitsFor } from "../support/secret-site.ts";
import { startReceiver } from "../support/webhook-receiver.ts";

const [site, receiver] = await Promise.all([openSecretSite(3), startReceiver()]);
afterAll(async () => {
  receiver.close();
  await site.remove();
});

it("waits for an operator only if data would be lost, recovers what has copies, and reports the rest", async () => {
  const flags = [...site.settings(3), "--session-term", "5"];
  const [a, b, c] = await Promise.all([
    site.make(0, flags),
    site.make(1, flags),
    site.make(2, flags),
  ]);
  await Promise.all([a, b, c].map((node) => launch(node)));
  await whole([a, b, c]);
  const template_id = await site.build(a);
  const hook = { name: "ends", url: receiver.url, events: ["sandbox.deleted"] };
  await change(a, "POST", "/v1/webhooks", hook);
  const post = (path: string, body = {}) => change(c, "POST", `/v1/sandboxes${path}`, body);
  await post("", { template_id, node: "self", sandbox_id: "plain", name: "work" });
  await post("", { template_id, node: "self", sandbox_id: "kept", durable: true });
  await post("/kept/pause");
  const { snapshot_id } = await post("/plain/snapshots");
  await whole([a, b, c]);
  const { peer_id } = await c.get("/v1/cluster");

  await c.kill();
  await rm(c.dataDir, { recursive: true });
  await launch(c);
  expect(await waitsFor(c, "--accept-data-loss")).toContain(
    `snapshot ${String(snapshot_id)}, sandbox plain (work)`,
  );
  expect((await a.get("/v1/cluster"))["members"]).toMatchObject([{}, {}, { peer_id }]);
  await documented(a, "cluster remove NODE --accept-data-loss", { NODE: "node-2" });
  await whole([a, b, c]);
  expect((await c.get("/v1/cluster"))["peer_id"]).not.toBe(peer_id);

  const items = [
    { kind: "snapshot", id: snapshot_id },
    { kind: "sandbox", id: "plain", name: "work" },
  ];
  for (const node of [a, b, c]) {
    expect((await node.get("/v1/cluster"))["losses"]).toMatchObject([
      { node_id: "node-2", cause: "removed", items },
    ]);
  }
  expect(await b.request("POST", "/v1/sandboxes/work/pause", {})).toMatchObject({
    status: 404,
    body: { code: "sandbox_not_found", detail: expect.stringContaining("lost with its node") },
  });
  expect(await post("/kept/resume")).toMatchObject({ recovered: { may_lack_work: false } });
  await waitFor(
    "the snapshot to fail",
    async () => (await a.get(`/v1/snapshots/${String(snapshot_id)}`))["status"] === "FAILED",
  );
  expect(await receiver.until("plain", "sandbox.deleted")).toEqual(["sandbox.deleted"]);
  expect(receiver.taken("plain")[0]?.data).toMatchObject({ end: { reason: "node_lost" } });
  expect(receiver.taken("kept")).toEqual([]);
  expect(await c.items("/v1/audit?action=cluster.loss")).toHaveLength(1);
  const read = async (path: string) => (await b.fetch(b.url, path)).text();
  expect(await read("/e2b/events/sandboxes/plain")).toContain("sandbox.lifecycle.killed");
  expect(await read("/ui/cluster")).toContain("sandbox plain (work)");
  const metrics = () => read("/metrics");
  expect(await metrics()).toContain('templatecenter_lost_objects{type="sandbox"} 1');
  expect((await b.items("/v1/doctor")).find(({ check }) => check === "lost data")).toMatchObject({
    detail: expect.stringContaining("1 snapshot, 1 sandbox"),
  });

  expect((await documented(b, "cluster acknowledge")).stdout).toContain("sandbox plain (work)");
  expect(await metrics()).toContain('templatecenter_lost_objects{type="sandbox"} 0');

  // A registry can give the template again, and the sandbox has a current copy.
  await post("/kept/pause");
  const limited = await site.build(a, {
    distribution_scope: ["node-2"],
    writable_layer_size: "32Mi",
  });
  await post("", { template_id, node: "self", sandbox_id: "copied", durable: true });
  await post("/copied/pause");
  await whole([a, b, c]);
  await c.kill();
  await rm(c.dataDir, { recursive: true });
  await launch(c);
  await whole([a, b, c]);
  expect(await c.items("/v1/audit?action=cluster.replace")).toHaveLength(1);
  expect(await post("/copied/resume")).toMatchObject({ recovered: { may_lack_work: false } });
  expect(await a.get(`/v1/templates/${limited}`)).toMatchObject({ template_id: limited });
});
