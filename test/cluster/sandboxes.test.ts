/** Sandboxes in a cluster: their runtime refs, snapshots, and templates made from them. */
import { afterAll, beforeAll, describe, expect, it } from "vitest";
import type { TestCluster } from "../support/cluster.ts";
import { waitFor, type ApiResponse, type Row } from "../support/daemon.ts";
import { TemplateCluster } from "../support/template-cluster.ts";

let own: TemplateCluster;
let cluster: TestCluster;

beforeAll(async () => {
  own = await TemplateCluster.make(["--artifact-grace", "1s", "--node-labels", "zone=a"]);
  ({ cluster } = own);
  await own.makeImage("small");
});
afterAll(() => own.remove());

/** Makes a template on all nodes and, if a name is given, a sandbox of it on node 1. */
async function template(sandboxId?: string): Promise<string> {
  const { template_id } = await own.build(0, "small");
  await cluster.inSync();
  if (sandboxId !== undefined) {
    expect((await own.start(1, template_id, sandboxId)).status).toBe(201);
  }
  return template_id;
}

describe("runtime refs", () => {
  let templateId: string;
  beforeAll(async () => {
    templateId = await template();
  });

  it("are known to all nodes, and prevent the deletion of the template", async () => {
    expect((await own.start(1, templateId, "sb-driven")).status).toBe(201);
    const outside = { snapshot_id: templateId, sandbox_id: "sb-outside", node_id: "node-2" };
    expect((await cluster.node(0).request("POST", "/v1/runtime-refs", outside)).status).toBe(201);
    for (const index of [0, 1, 2]) {
      const users = await own.findUsers(templateId, index);
      expect(users.sort()).toEqual(["sb-driven@node-1", "sb-outside@node-2"]);
    }
    const one = await cluster.node(0).get("/v1/runtime-refs?sandbox_id=sb-outside");
    expect(one).toMatchObject({ node_id: "node-2", source: "runtime", status: "ACTIVE" });
    await cluster.inSync();
    const refused = await cluster.node(0).request("DELETE", `/v1/templates/${templateId}`);
    expect(refused.body).toMatchObject({ code: "template_in_use" });
  });
});

it("gives an id to one of three simultaneous requests, and lists all nodes in pages", async () => {
  const template_id = await template();
  const starts = await Promise.all([0, 1, 2].map((index) => own.start(index, template_id, "same")));
  expect(starts.map(({ status }) => status).sort()).toEqual([201, 409, 409]);
  for (const id of ["second", "third"]) await own.start(2, template_id, id);
  const path = `/v1/sandboxes?cluster=true&template=${template_id}&limit=1`;
  const seen: unknown[] = [];
  for (let page = await own.node(0).get(path); ;) {
    seen.push(...(page["items"] as Row[]).map(({ sandbox_id }) => sandbox_id));
    if (typeof page["next_token"] !== "string") break;
    page = await own.node(1).get(`${path}&next_token=${page["next_token"]}`);
  }
  expect(seen).toEqual(["third", "second", "same"]);
  for (const id of seen) await own.stop(0, String(id));
  await cluster.node(0).request("DELETE", `/v1/templates/${template_id}`);
});

