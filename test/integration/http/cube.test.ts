/** Every route of `/cube/`, called on a real daemon whose sandboxes are processes of this host. */
import { createHash } from "node:crypto";
import { mkdtemp, rm } from "node:fs/promises";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { afterAll, beforeAll, describe, expect, it } from "vitest";
import { assembleOciLayout } from "../../../scripts/lib/oci-layout.mjs";
import { cubeClient } from "../../support/cube-calls.ts";
import { TestDaemon, waitFor, type Row } from "../../support/daemon.ts";
import { referenceDriver } from "../../support/exec-driver.ts";

let dir: string;
let daemon: TestDaemon;
let request: Row;
let job: Row;
/** The template's latest job, which a redo replaces. */
let lastJobId: unknown;
let template: string;
/** The node's own id, and that of the artifact. */
let node: string;
let artifact: string;

const send = cubeClient((path, options) => daemon.fetch(daemon.url, path, options));
const right = async (route: string, body?: unknown): Promise<Row> => {
  const { status, code, message, body: response } = await send(route, body);
  expect([status, code, message], route).toEqual([200, 200, "success"]);
  return response;
};
const ended = (id: unknown) =>
  waitFor("the job", async () => {
    const { job: now } = await right(`GET /cube/template/from-image?job_id=${String(id)}`);
    return ["READY", "FAILED"].includes(String((now as Row)["status"])) ? (now as Row) : undefined;
  });

/** Returns the values of a metric by their labels. */
async function readSamples(metric: string): Promise<Record<string, number>> {
  const text = await (await daemon.fetch(daemon.url, "/metrics")).text();
  const samples = [...text.matchAll(new RegExp(`^${metric}(\\{.*\\})? (.+)$`, "gm"))];
  return Object.fromEntries(samples.map(([, labels = "", value]) => [labels, Number(value)]));
}

const TEXT = expect.any(String);
const TIME = expect.stringMatching(/^\d{4}-\d\d-\d\dT.*Z$/);
const HEX = expect.stringMatching(/^[0-9a-f]{64}$/);

beforeAll(async () => {
  dir = await mkdtemp(join(tmpdir(), "tc-cube-"));
  const file = { path: "data", type: "file" as const, content: Buffer.alloc(10_000, "cube") };
  await assembleOciLayout(join(dir, "image"), { layers: [{ entries: [file] }], tag: "demo" });
  const flags = ["--exec-driver", await referenceDriver(dir)];
  daemon = await TestDaemon.make("exec", [...flags, "--p2p-listen", "/ip4/127.0.0.1/tcp/0"]);
  await daemon.start();
  node = String((await daemon.get("/v1/nodes/self"))["node_id"]);
  request = {
    requestID: "make-1",
    template_id: "tpl-mine",
    source_image_ref: `oci:${join(dir, "image")}:demo`,
    writable_layer_size: "64Mi",
    exposed_ports: [8080],
    alias: "web",
    container_overrides: { probe: { probe_handler: { http_get: { path: "/", port: 8080 } } } },
  };
  const made = await right("POST /cube/template/from-image", request);
  job = await ended((made["job"] as Row)["job_id"]);
  expect(job["error_message"]).toBe("");
  template = String(job["template_id"]);
  // The template always gets an id of its own.
  expect(template).toMatch(/^tpl-[0-9a-f]{24}$/);
  artifact = String(job["artifact_id"]);
  lastJobId = job["job_id"];
});

afterAll(async () => {
  await daemon.remove();
  await rm(dir, { recursive: true, force: true });
});

const run = async (sandbox_id: string, template_id = template) => {
  const { status, body } = await daemon.request("POST", "/v1/sandboxes", {
    template_id,
    sandbox_id,
  });
  expect(status, JSON.stringify(body)).toBe(201);
};

