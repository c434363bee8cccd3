/**
 * Requests of CubeSandbox's clients to the API that they share with E2B's, and the same requests as
 * E2B's clients send them.
 */
import { beforeEach, describe, expect, it } from "vitest";
import { createSchema, toRunRequest } from "../../../src/daemon/http/e2b/create-request.ts";
import type { AppDeps } from "../../../src/daemon/http/kit/ports.ts";
import { AppError, type AccessToken } from "../../../src/domain/index.ts";
import { aJob, aTemplate } from "../../support/fake-http-service.ts";
import { httpFixture, type HttpFixture } from "../../support/http-app.ts";

const TPL = "tpl-000000000000000000000001";
const AT = "2026-01-02T03:04:05.000Z";
const E2B = { publisher: "e2b", "user-agent": "e2b-js-sdk/2.62.1" };
const guests = {
  log: async () => ({ position: 0, bytes: new Uint8Array() }),
} as unknown as NonNullable<AppDeps["guests"]>;

let fixture: HttpFixture;
beforeEach(() => {
  fixture = httpFixture({ guests });
});

interface Said {
  readonly status: number;
  readonly body: unknown;
  readonly headers: Headers;
}

async function send(
  request: string,
  body?: unknown,
  headers: Record<string, string> = {},
): Promise<Said> {
  const [method = "", path = ""] = request.split(" ");
  const response = await fixture.app.fetch(
    new Request(`http://127.0.0.1/e2b${path}`, {
      method,
      headers: { host: "localhost", "content-type": "application/json", ...headers },
      ...(body === undefined ? {} : { body: JSON.stringify(body) }),
    }),
  );
  const text = await response.text();
  return {
    status: response.status,
    body: text === "" ? undefined : (JSON.parse(text) as unknown),
    headers: response.headers,
  };
}

const lastCall = () => fixture.service.calls.at(-1);

describe("POST /templates with an image", () => {
  const whole = {
    templateID: "tpl-of-my-own",
    instanceType: "cubebox",
    image: "registry.example/web:1",
    writableLayerSize: "2Gi",
    exposedPorts: [8080, 49983],
    cpu: 1_000,
    memory: 512,
    env: ["A=1", "B=x=y", "C="],
    allowInternetAccess: false,
    networkType: "tap",
    nodes: ["node-a"],
    registryUsername: "me",
    registryPassword: "secret",
    command: ["/bin/server"],
    args: ["--port", "8080"],
    dns: ["10.0.0.53"],
    allowOut: ["10.0.0.0/8"],
    denyOut: ["0.0.0.0/0"],
    name: "team/web:v1",
    enableIvshmem: false,
    withCubeCA: false,
  };
  it("creates a template, and responds with the job at once", async () => {
    const { status, body } = await send("POST /templates", whole);
    expect(status).toBe(202);
    expect(body).toEqual({
      jobID: "job-2",
      templateID: TPL,
      status: "PENDING",
      phase: "PULLING",
      progress: 0,
    });
    expect(lastCall()).toMatchObject({ name: "createFromImage" });
    expect(lastCall()?.argument).toEqual({
      source_image_ref: "registry.example/web:1",
      display_name: "web",
      writable_layer_size: "2Gi",
      instance_type: "cubebox",
      network_type: "tap",
      exposed_ports: [8080, 49983],
      distribution_scope: ["node-a"],
      registry_username: "me",
      registry_password: "secret",
      enable_ivshmem: false,
      with_cube_ca: false,
      cube_network_config: {
        allow_internet_access: false,
        allow_out: ["10.0.0.0/8"],
        deny_out: ["0.0.0.0/0"],
      },
      container_overrides: {
        command: ["/bin/server"],
        args: ["--port", "8080"],
        envs: [
          { key: "A", value: "1" },
          { key: "B", value: "x=y" },
          { key: "C", value: "" },
        ],
        dns_config: { servers: ["10.0.0.53"] },
        resources: { cpu: "1000m", mem: "512Mi" },
        probe: {
          port: 8080,
          path: "/health",
          timeout_ms: 30_000,
          period_ms: 500,
          success_threshold: 1,
          failure_threshold: 60,
        },
      },
    });
  });
  it("needs no more than the image; without a port, nothing is probed", async () => {
    expect((await send("POST /templates", { image: "web" })).status).toBe(202);
    expect(lastCall()?.argument).toMatchObject({ writable_layer_size: "1Gi" });
    expect(lastCall()?.argument).not.toHaveProperty("container_overrides.probe");
    await send("POST /templates", { image: "web", probePort: 9000, probePath: "/up", alias: "w" });
    expect(lastCall()?.argument).toMatchObject({
      display_name: "w",
      container_overrides: { probe: { port: 9000, path: "/up" } },
    });
  });
  it.each([
    [{ image: " " }, "image must not be blank"],
    [{ instanceType: "cubebox" }, "image is required"],
    [{ image: "web", exposedPorts: [0] }, "exposedPorts[0]"],
    [{ image: "web", env: ["A=1", "B"] }, "env[1] must be written as KEY=VALUE"],
    [{ image: "web", dns: ["example"] }, "dns[0]"],
    [{ image: "web", cpu: 0 }, "cpu"],
    [{ image: "web", gpu: 1 }, "gpu is not supported here"],
  ])("refuses %j with the client's name of the field", async (body, message) => {
    const refused = await send("POST /templates", body);
    expect(refused).toMatchObject({ status: 400, body: { code: 400 } });
    expect((refused.body as { message: string }).message).toContain(message);
    expect(fixture.service.calls).toEqual([]);
  });
  it("names the client's fields also in what the cluster refuses later", async () => {
    const detail = "writable_layer_size is no size";
    fixture.service.failWith = new AppError("invalid_request", detail, {
      meta: { errors: [{ pointer: "/writable_layer_size", detail }] },
    });
    const { body } = await send("POST /templates", { image: "web", writableLayerSize: "x" });
    expect(body).toMatchObject({ message: "writableLayerSize is no size" });
  });
  it("without an image is E2B's request, which reserves a build", async () => {
    const { status, body } = await send("POST /v3/templates", { name: "web:v2", cpuCount: 1 }, E2B);
    expect(status).toBe(202);
    expect(body).toMatchObject({ buildID: "job-1", names: ["web"], tags: ["v2"], public: false });
  });
});