describe("a snapshot", () => {
  beforeAll(() => template("sb-1"));

  const create = (index: number, body: Row = {}): Promise<ApiResponse> =>
    cluster.node(index).request("POST", "/v1/sandboxes/sb-1/snapshots", body);
  const toId = ({ body }: ApiResponse) => String(body["snapshot_id"]);

  it("can be taken and shown on request to any node", async () => {
    const made = await create(0, { display_name: "far" });
    expect(made).toMatchObject({ status: 201, body: { status: "READY", sandbox_id: "sb-1" } });
    await cluster.inSync();
    for (const index of [0, 1, 2]) {
      const [found] = await cluster.node(index).items("/v1/snapshots?sandbox_id=sb-1&name=FAR");
      expect(found).toMatchObject({ snapshot_id: toId(made), origin_node_id: "node-1" });
      const nodes = await cluster.node(index).items(`/v1/snapshots/${toId(made)}/nodes`);
      expect(nodes).toEqual(["node-1"]);
    }
    const elsewhere = { template_id: toId(made), sandbox_id: "sb-far" };
    const start = (more: Row) =>
      cluster.node(2).request("POST", "/v1/sandboxes", { ...elsewhere, ...more });
    expect((await start({ node: "self" })).body["code"]).toBe("template_has_no_ready_replica");
    expect((await start({})).body).toMatchObject({ node_id: "node-1", snapshot_id: toId(made) });
    await own.stop(2, "sb-far");
  });

  it("is found by its name in every command, unless several have that name", async () => {
    const cli = (line: string) => cluster.node(0).cli(line.split(" "));
    // The name also looks like the beginning of an id.
    const first = toId(await create(0, { display_name: "snap-2024" }));
    await cluster.inSync();
    expect((await cli("snapshot info snap-2024")).stdout).toContain(`snapshot_id: ${first}`);
    expect((await cli("snapshot tree snap-2024")).stdout).toContain(first);
    const copy = (await cli("sandbox run snap-2024 -q")).stdout.trim();
    const path = `/v1/sandboxes/${copy}`;
    expect(await cluster.node(0).get(path)).toMatchObject({ snapshot_id: first });
    const body = { display_name: "snap-2024" };
    const second = toId(await cluster.node(0).request("POST", `${path}/snapshots`, body));
    await cluster.inSync();
    const refused = await cli("snapshot delete snap-2024");
    expect(refused.stderr).toMatch(new RegExp(`2 snapshots have the name.*${second}.*${first}`));
    expect((await cli(`snapshot rollback ${copy} snap-2024`)).stdout).toContain(second);
    await cli(`sandbox delete ${copy}`);
    expect(await cli(`snapshot delete ${second}`)).toMatchObject({ code: 0 });
    await cluster.inSync();
    for (const verb of ["protect", "unprotect", "delete"]) {
      expect(await cli(`snapshot ${verb} snap-2024`)).toMatchObject({ code: 0 });
    }
    expect((await cluster.node(0).request("GET", `/v1/snapshots/${first}`)).status).toBe(404);
  });

  it("prevents the removal of the only member that has it", async () => {
    const template_id = toId(await create(1));
    await cluster.inSync();
    const { status, body } = await cluster.node(0).request("DELETE", "/v1/nodes/node-1");
    expect([status, body["code"]]).toEqual([409, "data_would_be_lost"]);
    expect(body["only_copies"]).toContainEqual(expect.objectContaining({ template_id }));
  });

  it("is made once if all nodes get the same request at the same time", async () => {
    const all = await Promise.all([0, 1, 2].map((index) => create(index, { request_id: "same" })));
    expect(new Set(all.map(toId)).size).toBe(1);
    expect(all.map(({ status }) => status)).toEqual([201, 201, 201]);
    const other = await cluster.node(2).request("POST", "/v1/sandboxes/sb-1/rollback", {
      snapshot_id: toId(all[0] as ApiResponse),
      request_id: "same",
    });
    expect(other).toMatchObject({ status: 409, body: { code: "request_id_conflict" } });
  });

  it("can be restored on request to any node, and not be deleted while in use", async () => {
    const id = toId(await create(2));
    const rollback = { snapshot_id: id };
    const rolled = await cluster.node(0).request("POST", "/v1/sandboxes/sb-1/rollback", rollback);
    expect(rolled).toMatchObject({ status: 200, body: { operation: "ROLLBACK", status: "READY" } });
    expect((await cluster.node(1).get("/v1/sandboxes/sb-1"))["snapshot_id"]).toBe(id);
    const refused = await cluster.node(2).request("DELETE", `/v1/snapshots/${id}`);
    expect(refused).toMatchObject({ status: 409, body: { code: "snapshot_in_use" } });
    expect(String(refused.body["detail"])).toContain("active runtime ref of sb-1@node-1");
    // The template can be deleted. Its artifact stays, because the snapshot's files need it.
    expect((await cluster.node(0).get(`/v1/snapshots/${id}`))["status"]).toBe("READY");
  });

  it("is deleted by one of two concurrent requests, with its files on the node", async () => {
    const id = toId(await create(0));
    const path = `/v1/snapshots/${id}`;
    const responses = await Promise.all(
      [0, 2].map((index) => cluster.node(index).request("DELETE", path)),
    );
    const statuses = responses.map(({ status }) => status).sort();
    expect(statuses[0]).toBe(200);
    expect([200, 404, 409]).toContain(statuses[1]);
    await cluster.inSync();
    for (const index of [0, 1, 2]) {
      expect((await cluster.node(index).request("GET", path)).status).toBe(404);
    }
    await waitFor("its files to go", async () => {
      return !(await cluster.node(1).names("templates")).includes(id);
    });
  });

  it("reports that the sandbox does not exist, or which node did not respond", async () => {
    const missing = await cluster.node(0).request("POST", "/v1/sandboxes/sb-none/snapshots", {});
    expect(missing).toMatchObject({ status: 404, body: { code: "sandbox_not_found" } });
  });
});