describe("a template", () => {
  const replica = () => ({
    template_id: template,
    node_id: node,
    node_ip: TEXT,
    instance_type: "cubebox",
    spec: TEXT,
    status: "READY",
    phase: "READY",
    artifact_id: artifact,
    last_job_id: TEXT,
    last_error_phase: "",
    cleanup_required: false,
    error_message: "",
    guest_image_version: "reference-1",
    agent_version: TEXT,
    kernel_version: TEXT,
    compat_status: "OK",
    compat_policy: "STRICT",
    compat_checked_unix: expect.any(Number),
  });
  const summary = () => ({
    template_id: template,
    instance_type: "cubebox",
    version: "v2",
    status: "READY",
    last_error: "",
    display_name: "web",
    created_at: TIME,
    job_id: lastJobId,
    image_info: expect.stringMatching(/^oci:.*@sha256:[0-9a-f]{64}$/),
  });
  const detail = () => ({
    ...summary(),
    replicas: [replica()],
    cube_egress_ca_baked: false,
    cube_egress_ca_fingerprint: "",
    cube_egress_ca_targets_written: 0,
  });
  const stored = () => ({
    artifact_id: artifact,
    template_spec_fingerprint: HEX,
    master_node_id: node,
    source_image_ref: request["source_image_ref"],
    source_image_digest: TEXT,
    master_node_ip: expect.stringMatching(/^http:\/\//),
    ext4_path: "",
    ext4_sha256: TEXT,
    ext4_size_bytes: expect.any(Number),
    writable_layer_size: "64Mi",
    status: "READY",
    last_error: "",
  });

  it("comes from a job with all its fields", () => {
    expect(job).toEqual({
      job_id: TEXT,
      template_id: template,
      request_id: "make-1",
      sandbox_id: "",
      resource_type: "template",
      resource_id: template,
      attempt_no: 1,
      retry_of_job_id: "",
      operation: "CREATE",
      redo_mode: "",
      redo_scope: [],
      resume_phase: "",
      artifact_id: artifact,
      template_spec_fingerprint: HEX,
      status: "READY",
      phase: "READY",
      progress: 100,
      error_message: "",
      expected_node_count: 1,
      ready_node_count: 1,
      failed_node_count: 0,
      template_status: "READY",
      artifact_status: "READY",
      pull_total_bytes: expect.any(Number),
      pull_downloaded_bytes: expect.any(Number),
      pull_total_layers: 1,
      pull_completed_layers: 1,
      pull_speed_bps: expect.any(Number),
      artifact: stored(),
      template: { ...detail(), job_id: job["job_id"] },
    });
  });

  it("is listed and shown, by its name as well, with the request in the client's form", async () => {
    const list = await right("GET /cube/template");
    expect(list["data"]).toEqual([summary()]);
    const envelope = { requestID: TEXT, ret: { ret_code: 200, ret_msg: "success" } };
    for (const name of [template, "web"]) {
      expect(await right(`GET /cube/template?template_id=${name}`)).toEqual({
        ...envelope,
        ...detail(),
      });
    }
    for (const flag of ["true", "1"]) {
      const view = await right(`GET /cube/template?template_id=web&include_request=${flag}`);
      expect(view["create_request"]).toMatchObject({
        requestID: TEXT,
        annotations: { "cube.master.appsnapshot.template.id": template },
        volumes: [{ name: "cube_rootfs_rw", volume_source: { empty_dir: { size_limit: "64Mi" } } }],
        containers: [
          {
            name: "cubebox-name-0",
            probe: { probe_handler: { http_get: { path: "/", port: 8080 } }, period_ms: 500 },
            volume_mounts: [{ name: "cube_rootfs_rw", container_path: "/" }],
          },
        ],
      });
    }
    expect((await send("GET /cube/template?template_id=tpl-none")).code).toBe(130_404);
  });

  it("is made of another one's request, which nothing is lost of", async () => {
    const view = await right("GET /cube/template?template_id=web&include_request=true");
    const create = view["create_request"] as Row;
    const annotations = {
      ...(create["annotations"] as Row),
      "cube.master.appsnapshot.template.id": "tpl-copied",
    };
    const copied = { ...create, requestID: "copy-1", template_id: "", annotations };
    const made = await right("POST /cube/template", copied);
    expect(made).toMatchObject({
      ...detail(),
      template_id: "tpl-copied",
      display_name: "",
      job_id: TEXT,
      replicas: [{ status: "READY" }],
    });
    const again = await right("GET /cube/template?template_id=tpl-copied&include_request=true");
    // A blank folder is the same as none.
    const [{ working_dir: _blank, ...container } = {}] = create["containers"] as Row[];
    expect(again["create_request"]).toMatchObject({
      containers: [container],
      volumes: create["volumes"],
    });
    const twice = await send("POST /cube/template", copied);
    expect([twice.code, twice.message]).toEqual([130_400, "template tpl-copied already exists"]);
    const gone = {
      RequestID: "r",
      template_id: "tpl-copied",
      instance_type: "cubebox",
      sync: true,
    };
    expect(await right("DELETE /cube/template", gone)).toMatchObject({ template_id: "tpl-copied" });
    expect((await send("DELETE /cube/template", gone)).code).toBe(130_404);
    const nameless = await send("DELETE /cube/template", { RequestID: "r" });
    expect([nameless.code, nameless.message]).toEqual([130_400, "template_id is required"]);
  });

  it("gets and loses its name", async () => {
    await right(`PUT /cube/template/${template}/alias`, { alias: "site" });
    expect(await right("GET /cube/template?template_id=site")).toMatchObject({
      display_name: "site",
    });
    for (const alias of [{}, { alias: null }, { alias: "" }]) {
      await right(`PUT /cube/template/${template}/alias`, alias);
      expect((await send("GET /cube/template?template_id=site")).code).toBe(130_404);
    }
    const wrong = await send(`PUT /cube/template/${template}/alias`, { alias: "tpl-x" });
    expect(wrong.code).toBe(130_400);
    await right(`PUT /cube/template/${template}/alias`, { alias: "web" });
  });

  it("is redone, by a job whose progress has a short form", async () => {
    const body = { requestID: "redo-1", template_id: template, failed_only: true };
    const none = await send("POST /cube/template/redo", body);
    expect([none.code, none.message]).toEqual([
      130_400,
      "no failed template replicas matched redo request",
    ]);
    const scope = { ...body, failed_only: false, distribution_scope: [node], wait: true };
    const { job: begun } = await right("POST /cube/template/redo", scope);
    expect(begun).toMatchObject({
      operation: "REDO",
      redo_mode: "NODES",
      attempt_no: 2,
      retry_of_job_id: job["job_id"],
      redo_scope: [node],
      resume_phase: "SNAPSHOTTING",
      request_id: "redo-1",
    });
    const id = String((begun as Row)["job_id"]);
    expect(await ended(id)).toMatchObject({ status: "READY" });
    lastJobId = id;
    const {
      requestID: _id,
      ret: _ret,
      ...status
    } = await right(`GET /cube/template/build/${id}/status`);
    expect(status).toEqual({
      build_id: id,
      template_id: template,
      attempt_no: 2,
      retry_of_job_id: job["job_id"],
      status: "ready",
      progress: 100,
      message: "READY",
    });
    expect((await send("GET /cube/template/build/none/status")).code).toBe(130_404);
  });

  it("has an artifact, whose bytes match what is said of them", async () => {
    const { job: view } = await right(`GET /cube/rootfs-artifact?artifact_id=${artifact}`);
    expect(view).toEqual({ artifact_id: artifact, artifact_status: "READY", artifact: stored() });
    expect((await send("GET /cube/rootfs-artifact")).message).toBe("artifact_id is required");
    expect((await send("GET /cube/rootfs-artifact?artifact_id=none")).code).toBe(130_404);
    const { download_token: token } = await daemon.get(`/v1/artifacts/${artifact}?include_token=1`);
    const path = `/cube/template/artifact/download?artifact_id=${artifact}&token=${String(token)}`;
    const got = await daemon.fetch(daemon.url, path);
    const bytes = Buffer.from(await got.arrayBuffer());
    const { ext4_size_bytes, ext4_sha256 } = (view as Row)["artifact"] as Row;
    expect(bytes.length).toBe(ext4_size_bytes);
    expect(createHash("sha256").update(bytes).digest("hex")).toBe(ext4_sha256);
  });

  it("is not found as a job by what is none, and a missing id is named", async () => {
    expect((await send("GET /cube/template/from-image")).message).toBe("job_id is required");
    expect((await send("GET /cube/template/from-image?job_id=none")).code).toBe(130_404);
  });
});

describe("a repeated request for a template", () => {
  it("gets the first one's job while that is active, and a new one afterwards", async () => {
    const again = { ...request, requestID: "again", alias: "twice" };
    const both = await Promise.all(
      [1, 2].map(() => right("POST /cube/template/from-image", again)),
    );
    const { data } = await right("GET /cube/template");
    const builds = both.map(({ job: one }) => (one as Row)["template_id"]);
    // A template is listed as soon as its build is.
    expect((data as Row[]).map(({ template_id }) => template_id)).toContain(builds[0]);
    const [first, second] = both.map(({ job: one }) => (one as Row)["job_id"]);
    expect(second).toBe(first);
    const { template_id: old } = await ended(first);
    const { job: later } = await right("POST /cube/template/from-image", again);
    expect((later as Row)["job_id"]).not.toBe(first);
    const { template_id: next } = await ended((later as Row)["job_id"]);
    for (const id of [old, next]) await right("DELETE /cube/template", { template_id: id });
  });
});

describe("compat", () => {
  it("shows what each replica was made with, and adopts what nodes have", async () => {
    const { data } = await right("GET /cube/template/compat");
    expect(data).toEqual({
      summary: {
        stale_templates: 0,
        stale_replicas: 0,
        affected_nodes: 0,
        missing_replicas: 0,
        unknown_replicas: 0,
      },
      templates: [
        {
          template_id: template,
          instance_type: "cubebox",
          overall: "OK",
          nodes: [
            {
              node_id: node,
              node_ip: TEXT,
              compat_status: "OK",
              bound_guest_image_version: "reference-1",
              current_guest_image_version: "reference-1",
              bound_agent_version: TEXT,
              current_agent_version: TEXT,
              bound_kernel_version: TEXT,
              current_kernel_version: TEXT,
            },
          ],
        },
      ],
    });
    const adopt = { action: "adopt_baseline", template_id: template };
    expect(await right("POST /cube/template/compat", adopt)).toMatchObject({ updated: 0 });
    expect((await send("POST /cube/template/compat", { ...adopt, template_id: "x" })).code).toBe(
      130_404,
    );
    await right("POST /cube/template/compat", { action: "rescan", all_nodes: true });
    await right("POST /cube/template/compat", { action: "rescan", node_ids: [node] });
  });
});

describe("a snapshot", () => {
  let snapshot: string;
  const view = () => ({
    snapshot_id: snapshot,
    instance_type: "cubebox",
    version: "v2",
    status: "READY",
    display_name: "before",
    origin_sandbox_id: "sb-1",
    origin_node_id: node,
    storage_backend: "local",
    retain: expect.any(Boolean),
    last_error: "",
    rootfs_size_bytes_at_snapshot: expect.any(Number),
    created_at: TIME,
    updated_at: TIME,
    runtime_ref_count: 0,
    runtime_ref_sandboxes: [],
    replicas: [expect.objectContaining({ template_id: snapshot, node_id: node, status: "READY" })],
  });
  const operation = (name: string, id: string) => ({
    operation_id: TEXT,
    snapshot_id: snapshot,
    sandbox_id: "sb-1",
    request_id: id,
    operation: name,
    status: "READY",
    phase: "READY",
    progress: 100,
    error_message: "",
    attempt_no: 1,
    retry_of_job_id: "",
    resource_type: "snapshot",
    resource_id: snapshot,
  });

  beforeAll(async () => {
    await run("sb-1");
    const used = await send("DELETE /cube/template", { template_id: template });
    const { error_code: reason } = used.body["ret"] as Row;
    expect([used.code, reason]).toEqual([130_409, "template_in_use"]);
  });
  afterAll(() => daemon.request("DELETE", "/v1/sandboxes/sb-1"));

  /** The snapshot is taken once for each request id. */
  async function take(): Promise<void> {
    const body = {
      request_id: "snap-it",
      sandbox_id: "sb-1",
      display_name: "before",
      create_request: {},
    };
    const made = await right("POST /cube/snapshot", body);
    snapshot = String((made["snapshot"] as Row)["snapshot_id"]);
    expect(made).toEqual({
      requestID: "snap-it",
      ret: { ret_code: 200, ret_msg: "success" },
      snapshot: view(),
      operation: operation("CREATE", "snap-it"),
    });
    expect(await right("POST /cube/snapshot", body)).toEqual(made);
    const other = await send("POST /cube/snapshot", { ...body, display_name: "other" });
    expect([other.code, (other.body["ret"] as Row)["error_code"]]).toEqual([
      130_409,
      "request_id_conflict",
    ]);
    for (const name of ["request_id", "sandbox_id"]) {
      const refused = await send("POST /cube/snapshot", { ...body, [name]: "" });
      expect([refused.code, refused.message]).toEqual([130_400, `${name} is required`]);
    }
    const nobody = { request_id: "other", sandbox_id: "sb-none" };
    expect((await send("POST /cube/snapshot", nobody)).code).toBe(130_404);
  }

  /** The snapshot is listed by filters in any case, in pages, and shown. */
  async function list(): Promise<void> {
    const filters = [
      "snapshot_id=ID",
      "sandbox_id=SB-1",
      "name=BEFORE",
      "status=ready",
      "limit=0",
      "",
    ];
    for (const filter of filters) {
      const listed = await right(
        `GET /cube/snapshot?next_token=&${filter.replace("ID", snapshot)}`,
      );
      expect([filter, listed["data"], listed["next_token"]]).toEqual([filter, [view()], ""]);
    }
    for (const filter of ["name=other", "status=DELETING", "status=DELETED"]) {
      expect((await right(`GET /cube/snapshot?${filter}`))["data"]).toEqual([]);
    }
    for (const token of ["x", "-1"]) {
      const wrong = await send(`GET /cube/snapshot?next_token=${token}`);
      expect([wrong.code, wrong.message]).toEqual([
        130_400,
        expect.stringMatching("invalid next_token"),
      ]);
    }
    expect((await right(`GET /cube/snapshot/${snapshot}`))["snapshot"]).toEqual(view());
    const whole = await right(`GET /cube/snapshot/${snapshot}?include_request=1`);
    expect(whole["snapshot"]).toMatchObject({ create_request: { containers: [{}] } });
    expect((await send(`GET /cube/snapshot/${template}`)).code).toBe(130_404);
    // Snapshots are templates, too: the last changed is the first of the list.
    const { data } = await right("GET /cube/template");
    expect((data as Row[]).map(({ template_id }) => template_id).slice(0, 1)).toEqual([snapshot]);
  }

  /** The snapshot reports which nodes can run it, and how full they are. */
  async function listNodes(): Promise<void> {
    const fits = await right(`GET /cube/snapshot/${snapshot}/compatible-nodes`);
    expect(fits).toMatchObject({
      snapshot_id: snapshot,
      origin_node: node,
      nodes: [{ node_id: node, compatible: true, has_snapshot: true }],
    });
    const { data } = await right("GET /cube/snapshot/storage?refresh=true");
    expect(data).toEqual([
      {
        node_id: node,
        node_ip: TEXT,
        usage_pct: expect.any(Number),
        mode: "healthy",
        last_error: "",
        last_updated_at: expect.any(Number),
      },
    ]);
  }

  /** The snapshot is what its sandbox returns to, by either address. */
  async function rollBack(): Promise<void> {
    const body = { snapshot_id: snapshot, instance_type: "cubebox" };
    const one = await right("POST /cube/sandbox/sb-1/rollback", { ...body, request_id: "back-1" });
    expect(one["operation"]).toEqual(operation("ROLLBACK", "back-1"));
    const named = { ...body, sandbox_id: "sb-1", requestID: "back-2" };
    const two = await right("POST /cube/sandbox/rollback", named);
    const id = String((two["operation"] as Row)["operation_id"]);
    expect((await right(`GET /cube/operation/${id}`))["operation"]).toEqual(two["operation"]);
    expect(await daemon.job(id)).toMatchObject({ operation: "SNAPSHOT_ROLLBACK" });
    const other = await send("POST /cube/sandbox/sb-2/rollback", named);
    expect([other.code, other.message]).toEqual([
      130_400,
      "sandbox_id in path does not match request body",
    ]);
    expect((await send(`GET /cube/operation/${String(job["job_id"])}`)).code).toBe(130_404);
    const used = await send(`DELETE /cube/snapshot/${snapshot}`, { request_id: "early" });
    const refused = [130_409, expect.stringContaining("active runtime ref of sb-1@")];
    expect([used.code, used.message]).toEqual(refused);
    // The rules are those for snapshots, whichever route is used to delete one.
    const asTemplate = await send("DELETE /cube/template", { template_id: snapshot });
    expect([asTemplate.code, asTemplate.message]).toEqual(refused);
  }

  /** The snapshot is deleted once its sandbox is gone, and then not found. */
  async function remove(): Promise<void> {
    await daemon.request("DELETE", "/v1/sandboxes/sb-1");
    const gone = await right(`DELETE /cube/snapshot/${snapshot}?request_id=end-1`);
    expect(gone).toMatchObject({ requestID: "end-1", operation: operation("DELETE", "end-1") });
    const again = await send(`DELETE /cube/snapshot/${snapshot}`, { request_id: "end-1" });
    expect(again.code).toBe(130_404);
  }

  /** The snapshot has each operation counted once, without repeated and refused requests. */
  async function countOperations(): Promise<void> {
    const samples = await readSamples("templatecenter_snapshot_operations_total");
    expect(samples).toEqual({
      '{operation="CREATE",result="READY"}': 1,
      '{operation="ROLLBACK",result="READY"}': 2,
      '{operation="DELETE",result="READY"}': 1,
    });
  }

  it("is taken, listed, rolled back to and deleted", async () => {
    await take();
    await list();
    await listNodes();
    await rollBack();
    await remove();
    await countOperations();
  });
});

it("a resolution is timed as a whole and by its stages, and as a whole if it fails", async () => {
  const readCounts = async () => ({
    ...(await readSamples("templatecenter_resolve_duration_seconds_count")),
    ...(await readSamples("templatecenter_resolve_stage_duration_seconds_count")),
  });
  const resolve = async (template_id: string) =>
    (await daemon.request("POST", "/v1/resolve", { template_id })).status;
  const before = await readCounts();
  expect([await resolve(template), await resolve("tpl-none")]).toEqual([200, 404]);
  const added = Object.entries(await readCounts()).map(([labels, count]) => [
    labels,
    count - (before[labels] ?? 0),
  ]);
  expect(Object.fromEntries(added)).toEqual({
    "": 2,
    '{stage="request"}': 1,
    '{stage="locality"}': 1,
    '{stage="bind"}': 1,
  });
});

it("a commit that the driver cannot finish is refused with the reason", async () => {
  await run("sb-2");
  const view = await right("GET /cube/template?template_id=web&include_request=true");
  const { create_request } = view;
  const body = { requestID: "commit-1", sandbox_id: "sb-2", create_request };
  const refused = await send("POST /cube/sandbox/commit", body);
  expect(refused.message).toContain(`the driver exec of node ${node} cannot commit sandboxes`);
  await daemon.request("DELETE", "/v1/sandboxes/sb-2");
});

it("a build that fails says why", async () => {
  const source_image_ref = `oci:${join(dir, "image")}:missing`;
  const body = { requestID: "make-failing", source_image_ref, writable_layer_size: "64Mi" };
  const { job_id, template_id } = (await right("POST /cube/template/from-image", body))[
    "job"
  ] as Row;
  expect(await ended(job_id)).toMatchObject({ status: "FAILED", progress: 100 });
  const status = await right(`GET /cube/template/build/${String(job_id)}/status`);
  expect(status).toMatchObject({ template_id, status: "error", progress: 100 });
  expect(status["message"]).toContain("missing");
  await right("DELETE /cube/template", { template_id });
});

it("nodes are shown with their versions and templates", async () => {
  const { data } = await right("GET /internal/meta/nodes");
  expect(data).toMatchObject([
    {
      node_id: node,
      host_ip: TEXT,
      healthy: true,
      instance_type: "cubebox",
      conditions: [{ type: "Ready", status: "True" }],
      capacity: { milli_cpu: expect.any(Number), memory_mb: expect.any(Number) },
    },
  ]);
  const one = await right(`GET /internal/meta/nodes/${node}`);
  expect(one["data"]).toMatchObject({ local_templates: [{ template_id: template }] });
  expect((await send("GET /internal/meta/nodes/none")).code).toBe(130_404);
});
