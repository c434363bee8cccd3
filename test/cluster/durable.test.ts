/** Copies of durable sandboxes while nodes go and return, with the driver that has no guests. */
import { afterAll, beforeAll, expect, it } from "vitest";
import { waitFor, type Row } from "../support/daemon.ts";
import { TemplateCluster } from "../support/template-cluster.ts";
import { scaled } from "../support/time-scale.ts";

let own: TemplateCluster;
let template_id: string;

beforeAll(async () => {
  own = await TemplateCluster.make(["--durable-repair-after", "2s"]);
  await own.makeImage("small");
  ({ template_id } = await own.build(0, "small"));
  await own.cluster.inSync();
}, scaled(180_000));
afterAll(() => own.remove());

const post = async (index: number, path: string, body: Row = {}): Promise<Row> =>
  (await own.node(index).request("POST", `/v1/sandboxes${path}`, body)).body;

const findOwn = async (index: number, name: string): Promise<Row | undefined> =>
  (await own.node(index).items("/v1/sandboxes")).find((one) => one["name"] === name);

const toHolder = (sandbox: Row | undefined): number | undefined => {
  const [holder] = (sandbox?.["checkpoint"] as { holders: string[] } | undefined)?.holders ?? [];
  return holder === undefined ? undefined : Number(holder.slice("node-".length));
};

const awaitNoCopies = (index: number) =>
  waitFor(
    "the copies to be collected",
    async () => (await own.node(index).names("copies")).length === 0,
    60_000,
  );

/** Replaces a lost holder and a lost owner unasked, whose copies go when they return. */
async function replaceHolderAndOwner(): Promise<void> {
  await post(0, "", { template_id, name: "box", node: "self", durable: true });
  const first = toHolder(await post(0, "/box/pause")) ?? 0;
  const second = 3 - first;
  expect(await own.node(first).names("copies")).toHaveLength(1);
  await own.node(first).kill();
  await waitFor("a new holder", async () => toHolder(await findOwn(0, "box")) === second, 60_000);
  await own.node(first).start();
  await awaitNoCopies(first);

  await own.node(0).kill();
  await waitFor(
    "a new owner",
    async () => toHolder(await findOwn(second, "box")) === first,
    60_000,
  );
  await own.node(0).start();
  await waitFor(
    "the old copy to go",
    async () => (await own.node(0).names("sandboxes")).length === 0,
  );
  expect(await post(0, "/box/resume")).toMatchObject({
    node_id: `node-${second}`,
    status: "RUNNING",
  });
  expect((await own.node(0).request("DELETE", "/v1/sandboxes/box")).status).toBe(204);
  expect(await own.node(first).names("copies")).toEqual([]);
}

/** Neither acknowledges a pause nor resumes while the other nodes are down. */
async function refuseWithoutOthers(): Promise<void> {
  await post(0, "", { template_id, name: "alone", node: "self", durable: true });
  await Promise.all([1, 2].map((index) => own.node(index).kill()));
  expect(await post(0, "/alone/pause")).toMatchObject({ code: "not_durable", retryable: true });
  expect(await post(0, "/alone/resume")).toMatchObject({ code: "no_quorum" });
  expect(await findOwn(0, "alone")).toMatchObject({ status: "PAUSED" });
  await Promise.all([1, 2].map((index) => own.node(index).start()));
  await waitFor("its copy", async () => toHolder(await findOwn(0, "alone")), 60_000);
  expect((await own.node(0).request("DELETE", "/v1/sandboxes/alone")).status).toBe(204);
}

/** Lists the sandbox of a removed node, and keeps its template until it is recovered. */
async function recoverFromRemovedNode(): Promise<void> {
  await own.cluster.inSync();
  const project = await own.node(2).cli(["project", "create", "acme", "--durable", "on", "--json"]);
  expect(JSON.parse(project.stdout)).toMatchObject({ durable: true });
  await post(2, "", { template_id, sandbox_id: "ran", node: "self", durable: true });
  await post(2, "", { template_id, sandbox_id: "rested", node: "self", durable: true });
  for (const path of ["/ran/pause", "/ran/resume", "/rested/pause"]) await post(2, path);
  await own.cluster.inSync();
  await own.node(2).kill();

  const refused = await own.node(0).request("DELETE", "/v1/nodes/node-2");
  expect(refused.body["detail"]).toMatch(/last had 1 sandbox\b.* ran\b/);
  const removed = await own.node(0).request("DELETE", "/v1/nodes/node-2?accept_data_loss=true");
  expect(removed.status).toBe(204);
  expect((await own.node(0).request("DELETE", "/v1/sandboxes/rested")).status).toBe(204);
  await own.cluster.inSync([0, 1]);
  expect(await own.node(1).items("/v1/sandboxes?cluster=true")).toMatchObject([
    { sandbox_id: "ran", unreachable: true, checkpoint: { is_current: false } },
  ]);
  const deleteTemplate = () => own.node(0).request("DELETE", `/v1/templates/${template_id}`);
  expect((await deleteTemplate()).body).toMatchObject({ code: "template_in_use" });
  expect(await post(1, "/ran/resume")).toMatchObject({ code: "peer_unreachable" });
  expect(await post(1, "/ran/recover", { accept_data_loss: true })).toHaveProperty(
    "checkpoint_age_s",
  );
  expect(await post(0, "/ran/resume")).toMatchObject({ recovered: { may_lack_work: true } });
  expect(await post(0, "/ran/recover")).toMatchObject({ code: "wrong_status" });
  await own.node(0).request("DELETE", "/v1/sandboxes/ran");
  for (const index of [0, 1]) await awaitNoCopies(index);
  expect((await deleteTemplate()).status).toBe(200);
}

it(
  "durable sandboxes keep their copies while nodes die, return and are removed",
  { timeout: scaled(480_000) },
  async () => {
    await replaceHolderAndOwner();
    await refuseWithoutOthers();
    await recoverFromRemovedNode();
  },
);
