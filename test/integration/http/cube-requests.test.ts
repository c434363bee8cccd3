/** Requests to `/cube/…`: what reaches the commands, and which code an error gets. */
import { afterEach, describe, expect, it } from "vitest";
import { AppError, type ErrorCode } from "../../../src/domain/index.ts";
import { cubeClient } from "../../support/cube-calls.ts";
import { aJob, anArtifact } from "../../support/fake-http-service.ts";
import { httpFixture, tokenHash } from "../../support/http-app.ts";

const CA = { name: "cube-root-ca.crt", pem: "-----BEGIN CERTIFICATE-----\n" };
const fixture = httpFixture({ egressCa: async () => CA });
const { service } = fixture;
const createClient = ({ app }: typeof fixture) =>
  cubeClient((path, options) => app.fetch(new Request(`http://localhost${path}`, options)));
const send = createClient(fixture);
const TPL = "tpl-000000000000000000000001";
const called = () => service.calls.at(-1);

afterEach(() => {
  service.failWith = undefined;
});

const image = {
  requestID: "r-1",
  source_image_ref: "registry.example/web:1",
  writable_layer_size: "1G",
};

describe("a request for a template of an image", () => {
  it("reaches the command with today's names, whichever way its fields are written", async () => {
    const { code, body } = await send("POST /cube/template/from-image", {
      ...image,
      template_id: "tpl-mine",
      registry_username: "",
      instance_type: "cubebox",
      exposed_ports: [49_999, 49_983],
      distribution_scope: null,
      alias: "web",
      wait: true,
      cube_network_config: { allowInternetAccess: false, allowOut: ["a.example"], rules: [] },
      container_overrides: {
        envs: [{ key: "A", value: "" }],
        resources: { cpu: "500m", mem: "256Mi" },
        dns_config: { servers: ["10.0.0.1"], searches: null },
        security_context: { run_as_user: 0 },
        volume_mounts: [{ name: "data", container_path: "/data", readonly: true }],
        r_limit: { no_file: 0, no_proc: 0 },
        probe: {
          probe_handler: { http_get: { path: "/health", port: 49_983, host: "", scheme: "HTTP" } },
          timeout_ms: 0,
          period_ms: 500,
          success_threshold: 1,
          failure_threshold: 240,
        },
      },
    });
    expect(code).toBe(200);
    expect(body).toMatchObject({ requestID: "r-1", job: { status: "PENDING", phase: "PULLING" } });
    expect(called()).toMatchObject({ name: "createFromImage", context: { requestId: "r-1" } });
    expect(called()?.argument).toEqual({
      request_id: "r-1",
      source_image_ref: image.source_image_ref,
      template_id: "tpl-mine",
      writable_layer_size: "1G",
      instance_type: "cubebox",
      exposed_ports: [49_999, 49_983],
      display_name: "web",
      wait: true,
      cube_network_config: { allow_internet_access: false, allow_out: ["a.example"] },
      container_overrides: {
        envs: [{ key: "A", value: "" }],
        resources: { cpu: "500m", mem: "256Mi" },
        dns_config: { servers: ["10.0.0.1"] },
        security_context: { user: 0 },
        volume_mounts: [{ name: "data", mount_path: "/data", read_only: true }],
        probe: {
          path: "/health",
          port: 49_983,
          timeout_ms: 30_000,
          period_ms: 500,
          success_threshold: 1,
          failure_threshold: 240,
        },
      },
    });
  });

  it.each([
    [{ run_as_user: { value: 1000 }, run_as_group: { value: 50 } }, "1000:50"],
    [{ run_as_user: { value: 0 }, run_as_username: "web", run_as_group: null }, "web"],
    [{ run_as_user: { value: 0 } }, 0],
    [{ run_as_user: null, run_as_username: "" }, undefined],
  ])("reads the user from %j", async (security_context, user) => {
    const request = { ...image, container_overrides: { security_context } };
    await send("POST /cube/template/from-image", request);
    const { container_overrides: read } = called()?.argument as {
      container_overrides?: { security_context?: { user?: unknown } };
    };
    expect(read?.security_context?.user).toBe(user);
  });

  it.each(["requestID", "RequestID", "request_id", "requestId"])(
    "takes its id from %s, and needs no media type",
    async (name) => {
      const { requestID: id, ...rest } = image;
      const body = JSON.stringify({
        ...rest,
        [name]: id,
        cubevs_context: { denyOut: ["10.0.0.0/8"] },
      });
      const type = { "content-type": "application/x-www-form-urlencoded" };
      const made = await send("POST /cube/template/from-image", body, type);
      expect([made.code, made.body["requestID"]]).toEqual([200, "r-1"]);
      expect(made.headers.get("x-request-id")).toBe("r-1");
      expect(called()?.argument).toMatchObject({
        cube_network_config: { deny_out: ["10.0.0.0/8"] },
      });
    },
  );

  it("loses fields that nobody has ever read, and the log names them", async () => {
    const more = { size_mb: 1_024, flavour: "", container_overrides: { tty: true, probe: {} } };
    expect((await send("POST /cube/template/from-image", { ...image, ...more })).code).toBe(200);
    expect(called()?.argument).toMatchObject({ container_overrides: {} });
    expect(fixture.logs.findLast(({ fields }) => "fields" in fields)?.fields).toMatchObject({
      fields: ["/size_mb", "/container_overrides/tty"],
      request_id: "r-1",
    });
  });

  it.each([
    ["requestID is required", { requestID: " " }],
    ["source_image_ref", { source_image_ref: "" }],
    ["writable_layer_size", { writable_layer_size: null }],
    ["cube_network_config.allowDns", { cube_network_config: { allowDns: false } }],
    ["allowPublicTraffic", { cube_network_config: { allowPublicTraffic: false } }],
    ["belongs into cube_network_config", { allow_internet_access: false }],
    ["r_limit.no_proc", { container_overrides: { r_limit: { no_proc: 10 } } }],
    ["cube_network_config.rules", { cube_network_config: { rules: [{ name: "a" }] } }],
    [
      "probe.probe_handler.exec",
      { container_overrides: { probe: { probe_handler: { exec: { command: ["a"] } } } } },
    ],
    [
      "http_get.scheme must be http",
      {
        container_overrides: {
          probe: { probe_handler: { http_get: { path: "/", port: 1, scheme: "HTTPS" } } },
        },
      },
    ],
    [
      "probe.probe_handler.http_get.port",
      {
        container_overrides: {
          probe: { probe_handler: { http_get: { path: "/", port: 70_000 } } },
        },
      },
    ],
    [
      "volume_mounts[0].host_path",
      { container_overrides: { volume_mounts: [{ host_path: "/a" }] } },
    ],
    ["exposed_ports[0]", { exposed_ports: [70_000] }],
  ])("is refused with 130400 for what it can't have: %s", async (name, more) => {
    const before = service.calls.length;
    const refused = await send("POST /cube/template/from-image", { ...image, ...more });
    expect([refused.status, refused.code]).toEqual([200, 130_400]);
    expect(refused.message).toContain(name);
    expect(service.calls.length).toBe(before);
  });

  it("may come as a form, but not with an agent for the image", async () => {
    const send = (agent?: number) => {
      const form = new FormData();
      form.set("request", JSON.stringify(image));
      if (agent !== undefined) form.set("envd", new Blob([new Uint8Array(agent)]), "envd");
      const url = "http://localhost/cube/template/from-image";
      const headers = { host: "localhost" };
      const request = new Request(url, { method: "POST", body: form, headers });
      return cubeClient(async () => fixture.app.fetch(request))("POST /");
    };
    expect((await send()).code).toBe(200);
    expect(called()?.argument).toMatchObject({ source_image_ref: image.source_image_ref });
    for (const size of [10, 2_000_000]) {
      const refused = await send(size);
      expect([refused.code, refused.message]).toEqual([
        130_400,
        expect.stringContaining("envd can't be sent"),
      ]);
    }
  });
});