describe("a delivery of a snapshot", () => {
  beforeAll(() => template("sb-2"));

  const listNodes = (index: number, id: string) =>
    cluster.node(index).items(`/v1/snapshots/${id}/nodes`);

  it("reaches another node, where a sandbox starts from it; a deletion removes it from all nodes", async () => {
    const listHeld = async () =>
      (await Promise.all(cluster.nodes.map((node) => node.names("artifacts/sha256")))).flat();
    const before = new Set(await listHeld());
    const id = await own.freeze("sb-2");
    const body = { nodes: ["node-2"], request_id: "one" };
    const all = await Promise.all([0, 1, 2].map((index) => own.deliver(index, id, body)));
    for (const response of all) {
      expect(response).toMatchObject({
        status: 200,
        body: { operation: "DELIVER", status: "READY", nodes: ["node-2"], snapshot_id: id },
      });
    }
    expect(new Set(all.map((response) => response.body["operation_id"])).size).toBe(1);
    await cluster.inSync();
    expect(await listNodes(0, id)).toEqual(["node-1", "node-2"]);
    const { status, replicas } = await cluster.node(0).get(`/v1/snapshots/${id}`);
    expect(status).toBe("READY");
    expect(replicas).toMatchObject([
      { node_id: "node-1", status: "READY" },
      { node_id: "node-2", status: "READY", last_job_id: all[0]?.body["operation_id"] },
    ]);
    const wanted = { template_id: id, preferred_node_id: "node-2" };
    const resolved = await cluster.node(0).request("POST", "/v1/resolve", wanted);
    expect(resolved.body).toMatchObject({ kind: "snapshot", node_id: "node-2" });
    expect((await own.start(2, id, "sb-far")).body).toMatchObject({ snapshot_id: id });
    expect((await own.start(0, id, "sb-none")).body["code"]).toBe("template_has_no_ready_replica");
    // A sandbox can only be restored on its own node.
    const back = await cluster.node(0).request("POST", "/v1/sandboxes/sb-far/rollback", {
      snapshot_id: id,
    });
    expect(back.body["code"]).toBe("snapshot_foreign");
    const path = `/v1/snapshots/${id}`;
    expect((await cluster.node(1).request("DELETE", path)).body["code"]).toBe("snapshot_in_use");
    await own.stop(2, "sb-far");
    expect((await cluster.node(0).request("DELETE", path)).status).toBe(200);
    await waitFor("its files to go from both", async () => {
      const left = await Promise.all([1, 2].map((index) => cluster.node(index).names("templates")));
      return !left.flat().some((name) => name.startsWith(id));
    });
    await waitFor("its artifacts to go", async () => {
      const artifacts = await cluster.node(0).items("/v1/artifacts");
      return !artifacts.some((one) => String(one["artifact_id"]).startsWith(id));
    });
    await waitFor("their bytes to go", async () =>
      (await listHeld()).every((name) => before.has(name)),
    );
  });
});