describe("templates", () => {
  it("are listed with the fields of both kinds of clients, without snapshots", async () => {
    const { service } = fixture;
    service.templates[0] = aTemplate({ last_error: "one node is full", status: "PARTIALLY_READY" });
    const { status, body } = await send("GET /templates?instance_type=other");
    expect(status).toBe(200);
    expect(body).toMatchObject([
      {
        templateID: TPL,
        instanceType: "cubebox",
        version: "v2",
        status: "PARTIALLY_READY",
        lastError: "one node is full",
        createdAt: AT,
        jobID: "job-1",
        imageInfo: service.templates[0].image_info,
        aliases: ["web"],
        names: ["web"],
        buildID: "job-1",
        buildStatus: "ready",
        public: false,
      },
    ]);
  });
  it("leave out fields that are blank", async () => {
    fixture.service.templates[0] = aTemplate({ job_id: "", image_info: "" });
    const [one] = (await send("GET /templates")).body as object[];
    for (const name of ["lastError", "imageInfo", "jobID"]) expect(one).not.toHaveProperty(name);
  });
  it("are shown with replicas and the stored request, found by id or alias", async () => {
    for (const name of [TPL, "web"]) {
      const { status, body } = await send(`GET /templates/${name}`);
      expect(status).toBe(200);
      expect(body).toMatchObject({
        templateID: TPL,
        instanceType: "cubebox",
        version: "v2",
        status: "READY",
        replicas: [{ node_id: "node-a", node_ip: "127.0.0.1", status: "READY", phase: "READY" }],
        createRequest: { template_id: TPL },
        builds: [{ buildID: "job-1", status: "ready" }],
      });
    }
    expect(await send("GET /templates/aliases/web")).toMatchObject({
      status: 200,
      body: { templateID: TPL },
    });
    for (const path of ["/templates/tpl-9", "/templates/aliases/other"]) {
      expect(await send(`GET ${path}`)).toMatchObject({ status: 404, body: { code: 404 } });
    }
  });
  it("are found by the id of a snapshot, too", async () => {
    fixture.service.templates.push(aTemplate({ template_id: "snap-1", kind: "snapshot" }));
    expect(await send("GET /templates/snap-1")).toMatchObject({
      status: 200,
      body: { templateID: "snap-1", status: "READY" },
    });
  });
  it("cannot be patched but for `public`, and the response says what can be done", async () => {
    const { status, body } = await send(`PATCH /templates/${TPL}`, { cpu: 2 });
    expect([status, body]).toMatchObject([501, { code: 501 }]);
    expect((body as { message: string }).message).toContain("POST /templates/{id}");
  });
  it("are deleted without a body; of a snapshot, the header names the operation", async () => {
    const template = await send("DELETE /templates/web?instance_type=cubebox&sync=true");
    expect([template.status, template.body]).toEqual([204, undefined]);
    expect(template.headers.get("x-operation-id")).toBeNull();
    const snapshot = await send("DELETE /templates/snap-1");
    expect([snapshot.status, snapshot.body]).toEqual([204, undefined]);
    expect(snapshot.headers.get("x-operation-id")).toBe("op-1");
    expect((await send("DELETE /templates/tpl-9")).status).toBe(404);
    fixture.service.templates.push(aTemplate());
    fixture.service.failWith = new AppError("template_in_use");
    expect(await send(`DELETE /templates/${TPL}`)).toMatchObject({
      status: 409,
      body: { code: 409, error_code: "template_in_use" },
    });
  });
});