it("has its id in the response as it was sent, also in a query", async () => {
  const made = await send("POST /cube/template/from-image", { ...image, requestID: "my build #1" });
  expect(made.body["requestID"]).toBe("my build #1");
  expect(called()?.argument).toMatchObject({ request_id: "my build #1" });
  expect((await send("GET /cube/snapshot?request_id=q-1")).body["requestID"]).toBe("q-1");
});

it("deletes a template that is still being built only with force", async () => {
  await send("DELETE /cube/template", { RequestID: "r", template_id: "tpl-x", force: true });
  expect(called()).toMatchObject({
    name: "deleteTemplate",
    argument: { id: "tpl-x", force: true },
  });
});

describe("a request for a sandbox", () => {
  const sandbox = {
    requestID: "r-2",
    timeout: 60,
    volumes: [{ name: "w", volume_source: { empty_dir: { size_limit: "1Gi", medium: 0 } } }],
    containers: [
      {
        name: "main",
        image: { image: "rfs-1", storage_media: "ext4" },
        probe: { probe_handler: { tcp_socket: { port: 80 } }, period_ms: 100 },
        volume_mounts: [{ name: "w", container_path: "/" }],
      },
    ],
    annotations: { "cube.master.appsnapshot.template.id": TPL },
    exposed_ports: [80, 8080],
    cube_network_config: { allowInternetAccess: true },
  };

  it("becomes a template with its containers, volumes and ports", async () => {
    const made = await send("POST /cube/template", sandbox);
    expect(made.code).toBe(200);
    expect(made.body).toMatchObject({
      version: "v2",
      status: "READY",
      replicas: [{ phase: "READY" }],
    });
    expect(called()?.argument).toEqual({
      request_id: "r-2",
      volumes: [{ name: "w", empty_dir: { size_limit: "1Gi", medium: 0 } }],
      containers: [
        {
          name: "main",
          image: { image: "rfs-1", storage_media: "ext4" },
          probe: {
            port: 80,
            timeout_ms: 30_000,
            period_ms: 100,
            success_threshold: 1,
            failure_threshold: 60,
          },
          volume_mounts: [{ name: "w", mount_path: "/" }],
        },
      ],
      annotations: { "cube.master.appsnapshot.template.id": TPL, "com.exposed_ports": "80:8080" },
      cube_network_config: { allow_internet_access: true },
    });
  });

  it("is refused for a volume that would be missing, and without its id", async () => {
    const source = { host_dir_volumes: { path: "/srv" } };
    const volumes = [{ name: "w", volume_source: source }];
    const refused = await send("POST /cube/template", { ...sandbox, volumes });
    expect(refused.code).toBe(130_400);
    expect(refused.message).toContain("volumes[0].volume_source.host_dir_volumes");
    const nameless = await send("POST /cube/template", { ...sandbox, requestID: undefined });
    expect([nameless.code, nameless.message]).toEqual([130_400, "requestID is required"]);
  });

  it("comes with a commit, which responds with the new template and its build", async () => {
    const create_request = { ...sandbox, requestID: "other" };
    const body = { requestID: "r-3", sandbox_id: "sb-1", template_id: "tpl-x", create_request };
    const made = await send("POST /cube/sandbox/commit", body);
    expect(made.body).toMatchObject({ template_id: TPL, build_id: service.jobs.at(-1)?.job_id });
    expect(called()?.argument).toMatchObject({
      request_id: "r-3",
      sandbox_id: "sb-1",
      create_request: { containers: [{ probe: { port: 80 } }] },
    });
    for (const name of ["requestID", "sandbox_id"]) {
      const refused = await send("POST /cube/sandbox/commit", { ...body, [name]: "" });
      expect([refused.code, refused.message]).toEqual([130_400, `${name} is required`]);
    }
  });

  it("is shown merged with its template's, in the form in which it was sent", async () => {
    const { code, body } = await send("POST /cube/sandbox/preview", sandbox);
    expect(code).toBe(200);
    const { exposed_ports: _ports, timeout: _timeout, ...same } = sandbox;
    expect(body["api_request"]).toMatchObject({
      ...same,
      annotations: { "com.exposed_ports": "80:8080" },
    });
    expect(body["merged_request"]).toMatchObject({ containers: [{ name: "main" }] });
    expect(body["cubelet_request"]).toMatchObject({
      exposed_ports: [80, 8080],
      containers: [{ resources: { cpu: "2000m", mem: "2000Mi" } }],
    });
    const nobody = await send("POST /cube/sandbox/preview", { requestID: "r" });
    expect([nobody.code, nobody.message]).toEqual([130_400, "template_id is required"]);
    const unknown = { annotations: { "cube.master.appsnapshot.template.id": "tpl-none" } };
    expect((await send("POST /cube/sandbox/preview", unknown)).code).toBe(130_404);
  });
});

