/** `remove_absent_after`: who is removed, who stays, and who comes back. */
import { afterAll, beforeAll, expect, it } from "vitest";
import type { ClusterState, TestCluster } from "../support/cluster.ts";
import { waitFor } from "../support/daemon.ts";
import { change, runs, whole } from "../support/recovery.ts";
import { TemplateCluster } from "../support/template-cluster.ts";
import { scaled } from "../support/time-scale.ts";
import { cli } from "../support/web-cluster.ts";

let own: TemplateCluster;
let cluster: TestCluster;
let template_id: string;

beforeAll(async () => {
  own = await TemplateCluster.make(["--remove-absent-after", "6s", "--session-term", "5"]);
  ({ cluster } = own);
  await own.makeImage("small");
  ({ template_id } = await own.build(0, "small"));
  await whole(cluster.nodes);
}, scaled(180_000));
afterAll(() => own.remove());

const isWithoutIt = ({ members }: ClusterState) => members.length === 2;

/** Removes a member that is cut off, which returns with what it has started or extended meanwhile. */
async function removeCutOffMember(): Promise<void> {
  const [a, c] = [own.node(0), own.node(2)];
  await change(a, "POST", "/v1/networks", { name: "gone" });
  const extended = { sandbox_id: "extended", timeout_s: scaled(10_000) / 1_000 };
  await change(c, "POST", "/v1/sandboxes", { template_id, node: "self", ...extended });
  await whole(cluster.nodes);
  const { peer_id } = await cluster.state(2);
  cluster.cut([0, 1], [2]);
  // The others know only the old timeout, and take the sandbox for expired.
  await cli(c, "sandbox timeout extended 1h");
  const sandbox = await runs(c, template_id);
  await change(a, "DELETE", "/v1/networks/gone");
  expect(await cluster.until(0, "the removal", isWithoutIt)).not.toHaveProperty("losses");
  // The side without a quorum has removed nobody.
  expect((await cluster.state(2)).members).toHaveLength(3);
  expect(await a.request("GET", "/v1/sandboxes/extended")).toMatchObject({ status: 404 });
  await expect
    .poll(async () => (await a.fetch(a.url, "/e2b/events/sandboxes/extended")).text())
    .toContain("killed");

  cluster.heal([0, 1], [2]);
  await c.says("this node is a member again", scaled(90_000));
  await whole(cluster.nodes);
  expect(await cluster.state(2)).toMatchObject({ peer_id, warnings: [] });
  for (const id of [sandbox, "extended"])
    expect(await a.get(`/v1/sandboxes/${id}`)).toMatchObject({ status: "RUNNING" });
  expect(await c.items("/v1/networks")).toEqual([]);
  expect(await a.items("/v1/audit?action=cluster.remove_absent")).toMatchObject([
    { subject: "node-2" },
  ]);
}

/** Keeps a member that has the only copy of something, and says why. */
async function keepMemberWithOnlyCopies(): Promise<void> {
  await whole(cluster.nodes);
  await own.node(2).kill();
  const { warnings, members } = await cluster.until(0, "why", (one) => one.warnings.length > 0);
  expect(members).toHaveLength(3);
  expect(warnings).toMatchObject([
    { node_id: "node-2", detail: expect.stringMatching(/stays a member.*sandbox .*sandbox /) },
  ]);
  await own.node(2).start();
  await cluster.until(0, "the warning to end", (one) => one.warnings.length === 0);
}

/** Recovers a durable sandbox of an absent member, which an operator then keeps out. */
async function recoverAndKeepOut(): Promise<void> {
  const [a, c] = [own.node(0), own.node(2)];
  await whole(cluster.nodes);
  for (const { sandbox_id } of await c.items("/v1/sandboxes")) {
    await change(c, "DELETE", `/v1/sandboxes/${String(sandbox_id)}`);
  }
  await change(c, "POST", "/v1/sandboxes", {
    template_id,
    name: "box",
    node: "self",
    durable: true,
  });
  await change(c, "POST", "/v1/sandboxes/box/pause", {});
  await whole(cluster.nodes);
  await c.kill();
  await cluster.until(0, "the removal", isWithoutIt);
  expect(await change(a, "POST", "/v1/sandboxes/box/resume", {})).toHaveProperty("recovered");

  await change(a, "DELETE", "/v1/nodes/node-2");
  expect((await a.request("DELETE", "/v1/nodes/node-2")).status).toBe(404);
  await cluster.inSync([0, 1]);
  await c.start({ probe: "/healthz" });
  const advice = await waitFor("its warning", async () => (await cluster.state(2)).warnings[0]);
  expect(advice).toMatchObject({ detail: "this node was removed from the cluster" });
  expect(await c.items("/v1/sandboxes")).toHaveLength(1);
  expect(isWithoutIt(await cluster.state(0))).toBe(true);
}

it("an absent member is removed only if nothing is lost, and returns unless it is kept out", async () => {
  await removeCutOffMember();
  await keepMemberWithOnlyCopies();
  await recoverAndKeepOut();
});