describe("compat", () => {
  it("is shown as a matrix of templates and nodes", async () => {
    const { status, body } = await send("GET /templates/compat");
    expect(status).toBe(200);
    expect(body).toEqual({
      summary: {
        staleTemplates: 0,
        staleReplicas: 0,
        affectedNodes: 0,
        missingReplicas: 0,
        unknownReplicas: 1,
      },
      templates: [
        {
          templateID: TPL,
          instanceType: "cubebox",
          overall: "UNKNOWN",
          nodes: [
            {
              nodeID: "node-a",
              nodeIP: "127.0.0.1",
              compatStatus: "UNKNOWN",
              currentGuestImageVersion: "g1",
              currentAgentVersion: "a1",
              currentKernelVersion: "k1",
            },
          ],
        },
      ],
    });
  });
  it("takes over the versions of the nodes, and responds with the number of replicas", async () => {
    const done = await send("POST /templates/compat/web/adopt-baseline");
    expect([done.status, done.body]).toEqual([200, { updated: 1 }]);
    expect(lastCall()).toMatchObject({ name: "adoptCompatBaseline", argument: TPL });
    expect((await send("POST /templates/compat/tpl-9/adopt-baseline")).status).toBe(404);
  });
});

describe("a rebuild", () => {
  const job = { templateID: TPL, status: "PENDING", phase: "UNPACKING", progress: 0 };
  it("makes the replicas again, whatever else the body has", async () => {
    const all = await send(`POST /templates/${TPL}`);
    expect([all.status, all.body]).toEqual([202, { jobID: "job-2", ...job }]);
    expect(lastCall()).toMatchObject({ name: "redoTemplate", argument: { id: TPL } });
    const body = { distribution_scope: ["node-a"], failed_only: true, wait: true };
    expect((await send("POST /templates/web", body)).status).toBe(202);
    expect(lastCall()?.argument).toEqual({
      id: TPL,
      distribution_scope: ["node-a"],
      failed_only: true,
    });
    await send("POST /templates/web", { nodes: ["node-a"], failedOnly: false });
    expect(lastCall()?.argument).toEqual({ id: TPL, distribution_scope: ["node-a"] });
  });
  it("refuses what it cannot read, and a Dockerfile", async () => {
    expect((await send("POST /templates/web", { nodes: "a" })).status).toBe(400);
    expect((await send("POST /templates/web", { allowInternetAccess: false })).status).toBe(400);
    expect((await send("POST /templates/web", { dockerfile: "FROM a" })).status).toBe(400);
    expect((await send("POST /templates/tpl-9", {})).status).toBe(404);
    expect(fixture.service.calls).toEqual([]);
  });
  it("is what a build without steps means, whatever its id is", async () => {
    for (const build of ["job-1", "any"]) {
      const { status, body } = await send(`POST /templates/${TPL}/builds/${build}`);
      expect([status, body]).toMatchObject([202, job]);
      expect(lastCall()).toMatchObject({ name: "redoTemplate" });
    }
  });
  it("is not started by E2B's clients, who name what they build on", async () => {
    const { source_image_ref: _source, ...reserved } = aJob({ job_id: "job-r" });
    fixture.service.jobs.push({ ...reserved, operation: "BUILD", status: "PENDING" });
    const started = await send(`POST /v2/templates/${TPL}/builds/job-r`, { fromImage: "a" }, E2B);
    expect([started.status, started.body]).toEqual([202, {}]);
    // A reserved build still needs its steps.
    expect((await send(`POST /v2/templates/${TPL}/builds/job-r`, {}, E2B)).status).toBe(400);
    expect(fixture.service.calls.map(({ name }) => name)).toEqual(["buildTemplate"]);
  });
});

