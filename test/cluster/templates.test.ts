/** Templates in a cluster of three daemons: redo, tags and retention. */
import { afterAll, beforeAll, describe, expect, it } from "vitest";
import type { TestCluster } from "../support/cluster.ts";
import type { Row } from "../support/daemon.ts";
import { TemplateCluster } from "../support/template-cluster.ts";

let own: TemplateCluster;
let cluster: TestCluster;

beforeAll(async () => {
  own = await TemplateCluster.make(["--artifact-grace", "1s"]);
  ({ cluster } = own);
});
afterAll(() => own.remove());

describe("redo", () => {
  let template: string;
  const listOwnFolders = async (index: number) =>
    (await cluster.node(index).names("templates")).filter((name) => name.startsWith(template));
  beforeAll(async () => {
    await own.makeImage("small", 200_000);
    template = (await own.build(0, "small")).template_id;
    // A redo that succeeds has kept the root filesystem, because the image is gone.
    await own.removeImage("small");
    await cluster.inSync();
  });
  afterAll(() => cluster.node(0).request("DELETE", `/v1/templates/${template}`));

  it("with NODES, makes only that node's replica again, from the existing root filesystem", async () => {
    const job = await own.redone(1, template, { distribution_scope: ["node-2"] });
    expect(job).toMatchObject({
      status: "READY",
      operation: "REDO",
      redo_mode: "NODES",
      redo_scope: ["node-2"],
      resume_phase: "SNAPSHOTTING",
      attempt_no: 2,
      expected_node_count: 1,
      ready_node_count: 1,
      template_status: "READY",
    });
    const phases = (job["phases"] as Row[]).map((one) => one["phase"]);
    expect(phases).toEqual(["SNAPSHOTTING", "REGISTERING", "READY"]);
    await cluster.inSync();
    expect(await own.generations(template)).toEqual([1, 1, 2]);
    expect(await listOwnFolders(2)).toEqual([`${template}.g2`]);
    expect(await listOwnFolders(1)).toEqual([`${template}.g1`]);
  });
});

