/** Requests beside a member that is alive, but behind a broken link or cut off altogether. */
import { execa } from "execa";
import { afterAll, beforeAll, expect, it } from "vitest";
import { buildExecutable } from "../support/build.ts";
import { waitFor, type Row } from "../support/daemon.ts";
import { countFailedRequests } from "../support/failed-requests.ts";
import { Customer } from "../support/projects.ts";
import { TemplateCluster } from "../support/template-cluster.ts";
import { cli } from "../support/web-cluster.ts";

const REPORT = "the link between node-0 and node-2 is broken";

let own: TemplateCluster;
let operator: Customer;
let customer: Customer;
let used: string, unused: string;
let deletedId: string;
let unreported: string;
let failedBefore: Row;

const startAt = async (index: number, template_id: string): Promise<string> => {
  const request = { template_id, node: "self" };
  const { status, body } = await own.node(index).request("POST", "/v1/sandboxes", request);
  expect(status, JSON.stringify(body)).toBe(201);
  return String(body["sandbox_id"]);
};
/** Runs in the node's namespace, because its socket ignores tokens. */
const runAsCustomer = async (index: number, line: string) => {
  const program = [process.execPath, await buildExecutable()];
  const flags = ["--server", own.node(index).url, "--token", customer.token, ...line.split(" ")];
  return execa("ip", ["netns", "exec", own.cluster.namespace(index), ...program, ...flags], {
    reject: false,
  });
};
const find = (id: string) => operator.code("GET", `/v1/sandboxes/${id}`);
const waitForReason = (index: number, text: string) =>
  waitFor(
    text,
    async () => {
      const { unanswered } = await own.node(index).get("/v1/sandboxes?cluster=true");
      return JSON.stringify(unanswered ?? []).includes(text);
    },
    90_000,
  );

beforeAll(async () => {
  own = await TemplateCluster.make();
  for (const name of ["used", "unused"]) await own.makeImage(name);
  used = (await own.build(0, "used")).template_id;
  unused = (await own.build(0, "unused")).template_id;
  operator = await Customer.operator(own.node(0));
  await own.heldBy(2, used, [0, 1, 2]);
  deletedId = await startAt(2, used);
  await own.stop(2, deletedId);
  await own.cluster.inSync();
});
afterAll(() => own.remove());

/** Every member reports the broken link, which does not count as a death. */
async function breakLink(): Promise<void> {
  own.cluster.cut([0], [2]);
  for (const index of [0, 2]) await waitForReason(index, "is broken");
  for (const [index, node] of own.cluster.nodes.entries()) {
    const read = async (path: string) => (await node.fetch(node.url, path)).text();
    await own.cluster.until(index, "the warning", ({ warnings }) => warnings.length === 1);
    expect((await node.cli(["cluster", "status"])).stdout).toContain(REPORT);
    expect((await node.cli(["doctor"])).stdout).toContain(REPORT);
    expect(await read("/ui/cluster")).toContain(REPORT);
    expect(await read("/metrics")).toContain("templatecenter_broken_links 1");
  }
  const { members } = await own.cluster.state(0);
  expect(members[2]).toMatchObject({ liveness: "alive", connected: false, in_sync: null });
  const request = { template_id: used, distribution_scope: ["node-2"] };
  expect(await operator.json("POST", "/v1/resolve", request)).toMatchObject({ node_id: "node-2" });
  expect((await own.node(1).cli(["cluster", "leave"])).stderr).toContain(
    "needs the vote of node-1 until node-0 and node-2 reach each other",
  );
  failedBefore = await countFailedRequests(operator);
}

/** A new name behind the link is taken at once, and other names are not found. */
async function takeName(): Promise<void> {
  expect((await own.start(2, used, "far")).status).toBe(201);
  expect(await find("far")).toBe("peer_unreachable");
  expect((await own.start(0, used, "far")).body["code"]).toBe("sandbox_already_exists");
  expect(await find("unknown")).toBe("sandbox_not_found");
}