describe("an error", () => {
  const request = { requestID: "r", template_id: TPL, sandbox_id: "sb-1", snapshot_id: "snap-1" };
  it.each<[string, ErrorCode, number]>([
    ["POST /cube/template/from-image", "no_template_nodes", 130_400],
    ["POST /cube/template/from-image", "no_quorum", 130_594],
    ["POST /cube/template/redo", "template_not_found", 130_400],
    ["POST /cube/template/redo", "template_attempt_in_progress", 130_400],
    ["POST /cube/template", "template_already_exists", 130_400],
    ["POST /cube/template", "guest_boot_failed", 130_593],
    ["POST /cube/sandbox/commit", "request_id_conflict", 130_400],
    ["POST /cube/sandbox/commit", "sandbox_not_found", 130_404],
    ["DELETE /cube/template", "template_in_use", 130_409],
    ["DELETE /cube/template", "template_not_found", 130_404],
    ["DELETE /cube/template", "catalog_unavailable", 130_594],
    ["PUT /cube/template/web/alias", "name_taken", 130_409],
    ["POST /cube/snapshot", "snapshot_operation_in_progress", 130_409],
    ["POST /cube/snapshot", "peer_unreachable", 130_596],
    ["POST /cube/snapshot", "disk_space_low", 130_597],
    ["POST /cube/sandbox/sb-1/rollback", "snapshot_foreign", 130_409],
    ["DELETE /cube/snapshot/snap-1", "snapshot_in_use", 130_409],
  ])("of %s, %s, has the code %i", async (route, error, code) => {
    service.failWith = new AppError(error, "because");
    const body = route.endsWith("/from-image") ? image : request;
    const refused = await send(route, body);
    expect(refused).toMatchObject({ status: 200, code, message: "because" });
    // Two conflicts have one code, and different reasons.
    expect(refused.body["ret"]).toMatchObject({ error_code: error });
  });

  it("of the compat routes has the code -1, unless the request is wrong", async () => {
    const adopt = { action: "adopt_baseline", template_id: TPL };
    service.failWith = new Error("disk");
    expect((await send("POST /cube/template/compat", adopt)).code).toBe(-1);
    const wrong = await send("POST /cube/template/compat", { action: "forget" });
    expect([wrong.code, wrong.message]).toEqual([130_400, "unsupported template compat action"]);
    expect((await send("POST /cube/template/compat", { action: "rescan" })).code).toBe(130_400);
  });

  it("hides what the client must not see, and is in log and audit trail", async () => {
    service.failWith = new Error("secret path");
    const refused = await send("DELETE /cube/template", request);
    expect([refused.code, refused.message]).toEqual([130_593, "internal error"]);
    expect(fixture.logs.findLast(({ level }) => level === "error")?.fields["error"]).toContain(
      "secret path",
    );
    expect(fixture.audit.at(-1)).toMatchObject({
      action: "DELETE /cube/template",
      request_id: "r",
      result: "internal",
      subject: TPL,
    });
  });

  it("of a route that is not served is a real 404, and the log names the client", async () => {
    const agent = { "user-agent": "old-script/1" };
    const unknown = await send("POST /cube/sandbox/list", undefined, agent);
    expect([unknown.status, unknown.body["ret"]]).toEqual([404, undefined]);
    const warned = fixture.logs.findLast(({ level }) => level === "warn");
    expect(warned?.fields).toMatchObject({ client: "old-script/1", path: "/cube/sandbox/list" });
  });
});