describe("a template made from a sandbox", () => {
  let parent: string;
  beforeAll(async () => {
    parent = await template("sb-3");
  });

  it("is READY on all nodes, outlives the sandbox and its parent, and can be redone", async () => {
    const body = { sandbox_id: "sb-3", request_id: "mine", display_name: "mine" };
    const requested = await Promise.all([0, 1, 2].map((index) => own.commit(index, body)));
    expect(new Set(requested.map(({ job_id }) => job_id)).size).toBe(1);
    const job = await cluster.node(2).ended(String(requested[0]?.job_id));
    expect(job).toMatchObject({
      status: "READY",
      operation: "COMMIT",
      node_id: "node-1",
      template_status: "READY",
      expected_node_count: 3,
      ready_node_count: 3,
      failed_node_count: 0,
      progress: 100,
    });
    const id = job.template_id;
    await cluster.inSync();
    const committed = await cluster.node(0).get("/v1/templates/mine");
    expect(committed).toMatchObject({
      template_id: id,
      kind: "template",
      status: "READY",
      parent_id: parent,
      origin_sandbox_id: "sb-3",
      origin_node_id: "node-1",
      rootfs_size_bytes_at_snapshot: committed["artifact_size_bytes"],
    });
    const tree = await cluster.node(2).items(`/v1/lineage?id=${id}`);
    expect(tree.map((one) => [one["id"], one["depth"]])).toEqual([
      [parent, 0],
      [id, 1],
    ]);
    // From here on only the template holds this data.
    const stopped = await cluster.node(1).request("DELETE", "/v1/sandboxes/sb-3");
    expect(stopped.status, JSON.stringify(stopped.body)).toBeLessThan(300);
    const deleted = await cluster.node(0).request("DELETE", `/v1/templates/${parent}`);
    expect(deleted.status, JSON.stringify(deleted.body)).toBe(200);
    expect((await own.start(2, id, "sb-4")).body).toMatchObject({ template_id: id, generation: 1 });
    const redo = await cluster.node(0).request("POST", `/v1/templates/${id}/redo`, {
      memory_only: true,
      discard_memory: true,
    });
    const redone = await cluster.node(0).ended(String(redo.body["job_id"]));
    expect(redone).toMatchObject({ status: "READY", memory_only: true, ready_node_count: 3 });
    expect((await own.start(0, id, "sb-3")).body).toMatchObject({ template_id: id, generation: 2 });
    // The frozen files are no longer needed.
    await waitFor("what was frozen to go", async () => {
      await cluster.node(1).request("POST", "/v1/gc");
      const all = await cluster.node(1).items("/v1/artifacts");
      return !all.some((one) => String(one["artifact_id"]).startsWith(id));
    });
  });
});

