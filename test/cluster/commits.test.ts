/** Commits in a cluster while nodes are killed or removed. */
import { afterAll, beforeAll, expect, it } from "vitest";
import { TestCluster } from "../support/cluster.ts";
import { waitFor, type Row } from "../support/daemon.ts";
import { endlessDriver } from "../support/exec-driver.ts";
import { TemplateCluster } from "../support/template-cluster.ts";

let own: TemplateCluster;
let cluster: TestCluster;
/** A template made from a running sandbox. */
let parent: string;

beforeAll(async () => {
  own = await TemplateCluster.make(["--artifact-grace", "1s"]);
  ({ cluster } = own);
  await own.makeImage("small", 200_000);
  const { template_id } = await own.build(0, "small");
  await cluster.inSync();
  expect((await own.start(1, template_id, "sb-1")).status).toBe(201);
  const { job_id } = await own.commit(0, { sandbox_id: "sb-1", request_id: "one" });
  const job = await cluster.node(0).ended(job_id);
  expect(job, job.error_message).toMatchObject({ status: "READY" });
  parent = job.template_id;
  await cluster.inSync();
});
afterAll(() => own.remove());

it("continue when the sandbox's node or the leader is killed", async () => {
  expect((await own.start(1, parent, "sb-3")).status).toBe(201);
  const { job_id } = await own.commit(2, { sandbox_id: "sb-3", request_id: "two" });
  await cluster.node(1).kill();
  await cluster.node(1).start();
  const first = await cluster.node(0).ended(job_id);
  // The request fails or succeeds as a whole; it never hangs.
  if (first.status === "FAILED") expect(first["error_code"]).toBe("job_interrupted");
  await cluster.inSync();
  const again = await own.commit(0, { sandbox_id: "sb-3", request_id: "three" });
  // The node that holds the frozen files may lead the template.
  const led = await waitFor("it to be led", async () => {
    const { body: job } = await cluster.node(1).request("GET", `/v1/jobs/${again.job_id}`);
    return job["artifact_status"] === "READY" && job["epoch"] !== undefined ? job : undefined;
  });
  const leader = Number(String(led["worked_by"]).replace("node-", ""));
  await cluster.node(leader).kill();
  const other = (leader + 1) % 3;
  const done = await cluster.node(other).ended(again.job_id);
  expect(done).toMatchObject({ status: "READY" });
  await cluster.node(leader).start();
  await cluster.inSync();
  await cluster.until(leader, "it to be filled", ({ members }) =>
    members.every(({ coverage_pct }) => coverage_pct === 100),
  );
});

it("are refused for an exec node, whose snapshot is FAILED when the node is removed", async () => {
  const driver = ["--driver", "exec", "--exec-driver", await endlessDriver(own.dir)];
  const index = await cluster.addStandalone(driver);
  await cluster.join(index);
  const gone = TestCluster.nodeId(index);
  await waitFor("a replica there", async () => {
    const { replicas } = await cluster.node(0).get(`/v1/templates/${parent}`);
    return (replicas as Row[]).some((one) => one["node_id"] === gone && one["status"] === "READY");
  });
  expect((await own.start(index, parent, "sb-5")).status).toBe(201);
  const commit = { sandbox_id: "sb-5", request_id: "four" };
  const refused = await cluster.node(0).request("POST", "/v1/templates/commit", commit);
  expect(refused).toMatchObject({ status: 501, body: { code: "driver_unsupported" } });
  const path = "/v1/sandboxes/sb-5/snapshots";
  const snapshot = cluster.node(0).request("POST", path, { request_id: "five" });
  const early = snapshot.then(({ status, body }) => {
    throw new Error(`the snapshot is not under way: ${status} ${JSON.stringify(body)}`);
  });
  const jobs = () => cluster.node(0).items("/v1/jobs");
  const findRunningJob = async () => {
    const running = (await jobs()).filter((job) => job["status"] === "RUNNING");
    // The snapshot's record appears shortly after the start of its job.
    const [snapshot] = await cluster.node(0).items("/v1/snapshots");
    return snapshot === undefined ? undefined : running[0];
  };
  const job = await Promise.race([waitFor("the snapshot to begin", findRunningJob), early]);
  expect(job["phase"]).toBe("SNAPSHOTTING");
  await cluster.node(index).kill();
  const removed = await cluster
    .node(0)
    .request("DELETE", `/v1/nodes/${gone}?accept_data_loss=true`);
  expect(removed.status, JSON.stringify(removed.body)).toBeLessThan(300);
  const reason = `${gone}, which had to carry it out, was removed from the cluster`;
  expect(await cluster.node(1).ended(String(job["job_id"]))).toMatchObject({
    status: "FAILED",
    error_code: "job_interrupted",
    error_message: reason,
  });
  expect((await snapshot).body).toMatchObject({ code: "job_interrupted", detail: reason });
  const [record] = await cluster.node(0).items("/v1/snapshots");
  expect(record).toMatchObject({ status: "FAILED", last_error: reason });
});
