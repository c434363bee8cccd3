/** `accept_sandbox_loss` lets the cluster remove an absent member with its ordinary sandboxes. */
import { afterAll, beforeAll, expect, it } from "vitest";
import type { ClusterState, TestCluster } from "../support/cluster.ts";
import { waitFor, type Row } from "../support/daemon.ts";
import { change, whole } from "../support/recovery.ts";
import { TemplateCluster } from "../support/template-cluster.ts";
import { scaled } from "../support/time-scale.ts";

const FLAGS = ["--remove-absent-after", "6s", "--accept-sandbox-loss", "--session-term", "5"];
let own: TemplateCluster;
let cluster: TestCluster;
let template_id: string;

beforeAll(async () => {
  own = await TemplateCluster.make(FLAGS);
  ({ cluster } = own);
  await own.makeImage("small");
  ({ template_id } = await own.build(0, "small"));
  await whole(cluster.nodes);
}, scaled(180_000));
afterAll(() => own.remove());

const start = (sandbox_id: string, more: Row = {}) =>
  change(own.node(2), "POST", "/v1/sandboxes", { template_id, sandbox_id, node: "self", ...more });
const untilView = (what: string, fits: (view: ClusterState) => boolean) =>
  waitFor(what, () => cluster.state(0).then((view) => fits(view) && view), 90_000);
const untilRemoved = () => untilView("the removal", ({ members }) => members.length === 2);
const read = async (path: string) => (await own.node(0).fetch(own.node(0).url, path)).text();

it(
  "gives up only ordinary sandboxes, and reports them until they return",
  { timeout: scaled(240_000) },
  async () => {
    const [a, c] = [own.node(0), own.node(2)];
    await start("plain");
    await start("lasting", { durable: true });
    const snapshot = await own.freeze("plain");
    await c.kill();
    const { warnings } = await untilView("the reason", (view) => view.warnings.length > 0);
    expect(warnings).toMatchObject([
      { detail: expect.stringMatching(`has: snapshot ${snapshot}[^,]*, sandbox lasting$`) },
    ]);
    await c.start();
    await whole(cluster.nodes);
    await change(c, "DELETE", "/v1/sandboxes/lasting");
    await change(c, "DELETE", `/v1/snapshots/${snapshot}`);
    await whole(cluster.nodes);

    await c.kill();
    expect((await untilRemoved())["losses"]).toMatchObject([
      { node_id: "node-2", cause: "absent", items: [{ kind: "sandbox", id: "plain" }] },
    ]);
    expect(await read("/v1/sandboxes/plain")).toContain("was lost with its node");
    expect(await read("/metrics")).toContain('lost_objects{type="accepted"} 1');
    await waitFor("the event", async () =>
      (await read("/e2b/events/sandboxes/plain")).includes("killed"),
    );

    await c.start({ probe: "/healthz" });
    await untilView("the report to end", ({ losses }) => losses === undefined);
    await whole(cluster.nodes);
    expect(await a.get("/v1/sandboxes/plain")).toMatchObject({ node_id: "node-2" });
  },
);