describe("a download", () => {
  const path = "GET /cube/template/artifact/download?artifact_id=";

  it("has the bytes for the token in the address or in the header", async () => {
    const header = { "x-cube-artifact-token": "the-token" };
    for (const got of [
      await send(`${path}rfs-1&token=the-token`),
      await send(`${path}rfs-1`, undefined, header),
    ]) {
      expect(got.status).toBe(200);
      expect(Object.fromEntries(got.headers)).toMatchObject({
        "content-type": "application/octet-stream",
        "content-length": "1000",
        "x-cube-artifact-id": "rfs-1",
      });
    }
    const part = await send(`${path}rfs-1&token=the-token`, undefined, { range: "bytes=0-9" });
    expect([part.status, part.headers.get("content-range")]).toEqual([206, "bytes 0-9/1000"]);
    const head = await send(`${path.replace("GET", "HEAD")}rfs-1&token=the-token`);
    expect([head.status, head.headers.get("content-length")]).toEqual([200, "1000"]);
  });

  it("that fails has a real status, so that no host takes the error for the file", async () => {
    const outcome = async (rest: string) => {
      const { status, code } = await send(`${path}${rest}`);
      return [status, code];
    };
    expect(await outcome("")).toEqual([400, 130_400]);
    expect(await outcome("none&token=x")).toEqual([404, 130_404]);
    expect(await outcome("rfs-1&token=x")).toEqual([401, 130_401]);
    service.artifacts.push(anArtifact({ artifact_id: "rfs-b", status: "BUILDING" }));
    expect(await outcome("rfs-b&token=the-token")).toEqual([409, 130_409]);
    service.failWith = new AppError("artifact_source_missing");
    expect(await outcome("rfs-1&token=the-token")).toEqual([410, 130_404]);
    service.failWith = new Error("disk");
    expect(await outcome("rfs-1&token=the-token")).toEqual([500, 130_593]);
  });

  it("of the CA finds the operator's file, and nothing else", async () => {
    const found = await send("GET /cube/ca/cube-root-ca.crt");
    expect([found.status, found.body["text"]]).toEqual([200, CA.pem]);
    expect((await send("GET /cube/ca/other.crt")).status).toBe(404);
    const without = createClient(httpFixture());
    expect((await without("GET /cube/ca/cube-root-ca.crt")).status).toBe(404);
  });
});