describe("a build", () => {
  const path = `/templates/${TPL}/builds/job-b`;
  it.each([
    ["PENDING", "building"],
    ["RUNNING", "building"],
    ["READY", "ready"],
    ["FAILED", "error"],
  ] as const)("that is %s has the status %s, also for E2B's clients", async (status, own) => {
    const message = status === "FAILED" ? "no space" : "";
    fixture.service.jobs.push(
      aJob({ job_id: "job-b", status, progress: 30.7, error_message: message }),
    );
    expect((await send(`GET ${path}/status`)).body).toMatchObject({
      buildID: "job-b",
      templateID: TPL,
      status: own,
      progress: 30,
      message,
    });
    const polled = await send(`GET ${path}/status?logsOffset=0`, undefined, E2B);
    expect(polled.body).toMatchObject({ status: own, logs: [], logEntries: [] });
    const line = status === "FAILED" ? "[error] no space" : `[${own}] progress=30%`;
    const logs = await send(`GET ${path}/logs?limit=5`);
    expect(logs.body).toEqual({
      buildID: "job-b",
      status: own,
      progress: 30,
      lines: [line],
      logs: [],
    });
  });
  it("has its whole log beside the line that sums it up", async () => {
    fixture.service.jobs.push(aJob({ job_id: "job-b" }));
    for (const text of ["one", "two", "three"]) fixture.service.addLog("job-b", text);
    const texts = async (query: string) => {
      const { body } = await send(`GET ${path}/logs${query}`);
      return (body as { logs: { message: string }[] }).logs.map(({ message }) => message);
    };
    expect(await texts("")).toEqual(["one", "two", "three"]);
    expect(await texts("?limit=2")).toEqual(["one", "two"]);
    expect(await texts("?limit=2&nextToken=2")).toEqual(["three"]);
    expect((await send("GET /templates/a/builds/none/logs")).status).toBe(404);
  });
});

describe("snapshots", () => {
  const view = { status: "READY", originSandboxID: "sb-1", createdAt: AT, updatedAt: AT };
  it("have ids that tell equal names apart; E2B's clients get the name, as from E2B", async () => {
    const made = await send("POST /sandboxes/sb-1/snapshots", { name: "saved" });
    expect([made.status, made.body]).toEqual([
      201,
      { snapshotID: "snap-1", names: ["name of snap-1"], ...view },
    ]);
    const theirs = await send("POST /sandboxes/sb-1/snapshots", { name: "saved" }, E2B);
    const name = "name of snap-1:default";
    expect([theirs.status, theirs.body]).toEqual([201, { snapshotID: name, names: [name] }]);
  });
  it("are listed in pages, of one sandbox or all", async () => {
    const page = await send("GET /snapshots?limit=1");
    expect([page.status, page.body]).toMatchObject([200, [{ snapshotID: "snap-1", ...view }]]);
    const token = encodeURIComponent(page.headers.get("x-next-token") ?? "");
    const next = await send(`GET /snapshots?limit=1&nextToken=${token}`);
    expect(next.body).toMatchObject([{ snapshotID: "snap-2", originSandboxID: "sb-2" }]);
    expect(next.headers.get("x-next-token")).toBeNull();
    expect((await send("GET /snapshots?sandboxID=sb-2")).body).toHaveLength(1);
  });
  it("are what a sandbox returns to", async () => {
    const done = await send("POST /sandboxes/sb-1/rollback", { snapshotID: "snap-1" });
    expect([done.status, done.body]).toEqual([
      200,
      { sandboxID: "sb-1", snapshotID: "snap-1", operationID: "op-1", status: "READY" },
    ]);
    const argument = { sandboxId: "sb-1", snapshot_id: "snap-1" };
    expect(lastCall()).toMatchObject({ name: "rollbackSandbox", argument });
    await send("POST /sandboxes/sb-1/rollback", { snapshotID: "name of snap-1:default" });
    expect(lastCall()?.argument).toEqual(argument);
    expect((await send("POST /sandboxes/sb-1/rollback", {})).status).toBe(400);
    fixture.service.failWith = new AppError("snapshot_foreign");
    const foreign = await send("POST /sandboxes/sb-1/rollback", { snapshotID: "snap-2" });
    expect(foreign).toMatchObject({ status: 409, body: { error_code: "snapshot_foreign" } });
  });
});

it("a sandbox gets its variables from either name of the field", () => {
  const of = (body: object) => toRunRequest(createSchema.parse({ templateID: "a", ...body }), "a");
  expect(of({ envs: { A: "1" } })).toMatchObject({ env: { A: "1" } });
  expect(of({ envVars: { B: "2" } })).toMatchObject({ env: { B: "2" } });
});

it("a token with the role read sees all of it and changes nothing", async () => {
  const made = { created_at: AT, created_by: "api", secret_sha256: "" };
  const token: AccessToken = { token_id: "t-1", name: "reader", role: "read", ...made };
  const issued = {
    isRequired: () => true,
    find: () => token,
    isActive: () => true,
    used: () => undefined,
  };
  fixture = httpFixture({ guests, auth: { tokens: [], issued } });
  const reader = { "x-api-key": "reader" };
  expect((await send("GET /templates/compat", undefined, reader)).status).toBe(200);
  for (const request of [
    ...["POST /templates/web", "PATCH /templates/web", "POST /sandboxes/sb-1/rollback"],
    "POST /templates/compat/web/adopt-baseline",
  ]) {
    expect([request, (await send(request, {}, reader)).status]).toEqual([request, 403]);
  }
});
