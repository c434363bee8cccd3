/** Requests to `/cube/…` at a node that has neither the sandbox nor the files. */
import { createHash } from "node:crypto";
import { afterAll, beforeAll, expect, it } from "vitest";
import { TestCluster } from "../support/cluster.ts";
import { cubeClient } from "../support/cube-calls.ts";
import { waitFor, type Row } from "../support/daemon.ts";
import { TemplateCluster } from "../support/template-cluster.ts";

let own: TemplateCluster;
let template: string;
let artifact: string;

beforeAll(async () => {
  // The artifact is on the node that builds it and on the one that gets the template.
  own = await TemplateCluster.make([], 3);
  await own.makeImage("small");
});
afterAll(() => own.remove());

const createClient = (index: number) =>
  cubeClient((path, options) => {
    const node = own.node(index);
    return node.fetch(node.url, path, options);
  });
const [send, callOther] = [createClient(0), createClient(1)];

const ended = (id: unknown) =>
  waitFor("the job", async () => {
    const { body } = await callOther(`GET /cube/template/from-image?job_id=${String(id)}`);
    const job = (body["job"] ?? {}) as Row;
    return ["READY", "FAILED"].includes(String(job["status"])) ? job : undefined;
  });

/** A request that is repeated at the other node gets the same job. */
async function repeatRequest(): Promise<void> {
  const scope = { distribution_scope: [TestCluster.nodeId(0)] };
  const body = { ...own.request("small", scope), requestID: "once" };
  const made = await Promise.all(
    [send, callOther].map((one) => one("POST /cube/template/from-image", body)),
  );
  const [first, second] = made.map(({ body: { job } }) => (job as Row)["job_id"]);
  expect(second).toBe(first);
  const job = await ended(first);
  expect(job).toMatchObject({ status: "READY", error_message: "", expected_node_count: 1 });
  [template, artifact] = [String(job["template_id"]), String(job["artifact_id"])];
  await own.cluster.inSync();
}

/** A node responds with the bytes that it lacks, and with their sum. */
async function downloadArtifact(): Promise<void> {
  const held = await Promise.all([0, 1, 2].map((one) => own.node(one).names("artifacts/sha256")));
  const index = held.findIndex((names) => names.length === 0);
  const node = own.node(index);
  const about = await createClient(index)(`GET /cube/rootfs-artifact?artifact_id=${artifact}`);
  const { ext4_sha256, ext4_size_bytes } = (about.body["job"] as Row)["artifact"] as Row;
  const { download_token: token } = await node.get(`/v1/artifacts/${artifact}?include_token=1`);
  const path = `/cube/template/artifact/download?artifact_id=${artifact}&token=`;
  const got = await node.fetch(node.url, path + String(token));
  const bytes = Buffer.from(await got.arrayBuffer());
  expect([got.status, bytes.length]).toEqual([200, ext4_size_bytes]);
  expect(createHash("sha256").update(bytes).digest("hex")).toBe(ext4_sha256);
  expect((await createClient(index)(`GET ${path}wrong`)).status).toBe(401);
}

/** The other node's response is about a sandbox of this one. */
async function useRemoteSandbox(): Promise<void> {
  expect((await own.start(0, template, "sb-1")).status).toBe(201);
  const request = { request_id: "freeze", sandbox_id: "sb-1" };
  const taken = await callOther("POST /cube/snapshot", request);
  expect([taken.code, taken.message]).toEqual([200, "success"]);
  const { snapshot_id } = taken.body["snapshot"] as Row;
  const back = { request_id: "back", snapshot_id };
  expect((await callOther("POST /cube/sandbox/sb-1/rollback", back)).body).toMatchObject({
    operation: { operation: "ROLLBACK", status: "READY" },
  });
  const commit = { requestID: "commit", sandbox_id: "sb-1" };
  const made = await callOther("POST /cube/sandbox/commit", commit);
  expect((await send("POST /cube/sandbox/commit", commit)).body).toEqual(made.body);
  expect(await ended(made.body["build_id"])).toMatchObject({
    operation: "COMMIT",
    status: "READY",
    sandbox_id: "sb-1",
    request_id: "commit",
    template_id: made.body["template_id"],
  });
}

it("any node responds about another node's jobs, artifacts and sandboxes", async () => {
  await repeatRequest();
  await downloadArtifact();
  await useRemoteSandbox();
});
