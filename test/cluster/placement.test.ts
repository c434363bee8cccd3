/** Placement and failures of replicas across several nodes, one of which accepts no new data. */
import { randomBytes } from "node:crypto";
import { mkdtemp, rm } from "node:fs/promises";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { afterAll, beforeAll, expect, it } from "vitest";
import { assembleOciLayout } from "../../scripts/lib/oci-layout.mjs";
import { TestCluster } from "../support/cluster.ts";
import { waitFor, type Job, type Row } from "../support/daemon.ts";

const FULL = "node-2";
let dir: string;
let cluster: TestCluster;
let images = 0;

beforeAll(async () => {
  dir = await mkdtemp(join(tmpdir(), "tc-cluster-"));
  // Every disk is fuller than that.
  const full = ["--storage-thresholds", "1,1,1"];
  cluster = await TestCluster.make(3, (index) => [
    ...["--session-term", "3"],
    ...(TestCluster.nodeId(index) === FULL ? full : []),
  ]);
});

afterAll(async () => {
  await cluster.remove();
  await rm(dir, { recursive: true, force: true });
});

/** Returns the ended job of a new template. A node with space has built it. */
async function made(more: Row = {}, image?: number): Promise<Job> {
  const name = `image-${image ?? ++images}`;
  const file = { path: "data", type: "file" as const, content: randomBytes(100_000) };
  if (image === undefined) {
    await assembleOciLayout(join(dir, name), { layers: [{ entries: [file] }], tag: "demo" });
  }
  const source_image_ref = `oci:${join(dir, name)}:demo`;
  const request = { source_image_ref, writable_layer_size: "64Mi", ...more };
  const job = await cluster.node(0).ended((await cluster.node(0).submit(request)).job_id);
  expect(job["worked_by"], job.error_message).not.toBe(FULL);
  return job;
}

const listReplicas = async (job: Job): Promise<Row[]> =>
  cluster.node(0).items(`/v1/templates/${job.template_id}/replicas`);

it("makes the template partially ready if one of three nodes fails, and says at which step", async () => {
  const job = await made();
  expect(job).toMatchObject({
    status: "READY",
    template_status: "PARTIALLY_READY",
    expected_node_count: 3,
    ready_node_count: 2,
    failed_node_count: 1,
  });
  const failed = (await listReplicas(job)).filter(({ status }) => status !== "READY");
  expect(failed).toMatchObject([
    {
      node_id: FULL,
      status: "FAILED",
      phase: "FAILED",
      last_error_phase: "DISTRIBUTING",
      cleanup_required: true,
    },
  ]);
  expect(failed[0]?.["error_message"]).toContain(FULL);
  // The failed node is never resolved to.
  const requested = { template_id: job.template_id, preferred_node_id: FULL };
  const { body } = await cluster.node(1).request("POST", "/v1/resolve", requested);
  expect(body["code"]).toBe("template_has_no_ready_replica");
});

it("fails at DISTRIBUTING if no node receives it; a new artifact is removed, a used one stays", async () => {
  const lost = { status: "FAILED", phase: "DISTRIBUTING", ready_node_count: 0 };
  const fresh = await made({ distribution_scope: [FULL] });
  expect(fresh).toMatchObject(lost);
  expect(fresh.error_message).toContain(FULL);
  await waitFor("the artifact to go", async () => {
    const found = await cluster
      .node(0)
      .request("GET", `/v1/artifacts/${String(fresh.artifact_id)}`);
    return found.status === 404;
  });
  const used = await made({ distribution_scope: ["node-0"] });
  expect(used.status).toBe("READY");
  const again = await made({ distribution_scope: [FULL] }, images);
  expect(again).toMatchObject({ ...lost, artifact_id: used.artifact_id });
  await cluster.node(0).request("POST", "/v1/gc");
  const kept = await cluster.node(0).get(`/v1/artifacts/${String(used.artifact_id)}`);
  expect(kept["status"]).toBe("READY");
});

it("gives the error of a full disk if that is why no node has made a replica", async () => {
  const { artifact_id } = await made({ distribution_scope: ["node-0"] });
  const annotations = { "cube.master.rootfs.artifact.id": artifact_id };
  const request = { annotations, distribution_scope: [FULL] };
  expect(await cluster.node(0).request("POST", "/v1/templates", request)).toMatchObject({
    body: { code: "storage_not_writable", retryable: true, detail: expect.stringContaining(FULL) },
  });
});

it("shows a missing replica as MISSING", async () => {
  const job = await made();
  const elsewhere = await made({ distribution_scope: ["node-0"] });
  await cluster.inSync();
  const matrix = await cluster.node(1).get("/v1/compat");
  const listCells = ({ template_id }: Job) => {
    const row = (matrix["templates"] as Row[]).find((one) => one["template_id"] === template_id);
    const cells = (row?.["nodes"] as Row[]).map((one) => [one["node_id"], one["compat_status"]]);
    return { overall: row?.["overall"], ...Object.fromEntries(cells) } as Row;
  };
  const ok = { "node-0": "OK", "node-1": "OK" };
  expect(listCells(job)).toEqual({ overall: "MISSING", ...ok, [FULL]: "MISSING" });
  // Nodes outside the scope don't count as missing.
  expect(listCells(elsewhere)).toEqual({ overall: "OK", "node-0": "OK" });
});

it("resolves only to nodes within the scope", async () => {
  const { template_id } = await made();
  for (const node_id of ["node-0", "node-1"]) {
    const requested = { template_id, distribution_scope: [node_id, FULL] };
    const { body } = await cluster.node(0).request("POST", "/v1/resolve", requested);
    expect(body).toMatchObject({ node_id });
  }
  const requested = { template_id, distribution_scope: [FULL] };
  const { body } = await cluster.node(0).request("POST", "/v1/resolve", requested);
  expect(body["code"]).toBe("template_has_no_ready_replica");
});