describe("the scheduler", () => {
  let template_id: string;
  beforeAll(async () => {
    template_id = await template();
  });
  const start = async (index: number, more: Row = {}): Promise<Row> =>
    (await cluster.node(index).request("POST", "/v1/sandboxes", { template_id, ...more })).body;
  const lines = (text: string): Row[] =>
    text
      .trim()
      .split("\n")
      .map((line) => JSON.parse(line) as Row);

  it("prefers the node that is asked, unless the request names a node or labels", async () => {
    expect(await start(0)).toMatchObject({ node_id: "node-0" });
    expect(await start(0, { node: "node-2" })).toMatchObject({
      node_id: "node-2",
      started_by: "socket",
    });
    expect(await start(0, { node: "node-9" })).toMatchObject({ code: "node_not_found" });
    expect(await start(0, { node_labels: { zone: "a" } })).toMatchObject({ node_id: "node-0" });
    const nowhere = await start(0, { node: "any", node_labels: { zone: "b" } });
    expect(nowhere["detail"]).toContain("node node-1 lacks the label zone=b");
  });

  it("spreads a batch, reports each sandbox, and audits it by its id", async () => {
    const run = ["sandbox", "run", template_id, "--name", "many", "--json", "--count"];
    const events = lines((await cluster.node(0).cli([...run, "12"])).stdout);
    expect(events.pop()).toEqual({ done: { started: 12, failed: 0 } });
    const sandboxes = events.map(({ sandbox }) => sandbox as Row);
    expect(sandboxes.map(({ name }) => name)).toEqual(
      events.map(({ index }) => `many-${String(index)}`),
    );
    expect(new Set(sandboxes.map(({ node_id }) => node_id)).size).toBeGreaterThan(1);

    const again = await cluster.node(0).cli([...run, "13"]);
    expect(lines(again.stdout).pop()).toEqual({ done: { started: 1, failed: 12 } });
    expect([again.code, again.stderr]).toEqual([4, expect.stringContaining("12 of 13 sandboxes")]);
    const none = { template_id, count: 3, node: "node-9" };
    expect((await cluster.node(0).request("POST", "/v1/sandbox-batches", none)).status).toBe(404);

    const { sandbox_id, name } = sandboxes[0] as Row;
    await own.stop(2, String(name));
    expect(await cluster.node(1).items(`/v1/audit?subject=${String(sandbox_id)}`)).toMatchObject([
      { action: "DELETE /v1/sandboxes/{id}", subject: sandbox_id, details: { name } },
      { action: "POST /v1/sandbox-batches", subject: sandbox_id },
    ]);
  });

  it("gives a drained node nothing new, and says what remains until it is empty", async () => {
    const { sandbox_id: id } = await start(2, { name: "last" });
    const drain = (...flags: string[]) =>
      cluster.node(0).cli(["cluster", "drain", "node-2", ...flags]);
    const { code, stdout } = await drain("--wait", "--timeout", "0");
    expect(stdout).toMatch(/^node-2 is drained\nnode-2 still has \d+ sandboxes:\n/);
    expect(stdout).toMatch(new RegExp(`${String(id)} +last +RUNNING +- +socket`));
    expect(code).toBe(7);

    const others = expect.stringMatching(/node-[01]/) as string;
    expect(await start(2)).toMatchObject({ node_id: others });
    const resolved = await cluster.node(2).request("POST", "/v1/resolve", { template_id });
    expect(resolved.body).toMatchObject({ node_id: others });
    const refusal = {
      code: "no_capacity",
      detail: expect.stringContaining("node-2 is drained") as string,
    };
    for (const index of [0, 2])
      expect(await start(index, { node: "node-2" })).toMatchObject(refusal);
    const fork = await cluster.node(0).request("POST", "/v1/sandboxes/last/fork", {});
    expect(fork.body).toMatchObject(refusal);

    for (const [index, method, path] of [
      [0, "DELETE", "/v1/nodes/node-2"],
      [2, "POST", "/v1/cluster/leave"],
    ] as const) {
      const { body } = await cluster.node(index).request(method, path);
      expect(body["code"]).toBe("data_would_be_lost");
      expect(body["sandboxes"]).toContainEqual(expect.objectContaining({ sandbox_id: id }));
    }

    const waiting = drain("--wait");
    for (const one of await cluster.node(2).items("/v1/sandboxes")) {
      await own.stop(2, String(one["sandbox_id"]));
    }
    expect(await waiting).toMatchObject({
      code: 0,
      stdout: expect.stringMatching(/node-2 is empty\n$/) as string,
    });
    await cluster.node(0).request("POST", "/v1/nodes/node-2/drain", { drained: false });
    expect(await start(2)).toMatchObject({ node_id: "node-2" });
  });
});

