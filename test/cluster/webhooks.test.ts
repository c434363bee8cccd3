/** Webhooks of three real daemons on loopback, where they all reach one receiver. */
import { mkdtemp, rm, writeFile } from "node:fs/promises";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { afterAll, beforeAll, describe, expect, it } from "vitest";
import type { ClusterState } from "../support/cluster.ts";
import { TestDaemon, waitFor, type Row } from "../support/daemon.ts";
import { gatedDriver } from "../support/exec-driver.ts";
import {
  createSecret,
  startReceiver,
  tinyTemplate,
  verify,
  type Receiver,
} from "../support/webhook-receiver.ts";

const NAMES = ["a", "b", "c"];
const LIFECYCLE_EVENTS = ["template.created", "template.ready", "template.build_succeeded"];
const nodes = new Map<string, TestDaemon>();
const node = (name: string) => nodes.get(name)!;
let dir: string;
let receiver: Receiver;
let request: Row;

async function isSettled(daemon: TestDaemon): Promise<boolean> {
  const { quorum } = (await daemon.get("/v1/cluster")) as ClusterState;
  const healthy = (await daemon.items("/v1/nodes")).filter((one) => one["healthy"] === true);
  const isVoting = quorum.available && !quorum.changing && quorum.voters.length === 3;
  return isVoting && healthy.length === 3 && (await daemon.items("/v1/webhooks")).length === 1;
}

beforeAll(async () => {
  dir = await mkdtemp(join(tmpdir(), "tc-hooks-"));
  request = await tinyTemplate(dir);
  receiver = await startReceiver();
  const flags = ["--p2p-listen", "/ip4/127.0.0.1/tcp/0", "--session-term", "3"];
  flags.push("--exec-driver", await gatedDriver(dir, join(dir, "gate")));
  for (const name of NAMES)
    nodes.set(name, await TestDaemon.make("exec", ["--node-id", name, ...flags]));
  await Promise.all(NAMES.map((name) => node(name).start()));
  await node("a").request("POST", "/v1/webhooks", {
    name: "ci",
    url: receiver.url,
    secret: createSecret(1),
  });
  const { token } = (await node("a").request("POST", "/v1/cluster/join-tokens", { uses: 2 })).body;
  for (const name of ["b", "c"]) {
    expect(await node(name).request("POST", "/v1/cluster/join", { token })).toMatchObject({
      status: 202,
    });
  }
  for (const name of NAMES) await waitFor(name, () => isSettled(node(name)).catch(() => false));
});
afterAll(async () => {
  await Promise.all([...nodes.values()].map((one) => one.remove()));
  receiver.close();
  await rm(dir, { recursive: true, force: true });
});

describe("a webhook of a cluster", () => {
  /** The receiver gets each event once, and any node shows what waits on another. */
  async function retryAtAnyNode(): Promise<void> {
    const { template_id } = await node("b").submit({ ...request, distribution_scope: ["c"] });
    expect(await receiver.until(template_id, "template.build_succeeded")).toEqual(LIFECYCLE_EVENTS);

    receiver.respond = ({ subject }) => (subject === "sb-one" ? 503 : 200);
    const start = () =>
      node("c").request("POST", "/v1/sandboxes", { template_id, sandbox_id: "sb-one" });
    await expect.poll(start).toMatchObject({ status: 201 });
    const failures = [{ type: "sandbox.started", node_id: "c", state: "retrying" }];
    const state = () => node("a").get("/v1/webhooks/ci");
    await expect.poll(state).toMatchObject({ pending: 1, failures, unanswered: [] });
    receiver.respond = () => 200;
    await node("b").request("POST", "/v1/webhooks/ci/retry");
    await expect.poll(state).toMatchObject({ pending: 0, unanswered: [] });
    expect(receiver.taken(template_id).map(({ type }) => type)).toEqual(LIFECYCLE_EVENTS);
    expect(receiver.taken("sb-one")).toHaveLength(1);
  }

  it("is one of at most 16, also when requests come through all nodes at once", async () => {
    const create = (_: unknown, at: number) =>
      node(NAMES[at % 3]!).request("POST", "/v1/webhooks", {
        name: `more-${at}`,
        url: receiver.url,
        events: ["sandbox.paused"],
      });
    const responses = await Promise.all(Array.from({ length: 30 }, create));
    const made = responses.filter(({ status }) => status === 201);
    expect(made).toHaveLength(15);
    const refusals = responses
      .filter(({ status }) => status !== 201)
      .map(({ body }) => body["detail"]);
    expect(new Set(refusals)).toEqual(new Set(["the operator may have 16 webhooks; it has 16"]));
    for (const { body } of made)
      await node("a").request("DELETE", `/v1/webhooks/${String(body["name"])}`);
    for (const name of NAMES) await waitFor(name, () => isSettled(node(name)));
  });

  /** The receiver gets a template's events in order when its leader dies while they wait. */
  async function killLeader(): Promise<void> {
    await writeFile(join(dir, "gate"), "");
    receiver.respond = (_event, response) => {
      response.setHeader("retry-after", "3000");
      return 503;
    };
    const { template_id, job_id } = await node("a").submit(request);
    await expect.poll(() => node("a").get("/v1/webhooks/ci")).toMatchObject({ failing: 1 });
    // The artifact must not die with the leader.
    const phases = async () =>
      (await node("a").items(`/v1/templates/${template_id}/replicas`)).map(({ phase }) => phase);
    await expect.poll(phases).toEqual(NAMES.map(() => "SNAPSHOTTING"));
    const leader = await waitFor(
      "a leader",
      async () => (await node("a").job(job_id))["worked_by"] as string | undefined,
    );
    await node(leader).kill();
    await rm(join(dir, "gate"));
    const other = node(NAMES.find((name) => name !== leader)!);
    await other.ended(job_id);

    receiver.respond = () => 200;
    await expect
      .poll(() => other.request("POST", "/v1/webhooks/ci/retry"))
      .toMatchObject({ status: 204 });
    await expect
      .poll(() =>
        receiver
          .taken(template_id)
          .map(({ type }) => type)
          .join(),
      )
      .toMatch(/^template.created,template.(partially_)?ready,.*template.build_/);
    const taken = receiver.taken(template_id);
    expect(taken.map(({ sequence }) => sequence)).toEqual(taken.map((_, index) => index + 1));
    const refused = receiver.requests.find(({ event }) => event.subject === template_id);
    expect(refused).toMatchObject({ status: 503, event: taken[0] });
    expect(verify(createSecret(1), receiver.requests.at(-1)!)).toMatchObject({
      subject: template_id,
    });
    expect(await other.get("/v1/webhooks")).toMatchObject({ unanswered: [{ node_id: leader }] });
    await node(leader).start();
    for (const name of NAMES) await waitFor(name, () => isSettled(node(name)).catch(() => false));
  }

  it("gets each event once and in order, also when a leader dies", async () => {
    await retryAtAnyNode();
    await killLeader();
  });
});
