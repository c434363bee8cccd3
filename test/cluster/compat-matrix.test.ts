/** Compat across real daemons and guests. */
import { afterAll, beforeAll, beforeEach, describe, expect, it } from "vitest";
import { CompatCluster } from "../support/compat-cluster.ts";
import { waitFor, type Row } from "../support/daemon.ts";

const NAMES = ["node-0", "node-1", "node-2"];
let compat: CompatCluster;

beforeAll(async () => {
  compat = await CompatCluster.make(3);
});
afterAll(() => compat.remove());

const node = (index: number) => compat.cluster.node(index);
const resolve = (index: number, body: Row) => node(index).request("POST", "/v1/resolve", body);

describe("an upgrade", () => {
  let template: string;
  beforeAll(async () => {
    template = await compat.template("web", "READY");
    for (const index of [0, 1, 2]) await compat.sees(index, template, "OK OK OK");
  });
  beforeEach(async () => {
    compat.guests.forEach((one) => one.set(compat.installed));
    await compat.rescan();
    await compat.sees(0, template, "OK OK OK");
  });

  it("can be previewed: a new guest image makes replicas stale, a new kernel does not", async () => {
    const requested = ["compat", "preview", "--guest-image", "9.0", "--json"];
    const { code, stdout } = await node(1).cli(requested);
    expect(code).toBe(0);
    expect(JSON.parse(stdout)).toMatchObject({
      summary: { templates: 1, replicas: 3, nodes: 3, unusable_templates: 1 },
      templates: [{ template_id: template, nodes: NAMES, is_unusable: true }],
    });
    const kernel = await node(1).get("/v1/compat/preview?kernel=9.0");
    expect(kernel).toMatchObject({ summary: { replicas: 0 } });
    expect((await node(1).request("GET", "/v1/compat/preview")).status).toBe(400);
  });

  it("makes a replica stale, and sandboxes start only from the others", async () => {
    compat.guest(1).set({ guest_image_version: "9.0" });
    expect(await compat.rescan({ node_ids: ["node-1"] })).toMatchObject([{ changed: 1, stale: 1 }]);
    const seen = await compat.sees(2, template, "OK STALE OK");
    expect(seen.overall).toBe("STALE");
    expect(seen.nodes[1]).toMatchObject({
      bound_guest_image_version: compat.installed.guest_image_version,
      current_guest_image_version: "9.0",
      deltas: [{ component: "guest_image", is_stale: true }],
    });
    expect((await node(2).get("/v1/compat"))["summary"]).toEqual({
      stale_templates: 1,
      stale_replicas: 1,
      affected_nodes: 1,
      missing_replicas: 0,
      unknown_replicas: 0,
    });
    await compat.sees(1, template, "OK STALE OK");
    const elsewhere = await resolve(1, { template_id: template });
    expect(elsewhere.body["node_id"]).toMatch(/node-[02]/);
    const here = await resolve(1, { template_id: template, preferred_node_id: "node-1" });
    expect(here.body["code"]).toBe("template_has_no_ready_replica");
  });

  it("starts from the image when all replicas are stale, and a resolve lists their nodes", async () => {
    compat.guests.forEach((one) => one.set({ guest_image_version: "9.0" }));
    await compat.rescan();
    await compat.sees(2, template, "STALE STALE STALE");
    const rejection = await resolve(2, { template_id: template });
    expect(rejection).toMatchObject({
      status: 409,
      body: {
        code: "template_stale_needs_redo",
        detail: `template ${template} is stale on nodes [${NAMES.join(", ")}] and needs redo`,
      },
    });
    const run = await node(2).request("POST", "/v1/sandboxes", {
      template_id: template,
      node: "any",
    });
    expect(run).toMatchObject({ status: 201, body: { timings: { base_ms: expect.any(Number) } } });
    await node(2).request("DELETE", `/v1/sandboxes/${String(run.body["sandbox_id"])}`);
    expect((await node(2).cli(["compat", "matrix"])).stdout).toContain("stale_replicas: 3\n");
  });

  it("is noticed without a request; the version Unknown counts as missing", async () => {
    compat.guest(2).set({ agent_version: "9.0" });
    await compat.sees(0, template, "OK OK STALE");
    const stored = await waitFor("the scan", async () => {
      const replicas = await node(0).items(`/v1/templates/${template}/replicas`);
      const one = replicas.find((replica) => replica["node_id"] === "node-2");
      return one?.["compat_status"] === "STALE" ? one : undefined;
    });
    expect(Number(stored["compat_checked_unix"])).toBeGreaterThan(0);
    compat.guest(0).set({ agent_version: "Unknown" });
    await compat.rescan({ node_ids: ["node-0"] });
    const seen = await node(0).items(`/v1/templates/${template}/replicas`);
    const own = seen.find((replica) => replica["node_id"] === "node-0");
    expect(own?.["compat_status"]).toBe("UNKNOWN");
    const started = await resolve(0, { template_id: template, preferred_node_id: "node-0" });
    expect(started).toMatchObject({ status: 200, body: { node_id: "node-0" } });
  });
});