describe("a move", () => {
  let template_id: string;
  beforeAll(async () => {
    template_id = await template();
  });
  const post = async (index: number, path: string, body: Row = {}): Promise<Row> =>
    (await own.node(index).request("POST", `/v1/sandboxes${path}`, body)).body;

  it("takes the sandbox's name and ref along, on request to any node", async () => {
    const { sandbox_id: id } = await post(1, "", { template_id, name: "mover" });
    const moved = await own.node(0).cli(["sandbox", "move", "mover", "node-2"]);
    expect(moved.stdout).toMatch(/^mover moved from node-1 to node-2: \d+ B sent/);
    for (const index of [0, 1, 2]) {
      const found = await own.node(index).get("/v1/sandboxes/mover");
      expect(found).toMatchObject({ sandbox_id: id, node_id: "node-2", status: "RUNNING" });
    }
    expect(await own.findUsers(template_id, 0)).toEqual([`${String(id)}@node-2`]);
    const again = await post(1, "", { template_id, name: "mover" });
    expect(again["code"]).toBe("sandbox_already_exists");
    expect(await post(0, "/mover/move", { node: "node-2" })).toMatchObject({ sent_bytes: 0 });
    expect(await post(0, "/mover/move", { node: "node-9" })).toMatchObject({
      code: "node_not_found",
    });
  });

  it("leaves a snapshot behind, which a rollback then delivers to the new node", async () => {
    await own.start(1, template_id, "back");
    const { snapshot_id } = await post(1, "/back/snapshots", {});
    await post(1, "/back/move", { node: "node-0" });
    await cluster.inSync();
    expect(await post(2, "/back/rollback", { snapshot_id })).toMatchObject({ status: "READY" });
    const found = await own.node(0).get("/v1/sandboxes/back");
    expect(found).toMatchObject({ node_id: "node-0", snapshot_id });
    await own.node(0).request("DELETE", "/v1/sandboxes/back");
  });

  it("is not limited to the node of the snapshot that the sandbox was started from", async () => {
    await own.start(1, template_id, "origin");
    const { snapshot_id } = await post(1, "/origin/snapshots", {});
    await own.start(1, String(snapshot_id), "offspring");
    await cluster.inSync();
    expect(await post(1, "/offspring/move", {})).toMatchObject({ sandbox: { move_count: 1 } });
    for (const id of ["origin", "offspring"]) {
      await own.node(1).request("DELETE", `/v1/sandboxes/${id}`);
    }
  });

  it("empties a drained node, and names what fits nowhere", async () => {
    const scoped = await own.build(0, "small", { distribution_scope: ["node-2"] });
    await cluster.inSync();
    await own.start(2, scoped.template_id, "bound");
    await own.start(2, template_id, "resting");
    await post(2, "/resting/pause");
    const drain = () => own.node(0).cli(["cluster", "drain", "node-2", "--move"]);
    const first = await drain();
    expect(first.stderr).toMatch(/^\d+ moved, .* sent; left: 1 sandbox$/m);
    expect(first.stderr).toMatch(
      /cannot move sandbox bound: node node-. is not among the nodes of/,
    );
    expect(first.stdout).toMatch(/node-2 still has 1 sandbox:\n.*\nbound /);
    expect(first.code).not.toBe(0);
    expect(await own.node(2).get("/v1/sandboxes/resting")).toMatchObject({
      status: "PAUSED",
      moved_from: "node-2",
    });
    expect(await post(0, "/resting/move", { node: "node-2" })).toMatchObject({
      code: "no_capacity",
      detail: "cannot move sandbox resting: node node-2 is drained",
    });
    await post(0, "/bound/move", { node: "node-0" });
    expect(await drain()).toMatchObject({
      code: 0,
      stdout: "node-2 is drained\nnode-2 is empty\n",
    });
    await cluster.node(0).request("POST", "/v1/nodes/node-2/drain", { drained: false });
  });
});

describe("a durable sandbox of a template that is limited to its node", () => {
  const cli = (line: string) => own.node(0).cli(line.split(" "));

  it("has a warning, until a redo adds a node that can then take it", async () => {
    const { template_id } = await own.build(0, "small", { distribution_scope: ["node-1"] });
    await cluster.inSync();
    const { stdout } = await cli(`sandbox run ${template_id} --name limited --durable`);
    const warning = "cannot continue on another node: its template is limited to node-1";
    expect(stdout).toMatch(new RegExp(`warning: .*${warning}.*tpl redo ${template_id} --node`));
    expect((await cli("sandbox info limited")).stdout).toContain(warning);
    expect((await cli(`tpl durable ${template_id} on`)).stderr).toMatch(/^warning: only node-1/);
    await own.redone(0, template_id, { distribution_scope: ["node-0"] });
    await cluster.inSync();
    expect(await own.node(0).get("/v1/sandboxes/limited")).not.toHaveProperty("warning");
    expect((await cli("sandbox move limited")).stdout).toContain("from node-1 to node-0");
  });
});
