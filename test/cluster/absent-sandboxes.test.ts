/** The sandboxes of a member that is down: their timeouts, and `accept_sandbox_loss`. */
import { execa } from "execa";
import { afterAll, beforeAll, expect, it } from "vitest";
import { buildExecutable } from "../support/build.ts";
import type { ClusterState, TestCluster } from "../support/cluster.ts";
import { waitFor, type Row } from "../support/daemon.ts";
import { change, whole } from "../support/recovery.ts";
import { TemplateCluster } from "../support/template-cluster.ts";
import { scaled } from "../support/time-scale.ts";
import { cli } from "../support/web-cluster.ts";

const REMOVES = ["--remove-absent-after", "6s"];
let own: TemplateCluster;
let cluster: TestCluster;
let template_id: string;

beforeAll(async () => {
  own = await TemplateCluster.make(["--session-term", "5"]);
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

async function restartFirst(flags: readonly string[]): Promise<void> {
  await own.node(0).stop();
  await own.node(0).start({ flags });
}

it(
  "frees what an expired sandbox held, and keeps a sandbox that was extended meanwhile",
  { timeout: scaled(240_000) },
  async () => {
    const [a, c] = [own.node(0), own.node(2)];
    const { template_id: used } = await own.build(0, "small", { display_name: "used" });
    for (const id of [used, template_id]) await cli(a, `tpl share ${id}`);
    await cli(a, "project create acme --max-sandboxes 1");
    const { token } = await change(a, "POST", "/v1/tokens", {
      name: "acme",
      role: "write",
      project: "acme",
    });
    // A token counts only over TCP, which the node has in its namespace.
    const client = [
      "netns",
      "exec",
      cluster.namespace(0),
      process.execPath,
      await buildExecutable(),
    ];
    const run = [...client, "--server", a.url, "--token", String(token), "sandbox", "run"];
    const startJob = (line: string) => execa("ip", [...run, ...line.split(" ")]);
    const timeout_s = scaled(20_000) / 1_000;
    await whole(cluster.nodes);
    await startJob(`used --name job --node node-2 --timeout ${timeout_s}s`);
    await start("extended", { timeout_s });
    await whole(cluster.nodes);
    cluster.cut([0, 1], [2]);
    await cli(c, "sandbox timeout extended 1h");
    await expect(startJob(`${template_id} --node node-0`)).rejects.toThrow("max_sandboxes");
    expect((await a.request("DELETE", `/v1/templates/${used}`)).body).toMatchObject({
      code: "template_in_use",
    });

    for (const node of [a, own.node(1)])
      await waitFor(
        "the timeouts",
        async () => (await node.items("/v1/sandboxes?cluster=true")).length === 0,
      );
    expect(await a.request("GET", "/v1/sandboxes/extended")).toMatchObject({ status: 404 });
    await startJob(`${template_id} --name job --node node-0`);
    await change(a, "DELETE", `/v1/templates/${used}`);

    await restartFirst(REMOVES);
    expect(await untilRemoved()).not.toHaveProperty("losses");
    await waitFor("the event", async () =>
      (await read("/e2b/events/sandboxes/extended")).includes("killed"),
    );
    cluster.heal([0, 1], [2]);
    await c.says("this node is a member again", scaled(90_000));
    await whole(cluster.nodes);
    expect(await a.get("/v1/sandboxes/extended")).toMatchObject({ status: "RUNNING" });
    await change(a, "DELETE", "/v1/sandboxes/extended");
  },
);

it(
  "gives up only ordinary sandboxes, and reports them until they return",
  { timeout: scaled(240_000) },
  async () => {
    const [a, c] = [own.node(0), own.node(2)];
    await restartFirst([...REMOVES, "--accept-sandbox-loss"]);
    await whole(cluster.nodes);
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
