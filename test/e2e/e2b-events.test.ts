/** E2B's routes for events, webhooks and publishing, with two projects on two real daemons. */
import { createHash } from "node:crypto";
import { mkdtemp, rm } from "node:fs/promises";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { afterAll, beforeAll, expect, it } from "vitest";
import { addCustomer, callsWith, type Call } from "../support/customers.ts";
import { TestDaemon, waitFor, type Row } from "../support/daemon.ts";
import { e2bCli } from "../support/e2b-cli.ts";
import { longTest } from "../support/long.ts";
import { startReceiver, tinyTemplate, type Receiver } from "../support/webhook-receiver.ts";

const TYPES = ["created", "updated", "checkpointed", "paused", "resumed", "killed"].map(
  (name) => `sandbox.lifecycle.${name}`,
);
const nodes: TestDaemon[] = [];
let dir: string;
let receiver: Receiver;
let admin: Call;
let own: Call;
let other: Call;
let hook: Row;

beforeAll(async () => {
  dir = await mkdtemp(join(tmpdir(), "tc-e2b-events-"));
  receiver = await startReceiver();
  for (const name of ["a", "b"]) {
    const listen = ["--p2p-listen", "/ip4/127.0.0.1/tcp/0", "--swarm-port", "off"];
    nodes.push(await TestDaemon.make("rootfs", ["--node-id", name, ...listen]));
  }
  const [a, b] = nodes as [TestDaemon, TestDaemon];
  await Promise.all([a.start(), b.start()]);
  const { body } = await a.request("POST", "/v1/cluster/join-tokens", {});
  await b.request("POST", "/v1/cluster/join", { token: body["token"] });
  for (const node of nodes) {
    await waitFor("both nodes", async () => {
      const all = await node.items("/v1/nodes").catch(() => []);
      return all.filter(({ healthy }) => healthy).length === 2;
    });
  }
  const job = await a.submit({ ...(await tinyTemplate(dir)), display_name: "web" });
  for (const node of nodes) await node.ended(job.job_id);
  const made = await a.request("POST", "/v1/tokens", { role: "admin", name: "admin" });
  admin = callsWith(nodes, String(made.body["token"]));
  const settings = { private_addresses: ["127.0.0.1"] };
  own = (await addCustomer(nodes, admin, "own", settings)).call;
  other = (await addCustomer(nodes, admin, "other", settings)).call;
});
afterAll(async () => {
  receiver.close();
  await Promise.all(nodes.map((node) => node.remove()));
  await rm(dir, { recursive: true, force: true });
});

const list = async (call: Call, path: string) =>
  (await call(0, "GET", `/e2b/events/${path}`)).body as unknown as Row[];

it("a webhook and the list get each event of a sandbox's life, from any node", async () => {
  const settings = { name: "My hook", url: `${receiver.url}/in`, events: TYPES };
  const made = await own(0, "POST", "/e2b/events/webhooks", { ...settings, signatureSecret: "s3" });
  hook = made.body;
  expect(made).toEqual({
    status: 201,
    body: {
      ...settings,
      id: hook["id"],
      createdAt: hook["createdAt"],
      teamId: "own",
      enabled: true,
    },
  });
  const path = `/e2b/events/webhooks/${String(hook["id"])}`;
  await expect.poll(async () => (await own(1, "GET", path)).body).toEqual(hook);
  const start = { template_id: "web", node: "b", timeout_s: 600, labels: { user: "u1" } };
  const id = String((await own(0, "POST", "/v1/sandboxes", start)).body["sandbox_id"]);
  await other(0, "POST", "/v1/sandboxes", start);
  await own(0, "POST", `/e2b/sandboxes/${id}/timeout`, { timeout: 900 });
  await own(0, "POST", `/e2b/sandboxes/${id}/snapshots`, {});
  await own(0, "POST", `/e2b/sandboxes/${id}/pause`, {});
  await own(0, "POST", `/v1/sandboxes/${id}/resume`, {});
  await own(0, "DELETE", `/e2b/sandboxes/${id}`);

  const events = await list(own, "sandboxes?orderAsc=true");
  expect(events.map(({ type }) => type)).toEqual(TYPES);
  expect(events.at(-1)).toMatchObject({
    sandboxId: id,
    sandboxTeamId: "own",
    eventData: { sandbox_metadata: { user: "u1" }, kill_reason: "request" },
  });
  expect(await list(own, `sandboxes/${id}?offset=1&limit=2`)).toEqual([events[4], events[3]]);
  expect(await list(other, `sandboxes/${id}`)).toEqual([]);

  const received = () => [...new Set(receiver.requests.map(({ event }) => event.type))].sort();
  await expect.poll(received).toEqual(TYPES.toSorted());
  for (const { headers, body } of receiver.requests) {
    expect(JSON.parse(body)).toMatchObject({ sandbox_id: id });
    const signature = createHash("sha256").update(`s3${body}`).digest("base64").slice(0, -1);
    expect(headers).toMatchObject({ "e2b-signature": signature, "e2b-webhook-id": hook["id"] });
  }
});

it("only its project sees, changes and deletes a webhook", async () => {
  const path = `/e2b/events/webhooks/${String(hook["id"])}`;
  expect(await list(other, "webhooks")).toEqual([]);
  expect(await other(0, "DELETE", path)).toMatchObject({ status: 404 });
  expect((await own(0, "PATCH", path, { enabled: false })).body).toEqual({
    ...hook,
    enabled: false,
  });
  expect((await own(0, "GET", `/v1/webhooks/${String(hook["id"])}`)).body["events"]).toEqual([]);
  expect(await own(0, "DELETE", path)).toMatchObject({ status: 200 });
  expect(await list(own, "webhooks")).toEqual([]);
});

longTest("E2B's CLI publishes a project's template for the others, and takes it back", async () => {
  const { body: sandbox } = await own(0, "POST", "/v1/sandboxes", { template_id: "web" });
  const commit = { sandbox_id: sandbox["sandbox_id"], display_name: "tool" };
  const { body: job } = await own(0, "POST", "/v1/templates/commit", commit);
  const read = async () => (await own(0, "GET", `/v1/jobs/${String(job["job_id"])}`)).body;
  await expect.poll(read).toMatchObject({ status: "READY" });
  const key = await admin(0, "POST", "/v1/tokens", { project: "own", role: "write", e2b: true });
  const env = { E2B_API_KEY: String(key.body["token"]), E2B_API_URL: `${nodes[0]!.url}/e2b` };
  const find = () => other(0, "GET", "/e2b/templates/aliases/own%2Ftool:default");
  expect(await find()).toMatchObject({ status: 404 });
  const published = await e2bCli(["template", "publish", "--yes", "tool"], env);
  expect(published.stdout, published.stderr).toContain("own/tool");
  expect(await find()).toMatchObject({ status: 200, body: { public: true } });
  await e2bCli(["template", "unpublish", "--yes", "tool"], env);
  expect(await find()).toMatchObject({ status: 404 });
});
