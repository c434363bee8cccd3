/** Deliveries of snapshots that are refused, or during which nodes are killed. */
import { readFile, rm, writeFile } from "node:fs/promises";
import { join } from "node:path";
import { afterAll, beforeAll, expect, it } from "vitest";
import type { TestCluster } from "../support/cluster.ts";
import { waitFor } from "../support/daemon.ts";
import { TemplateCluster } from "../support/template-cluster.ts";

let own: TemplateCluster;
let cluster: TestCluster;

beforeAll(async () => {
  own = await TemplateCluster.make();
  ({ cluster } = own);
  await own.makeImage("small");
  const { template_id } = await own.build(0, "small");
  await cluster.inSync();
  expect((await own.start(1, template_id, "sb-1")).status).toBe(201);
});
afterAll(() => own.remove());

/** Waits until the delivery's job is known on the node. */
const findJob = (index: number, id: string): Promise<string> =>
  waitFor("the delivery's job", async () => {
    const jobs = await cluster.node(index).items(`/v1/jobs?template_id=${id}`);
    const job = jobs.find((one) => one["operation"] === "SNAPSHOT_DELIVER");
    return job === undefined ? undefined : String(job["job_id"]);
  });
/** Starts a delivery to node-2, which cannot reach node-1, the only holder. */
async function beginCutOff(id: string, request_id: string): Promise<{ ended: Promise<unknown> }> {
  cluster.cut([1], [2]);
  const ended = own.deliver(0, id, { nodes: ["node-2"], request_id }).catch(() => undefined);
  await waitFor("the copy to begin", async () => {
    const replicas = await cluster.node(2).items(`/v1/templates/${id}/replicas`);
    return replicas.some((one) => one["node_id"] === "node-2");
  });
  return { ended };
}
/** Waits until the node holds the snapshot and has published that. */
const arrived = (index: number, id: string) =>
  waitFor(
    `node-${index} to have it`,
    async () => {
      const { body } = await cluster.node(index).request("GET", `/v1/snapshots/${id}/nodes`);
      return (body["items"] as string[] | undefined)?.includes(`node-${index}`);
    },
    60_000,
  );

it("fails clearly when the receiving node is killed, and resumes when it returns", async () => {
  const id = await own.freeze("sb-1");
  const { ended } = await beginCutOff(id, "cut-off");
  // The snapshot cannot be deleted while it is being copied.
  const early = await cluster.node(0).request("DELETE", `/v1/snapshots/${id}`);
  expect(early.body).toMatchObject({ code: "template_attempt_in_progress" });
  await cluster.node(2).kill();
  const job = await cluster.node(0).ended(await findJob(0, id));
  expect(job).toMatchObject({ status: "FAILED", error_code: "snapshot_not_delivered" });
  expect(job.error_message).toContain("node-2: the node went down");
  await ended;
  // The existing copy stays in service.
  expect((await cluster.node(0).get(`/v1/snapshots/${id}`))["status"]).toBe("READY");
  cluster.heal([1], [2]);
  await cluster.node(2).start();
  await arrived(2, id);
  await cluster.inSync();
  const again = await own.deliver(2, id, { nodes: ["node-2"], request_id: "again" });
  expect(again).toMatchObject({ status: 200, body: { status: "READY" } });
  expect((await own.start(2, id, "sb-after")).status).toBe(201);
  await own.stop(2, "sb-after");

  // Files that were lost on a node are fetched again.
  await cluster.node(2).stop();
  for (const folder of ["templates", "artifacts/sha256"]) {
    for (const name of await cluster.node(2).names(folder)) {
      const path = join(cluster.node(2).dataDir, folder, name);
      await rm(path, { recursive: true, force: true });
    }
  }
  await cluster.node(2).start();
  await arrived(2, id);
  expect((await own.start(2, id, "sb-anew")).status).toBe(201);
  await own.stop(2, "sb-anew");
});

it("continues when the node that carries it out is killed", async () => {
  const id = await own.freeze("sb-1");
  const { ended } = await beginCutOff(id, "carried");
  await cluster.node(1).kill();
  cluster.heal([1], [2]);
  await cluster.node(1).start();
  const job = await cluster.node(0).ended(await findJob(0, id));
  expect(job, job.error_message).toMatchObject({
    status: "READY",
    ready_node_count: 1,
    node_id: "node-1",
  });
  await ended;
  await arrived(2, id);
  const same = await own.deliver(2, id, { nodes: ["node-2"], request_id: "carried" });
  expect(same).toMatchObject({ status: 200, body: { operation_id: job.job_id } });
});

it("makes no copy from a damaged file that the node still holds", async () => {
  const node = cluster.node(2);
  const id = await own.freeze("sb-1");
  const before = await node.names("artifacts/sha256");
  expect((await own.deliver(0, id, { nodes: ["node-2"] })).status).toBe(200);
  const hex = (await node.names("artifacts/sha256")).find((name) => !before.includes(name));
  const folder = async () => {
    const name = (await node.names("templates")).find((one) => one.startsWith(id));
    return join(node.dataDir, "templates", name ?? id);
  };
  const state = async () => readFile(join(await folder(), "state"), "utf8");
  const whole = await state();
  await node.stop();
  await rm(await folder(), { recursive: true });
  await writeFile(join(node.dataDir, "artifacts/sha256", hex!, "rootfs.ext4"), "!", { flag: "r+" });
  await node.start();
  await expect.poll(state).toBe(whole);
});

it("is refused with the reason, and reaches all nodes from the command line", async () => {
  await cluster.inSync();
  const id = await own.freeze("sb-1");
  const refused = async (of: string, nodes: unknown) =>
    (await own.deliver(2, of, { nodes, request_id: "refused" })).body;
  expect(await refused("snap-none", ["node-2"])).toMatchObject({ code: "snapshot_not_found" });
  expect(await refused(id, ["node-2", "node-9"])).toMatchObject({
    code: "node_not_found",
    detail: expect.stringContaining("node-9") as string,
  });
  expect(await refused(id, [])).toMatchObject({ code: "invalid_request" });
  const cli = await cluster.node(0).cli(["snapshot", "deliver", id, "--node", "node-9"]);
  expect(cli).toMatchObject({ code: 3, stderr: expect.stringContaining("node-9") as string });
  expect((await cluster.node(0).cli(["snapshot", "deliver", id])).code).toBe(2);
  const all = await cluster.node(0).cli(["snapshot", "deliver", id, "--all"]);
  expect(all).toMatchObject({ code: 0, stderr: "" });
  expect(all.stdout).toMatch(/status: READY\n.*\nnodes: node-0, node-1, node-2\n/);
  await cluster.inSync();
  expect(await cluster.node(2).items(`/v1/snapshots/${id}/nodes`)).toEqual([
    "node-0",
    "node-1",
    "node-2",
  ]);
  expect((await cluster.node(2).request("DELETE", `/v1/snapshots/${id}`)).status).toBe(200);
});