describe("tags", () => {
  /** Ids of the templates, in the order of their creation. */
  const templates: string[] = [];
  beforeAll(() => own.makeImage("image", 50_000));

  const build = async (index: number, more: Row): Promise<string> =>
    (await own.build(index, "image", more)).template_id;
  const resolved = async (index: number, name: string) => {
    const body = { template_id: name };
    return (await cluster.node(index).request("POST", "/v1/resolve", body)).body["template_id"];
  };
  const promote = (index: number, template_id: string, expected_template_id: string) =>
    cluster.node(index).request("PUT", "/v1/tags/prod", { template_id, expected_template_id });

  /** A display name moves to the newest build, and back with one command. */
  async function moveDisplayName(): Promise<void> {
    for (const index of [0, 1]) {
      templates.push(await build(index, { display_name: "web" }));
      await cluster.inSync();
      expect(await resolved(2 - index, "web")).toBe(templates[index]);
    }
    const list = (await cluster.node(0).get("/v1/templates"))["items"] as Row[];
    expect(list.map((one) => one["display_name"])).toEqual(["web", ""]);
    const back = await cluster.node(1).cli(["tag", "rollback", "web", "--json"]);
    expect(JSON.parse(back.stdout)).toMatchObject({ template_id: templates[0] });
    await cluster.inSync();
    expect(await resolved(0, "web")).toBe(templates[0]);
  }

  /** Of two concurrent promotions at two nodes, one succeeds by compare-and-set. */
  async function promoteConcurrently(): Promise<void> {
    const [first = "", second = ""] = templates;
    const third = await build(2, {});
    templates.push(third);
    const made = await cluster.node(0).request("PUT", "/v1/tags/prod", { template_id: first });
    expect(made.body).toMatchObject({ name: "prod", template_id: first });
    await cluster.inSync();
    const both = await Promise.all([promote(1, second, first), promote(2, third, first)]);
    expect(both.map(({ status }) => status).sort()).toEqual([200, 409]);
    const winner = both.findIndex(({ status }) => status === 200) === 0 ? second : third;
    expect(both.find(({ status }) => status === 409)?.body).toMatchObject({
      code: "tag_moved",
      template_id: winner,
    });
    await cluster.inSync();
    for (const index of [0, 1, 2]) {
      expect(await resolved(index, "prod")).toBe(winner);
      const { history } = await cluster.node(index).get("/v1/tags/prod");
      expect((history as Row[]).map((step) => step["template_id"])).toEqual([first, winner]);
    }
  }

  /** A template that was protected at one node cannot be deleted at another, even with force. */
  async function protectTemplate(): Promise<void> {
    const [first = ""] = templates;
    const path = `/v1/templates/${first}`;
    await cluster.node(0).request("PUT", `${path}/protection`, { protected: true });
    // The request does not wait until the others know: the protection is read from a quorum.
    const refused = await cluster.node(2).request("DELETE", `${path}?force=true`);
    expect([refused.status, refused.body["code"]]).toEqual([409, "template_protected"]);
    const open = await cluster.node(1).cli(["tpl", "unprotect", first]);
    expect(open.stdout).toBe(`template ${first} is no longer protected\n`);
    expect((await cluster.node(2).request("DELETE", path)).status).toBe(200);
    await cluster.inSync();
    // The name has also pointed to another template.
    const { body } = await cluster.node(0).request("POST", "/v1/resolve", { template_id: "web" });
    expect(body).toMatchObject({ code: "template_not_found", tag: "web", template_id: first });
  }

  /** Retention deletes unused templates on all nodes, but none that a tag points to. */
  async function applyRetention(): Promise<void> {
    // No node has a retention configured, so the rule is only applied on request.
    const off = await cluster.node(0).cli(["retention"]);
    expect(off.stdout).toContain("no retention rule is set");
    await cluster.node(1).cli(["tag", "delete", "web"]);
    await cluster.inSync();
    const { template_id: kept } = await cluster.node(0).get("/v1/tags/prod");
    const [gone] = templates.slice(1).filter((id) => id !== kept);
    const request = ["retention", "--unused-ttl", "1ms", "--json"];
    const dry = JSON.parse((await cluster.node(2).cli([...request, "--dry-run"])).stdout) as Row;
    const items = (dry["items"] as Row[]).map((one) => [one["template_id"], one["kept_by"]]);
    expect(new Map(items as [string, string][])).toEqual(
      new Map([
        [String(gone), ""],
        [String(kept), "tag prod"],
      ]),
    );
    const done = JSON.parse((await cluster.node(2).cli(request)).stdout) as Row;
    expect(done["items"]).toContainEqual(
      expect.objectContaining({ template_id: gone, deleted: true, reason: "unused" }),
    );
    await cluster.inSync();
    for (const index of [0, 1, 2]) {
      const list = (await cluster.node(index).get("/v1/templates"))["items"] as Row[];
      expect(list.map((one) => one["template_id"])).toEqual([kept]);
    }
  }

  /** A prepared request becomes a template on all nodes, once, and a different one is refused. */
  async function submitPreparedRequest(): Promise<void> {
    const request = await cluster.node(0).get("/v1/templates/prod/request");
    const { annotations } = request as { annotations: Row };
    const key = "cube.master.appsnapshot.template.id";
    const body = {
      ...request,
      display_name: "prepared",
      annotations: { ...annotations, [key]: " tpl-prepared " },
    };
    const both = await Promise.all(
      [1, 2].map((index) => cluster.node(index).request("POST", "/v1/templates", body)),
    );
    expect(both.map(({ status }) => status).sort()).toEqual([201, 409]);
    expect(both.find(({ status }) => status === 409)?.body).toMatchObject({
      code: "template_already_exists",
    });
    expect(both.find(({ status }) => status === 201)?.body).toMatchObject({
      template_id: "tpl-prepared",
      display_name: "prepared",
      status: "READY",
      replicas: [{ status: "READY" }, { status: "READY" }, { status: "READY" }],
    });
    await cluster.inSync();
    expect(await resolved(0, "prepared")).toBe("tpl-prepared");
    const scope = { ...body, distribution_scope: ["zz"] };
    const nowhere = { ...scope, annotations: { ...annotations, [key]: "" }, template_id: "" };
    const refused = await cluster.node(0).request("POST", "/v1/templates", nowhere);
    expect(refused.body["detail"]).toBe("target nodes are not healthy or not found: zz");
  }

  it("move on any node, and keep their templates from retention", async () => {
    await moveDisplayName();
    await promoteConcurrently();
    await protectTemplate();
    await applyRetention();
    await submitPreparedRequest();
  });
});
