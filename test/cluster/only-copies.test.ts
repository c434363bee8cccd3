/** Snapshots and templates that exist on one node only, when it leaves, is removed, or joins. */
import { afterAll, beforeAll, describe, expect, it } from "vitest";
import { TestCluster } from "../support/cluster.ts";
import { waitFor, type Row } from "../support/daemon.ts";
import { TemplateCluster } from "../support/template-cluster.ts";

const WAIT_MS = 90_000;
let own: TemplateCluster;
let cluster: TestCluster;

beforeAll(async () => {
  own = await TemplateCluster.make(["--artifact-grace", "10m"]);
  ({ cluster } = own);
  await cluster.until(0, "3 voters", ({ quorum }) => quorum.voters.length === 3, WAIT_MS);
  await own.makeImage("small");
});
afterAll(() => own.remove());

const node = (index: number) => cluster.node(index);

/** Builds a template, runs a sandbox of it on that node, and returns the id of its snapshot. */
async function freezeAt(index: number, sandbox_id: string): Promise<string> {
  const { template_id } = await own.build(index, "small");
  const ready = () => own.start(index, template_id, sandbox_id);
  await waitFor("a sandbox", async () => (await ready()).status === 201);
  const path = `/v1/sandboxes/${sandbox_id}/snapshots`;
  const { status, body } = await node(index).request("POST", path, { display_name: "kept" });
  expect(status, JSON.stringify(body)).toBe(201);
  return String(body["snapshot_id"]);
}

const known = (index: number, id: string, wanted: Row) =>
  waitFor(`node ${index} to know ${id} as ${JSON.stringify(wanted)}`, async () => {
    const { status, body } = await node(index).request("GET", `/v1/snapshots/${id}`);
    return status === 200 && body["status"] === wanted["status"] ? body : undefined;
  });

describe("a snapshot that only one member has", () => {
  let id: string;
  beforeAll(async () => {
    id = await freezeAt(2, "sb-only");
    await cluster.inSync([0, 1, 2], WAIT_MS);
  });

  /** The refusal of a removal or a leave lists the snapshot. */
  async function refuseRemoval(): Promise<void> {
    const response = await node(0).request("DELETE", "/v1/nodes/node-2");
    expect(response).toMatchObject({
      status: 409,
      body: { code: "data_would_be_lost", only_copies: [{ template_id: id, kind: "snapshot" }] },
    });
    for (const [index, args] of [[0, ["remove", "node-2"]] as const, [2, ["leave"]] as const]) {
      const refused = await node(index).cli(["cluster", ...args]);
      expect(refused.code).toBe(4);
      expect(refused.stderr).toContain(`only node-2 has ${id} (kept)`);
      expect(refused.stderr).toContain("--accept-data-loss");
    }
    expect((await cluster.state(0)).members.map(({ node_id }) => node_id)).toContain("node-2");
  }

  /** The snapshot is FAILED in the cluster that lost it, and READY again when the node returns. */
  async function loseAndRegain(): Promise<void> {
    const args = ["cluster", "remove", "node-2", "--accept-data-loss"];
    expect(await node(0).cli(args)).toMatchObject({ code: 0 });
    const lost = await known(1, id, { status: "FAILED" });
    expect(lost["last_error"]).toContain("its files are only on node-2");
    const why = await node(1).cli(["why", "template", id]);
    expect(why.stdout).toContain("when that node joins again");

    // The node leaves as it was told. It loses nothing.
    expect((await node(2).cli(["cluster", "leave"])).code).toBe(0);
    await cluster.until(2, "it to be alone", ({ clustered }) => !clustered, WAIT_MS);
    await known(2, id, { status: "READY" });
    await cluster.join(2);
    await cluster.inSync([0, 1, 2], WAIT_MS);
    const back = await known(0, id, { status: "READY" });
    expect(back["last_error"]).toBe("");
    expect((await own.start(2, id, "sb-again")).status).toBe(201);
  }

  it("goes only with --accept-data-loss, and returns with its node", async () => {
    await refuseRemoval();
    await loseAndRegain();
  });
});

describe("a node with templates of its own", () => {
  it("asks before it drops what no image can rebuild, and brings its snapshots along", async () => {
    const index = await cluster.addStandalone();
    const id = await freezeAt(index, "sb-alone");
    const committed = await own.commit(index, { sandbox_id: "sb-alone", display_name: "own" });
    expect(await node(index).ended(committed.job_id)).toMatchObject({ status: "READY" });
    const token = await cluster.token(0);
    const join = (...flags: string[]) => node(index).cli(["cluster", "join", token, ...flags]);
    expect((await join()).stderr).toContain("join with discard to drop them");
    const refused = await join("--discard");
    expect(refused.code).toBe(4);
    // The other template is from a file, which no registry delivers.
    expect(refused.stderr).toMatch(
      new RegExp(`only node-${index} has tpl-[^,]+, tpl-[^,]+, which cannot be rebuilt`),
    );
    expect(refused.stderr).toContain(`${committed.template_id} (own)`);
    expect(refused.stderr).not.toContain(id);
    expect(await join("--discard", "--accept-data-loss")).toMatchObject({ code: 0 });
    await cluster.until(index, "it to be a member", ({ clustered }) => clustered, WAIT_MS);
    await known(0, id, { status: "READY" });
  });
});

describe("a node with settings of its own", () => {
  it("asks before it drops a project or a secret, but not before it drops an access token", async () => {
    const index = await cluster.addStandalone();
    const cli = (...words: string[]) => node(index).cli(words);
    expect(await cli("project", "create", "shop")).toMatchObject({ code: 0 });
    const secret = { name: "KEY", value: "sk-example-key", hosts: ["api.example.com"] };
    expect(await node(index).request("POST", "/v1/secrets", secret)).toMatchObject({ status: 201 });
    const token = await cluster.token(0);
    const refused = await cli("cluster", "join", token);
    expect(refused.code).toBe(4);
    expect(refused.stderr).toContain("which a join would drop (project shop, secret KEY)");
    expect(await cli("secret", "info", "KEY")).toMatchObject({ code: 0 });
    expect(await cli("cluster", "join", token, "--discard")).toMatchObject({ code: 0 });
    await cluster.until(index, "it to be a member", ({ clustered }) => clustered, WAIT_MS);

    const other = await cluster.addStandalone();
    const created = await node(other).cli(["token", "create", "--name", "own", "--role", "admin"]);
    expect(created).toMatchObject({ code: 0 });
    const joined = await node(other).cli(["cluster", "join", await cluster.token(0)]);
    expect(joined).toMatchObject({ code: 0 });
  });
});