/** Only an unused template is deleted. */
async function deleteTemplates(): Promise<void> {
  expect(await operator.code("DELETE", `/v1/templates/${used}`)).toBe("template_in_use");
  await operator.json("DELETE", `/v1/templates/${unused}`);
  expect((await own.start(2, unused, "late")).status).not.toBe(201);
  await own.stop(2, "far");
}

/** A quota stays exact for simultaneous starts at both ends, and no request uses the link. */
async function fillQuota(): Promise<void> {
  await cli(own.node(0), "project create acme --max-sandboxes 3");
  customer = await operator.issue({ role: "write", project: "acme" });
  await operator.json("PUT", `/v1/templates/${used}/sharing`, { shared: true });
  await own.cluster.inSync();
  const starts = [0, 2, 0, 2].map((index) => runAsCustomer(index, `sandbox run ${used}`));
  const refusals = (await Promise.all(starts)).filter(({ failed }) => failed);
  expect(refusals.map(({ stderr }) => stderr)).toEqual([expect.stringContaining("max_sandboxes")]);
  expect(await own.node(0).get("/v1/projects/acme/quota")).toMatchObject({
    used: { sandboxes: 3 },
    unanswered: [],
  });
  for (const { sandbox_id } of await own.node(1).items("/v1/sandboxes?cluster=true"))
    await own.stop(1, String(sandbox_id));
  expect(await countFailedRequests(operator)).toEqual(failedBefore);
}

/** The member loses its last link, and starts a sandbox that no other member knows. */
async function cutMemberOff(): Promise<void> {
  await own.cluster.inSync();
  own.cluster.cut([1], [2]);
  await waitForReason(0, "seems to be down");
  await waitFor(
    "node-2 to be alone",
    async () =>
      (await own.node(2).items("/v1/nodes")).filter(({ healthy }) => healthy).length === 1,
    90_000,
  );
  unreported = await startAt(2, used);
}

/** An id that the member has generated is not found only if its deletion is known. */
async function findSandboxes(): Promise<void> {
  expect(await find(unreported)).toBe("peer_unreachable");
  expect(await find(deletedId)).toBe("sandbox_not_found");
}

/** A template that the member holds is redone, and a new template is built and deleted. */
async function changeTemplates(): Promise<void> {
  expect(await own.redone(0, used)).toMatchObject({ status: "READY" });
  const { template_id } = await own.build(0, "unused");
  await operator.json("DELETE", `/v1/templates/${template_id}`);
}

/** A project is deleted although the member has started a sandbox for it since. */
async function deleteProject(): Promise<void> {
  expect(await runAsCustomer(2, `sandbox run ${used} --name late`)).toMatchObject({
    exitCode: 0,
  });
  for (const { project, token_id } of await operator.items("/v1/tokens"))
    if (project === "acme") await operator.json("DELETE", `/v1/tokens/${String(token_id)}`);
  await operator.json("DELETE", "/v1/projects/acme");
}

/** A sandbox whose template was deleted meanwhile names the way out of a leave. */
async function healAndLeave(): Promise<void> {
  await operator.json("DELETE", `/v1/templates/${used}`);
  own.cluster.heal([0, 1], [2]);
  await own.cluster.inSync();
  for (const node of own.cluster.nodes)
    await expect
      .poll(async () => JSON.stringify(await node.get("/v1/cluster")))
      .not.toContain(REPORT);
  await cli(own.node(2), "sandbox delete acme/late");
  const refused = await own.node(2).cli(["cluster", "leave", "--move", "--timeout", "5s"]);
  expect(refused.stderr).toContain(`templatecenter sandbox delete ${unreported}`);
  await cli(own.node(2), `sandbox delete ${unreported}`);
  await cli(own.node(2), "cluster leave --move");
}

it("requests stay correct beside a broken link, and beside a member that is cut off", async () => {
  await breakLink();
  await takeName();
  await deleteTemplates();
  await fillQuota();
  await cutMemberOff();
  await findSandboxes();
  await changeTemplates();
  await deleteProject();
  await healAndLeave();
});