it("needs a token as everywhere, which may be in X-API-Key", async () => {
  const guarded = httpFixture({ auth: { tokens: [{ name: "ci", sha256: tokenHash("right") }] } });
  const guardedRequest = createClient(guarded);
  const refused = await guardedRequest("POST /cube/template/from-image", image);
  expect([refused.status, refused.code]).toEqual([200, 130_401]);
  expect(guarded.audit.at(-1)).toMatchObject({ result: "unauthorized" });
  for (const [name, value] of [
    ["authorization", "Bearer right"],
    ["x-api-key", "right"],
  ] as const) {
    const made = await guardedRequest("POST /cube/template/from-image", image, { [name]: value });
    expect(made.code).toBe(200);
    expect(guarded.audit.at(-1)).toMatchObject({
      action: "POST /cube/template/from-image",
      actor: "token:ci",
      result: "ok",
    });
  }
  expect((await guardedRequest("GET /cube/template")).code).toBe(130_401);
});

it("numbers of a job are whole, and a failed one says why", async () => {
  const more = {
    status: "FAILED",
    progress: 30.4,
    pull_speed_bps: 12.7,
    operation: "BUILD",
  } as const;
  service.jobs.push(aJob({ job_id: "job-odd", ...more }));
  const { body } = await send("GET /cube/template/from-image?job_id=job-odd");
  expect(body["job"]).toMatchObject({
    progress: 30,
    pull_speed_bps: 13,
    operation: "CREATE",
    error_message: "the job has failed",
  });
});
