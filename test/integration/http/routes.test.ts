import { Readable } from "node:stream";
import { afterEach, beforeEach, describe, expect, it } from "vitest";
import { Pool } from "undici";
import { listen, type Listening } from "../../../src/daemon/http/server/server.ts";
import { openApiDocument } from "../../../src/daemon/http/v1/openapi.ts";
import { AppError, LIMITS } from "../../../src/domain/index.ts";
import { anArtifact, SHA } from "../../support/fake-http-service.ts";
import { httpFixture, tokenHash, type HttpFixture } from "../../support/http-app.ts";

const TPL = "tpl-000000000000000000000001";

interface Body extends Record<string, unknown> {
  items: Body[];
  errors: { pointer: string; detail: string }[];
  create_request: Body;
  code: string;
  detail: string;
  job_id: string;
}

interface ApiResponse {
  status: number;
  headers: Record<string, string | string[] | undefined>;
  text: string;
  json: Body;
}

interface RequestOptions {
  method?: "GET" | "HEAD" | "POST" | "DELETE" | "PUT";
  body?: unknown;
  raw?: string;
  headers?: Record<string, string>;
}

let fixture: HttpFixture;
let server: Listening;
let pool: Pool;

async function serve(over: Parameters<typeof httpFixture>[0] = {}): Promise<void> {
  fixture = httpFixture(over);
  const { log, clock } = fixture.deps;
  server = await listen({ app: fixture.app, host: "127.0.0.1", port: 0, log, clock });
  pool = new Pool(server.url);
}

async function request(
  path: string,
  { method, body, raw, headers = {} }: RequestOptions = {},
): Promise<ApiResponse> {
  const text = raw ?? (body === undefined ? undefined : JSON.stringify(body));
  const response = await pool.request({
    path,
    method: method ?? (text === undefined ? "GET" : "POST"),
    headers: { ...(text === undefined ? {} : { "content-type": "application/json" }), ...headers },
    body: text,
  });
  const bytes = Buffer.from(await response.body.arrayBuffer());
  const type = String(response.headers["content-type"] ?? "");
  return {
    status: response.statusCode,
    headers: response.headers,
    text: bytes.toString("latin1"),
    json:
      type.includes("json") && bytes.length > 0 ? JSON.parse(bytes.toString("utf8")) : undefined,
  };
}

const describeProblem = (response: ApiResponse): [number, string] => {
  expect(response.headers["content-type"]).toBe("application/problem+json");
  expect(response.json.status).toBe(response.status);
  expect(response.json.instance).toBe(response.headers["x-request-id"]);
  return [response.status, response.json.code];
};

beforeEach(() => serve());
afterEach(async () => {
  await pool.close();
  await server.close(1_000);
});

const createBody = { source_image_ref: "registry.example/web:1", writable_layer_size: "1Gi" };

describe("templates", () => {
  it("accepts an image with 202, Location and the job", async () => {
    const response = await request("/v1/templates/from-image", { body: createBody });
    expect(response.status).toBe(202);
    expect(response.headers["location"]).toBe(`/v1/jobs/${response.json.job_id}`);
    const call = fixture.service.calls.at(-1)!;
    expect(call.context?.requestId).toBe(response.headers["x-request-id"]);
    expect(call.context?.signal).toBeUndefined();
  });

  it("lists every invalid field of a create request with its JSON pointer", async () => {
    const response = await request("/v1/templates/from-image", {
      body: {
        writable_layer_size: "1Gi",
        exposed_ports: [70_000],
        container_overrides: { envs: [{ key: "A", value: 1 }], "a/b": 1 },
        imagee: "x",
      },
    });
    expect(describeProblem(response)).toEqual([400, "invalid_request"]);
    const pointers = response.json.errors.map((one) => one.pointer);
    expect(new Set(pointers)).toEqual(
      new Set([
        "/source_image_ref",
        "/exposed_ports/0",
        "/container_overrides/envs/0/value",
        "/container_overrides/a~1b",
        "/imagee",
      ]),
    );
    expect(response.json.errors).toContainEqual({
      pointer: "/imagee",
      detail: "is not a known field",
    });
    expect(response.json.detail).toContain("source_image_ref is required");
  });

  it("accepts a redo with 202, Location and the job, and refuses an unknown mode", async () => {
    const path = `/v1/templates/${TPL}/redo`;
    const response = await request(path, { body: { redo_mode: "FAILED_ONLY" } });
    expect(response.status).toBe(202);
    expect(response.headers["location"]).toBe(`/v1/jobs/${response.json.job_id}`);
    const wrong = await request(path, { body: { redo_mode: "SOME" } });
    expect(describeProblem(wrong)).toEqual([400, "invalid_request"]);
    expect(wrong.json.errors.map((one) => one.pointer)).toEqual(["/redo_mode"]);
  });

  it("lists with filters and pages", async () => {
    const all = await request("/v1/templates?limit=1&status=READY");
    expect(all.json.items.map((one) => one.template_id)).toEqual([TPL]);
    expect((await request("/v1/templates?status=FAILED")).json.items).toEqual([]);
    const bad = await request("/v1/templates?limit=0&colour=red");
    expect(describeProblem(bad)).toEqual([400, "invalid_request"]);
    expect(bad.json.errors.map((one) => one.pointer)).toEqual(["/limit", "/colour"]);
  });

  it("returns 404 with its own code for an unknown template", async () => {
    for (const path of ["", "/request", "/replicas", "/kind"]) {
      expect(describeProblem(await request(`/v1/templates/tpl-none${path}`))).toEqual([
        404,
        "template_not_found",
      ]);
    }
  });

  it("returns the command's conflict, and passes force to the command", async () => {
    fixture.service.failWith = new AppError("template_in_use", "template is used by 2 sandboxes");
    const path = `/v1/templates/${TPL}?force=true`;
    const refused = await request(path, { method: "DELETE" });
    expect(describeProblem(refused)).toEqual([409, "template_in_use"]);
    expect(refused.json.detail).toBe("template is used by 2 sandboxes");
    expect(fixture.service.calls.at(-1)?.argument).toEqual({ id: TPL, force: true });
    fixture.service.templates.push({ ...fixture.service.templates[0]!, template_id: "tpl-2" });
    expect((await request("/v1/templates/tpl-2", { method: "DELETE" })).json.template_id).toBe(
      "tpl-2",
    );
  });
});

describe("artifacts", () => {
  const content = "/v1/artifacts/rfs-1/content";
  const token = { "x-cube-artifact-token": "the-token" };

  it("serves all bytes with length, tag and id", async () => {
    const response = await request(`${content}?token=the-token`);
    expect(response.status).toBe(200);
    expect(Buffer.from(response.text, "latin1")).toEqual(Buffer.from(fixture.service.bytes));
    expect(response.headers).toMatchObject({
      "content-length": "1000",
      "content-type": "application/octet-stream",
      "accept-ranges": "bytes",
      etag: `"${SHA}"`,
      "x-cube-artifact-id": "rfs-1",
    });
  });

  it("responds to HEAD with the same headers, without opening the file", async () => {
    const before = fixture.service.calls.length;
    const response = await request(content, { method: "HEAD", headers: token });
    expect([response.status, response.headers["content-length"], response.text]).toEqual([
      200,
      "1000",
      "",
    ]);
    expect(fixture.service.calls.length).toBe(before);
  });

  it.each([
    ["bytes=0-9", 0, 9],
    ["bytes=990-", 990, 999],
    ["bytes=-5", 995, 999],
    ["bytes=150-5000", 150, 999],
  ])("serves the range %s", async (range, start, end) => {
    const response = await request(content, { headers: { ...token, range } });
    expect(response.status).toBe(206);
    expect(response.headers["content-range"]).toBe(`bytes ${start}-${end}/1000`);
    expect(response.headers["content-length"]).toBe(String(end - start + 1));
    const expected = fixture.service.bytes.subarray(start, end + 1);
    expect(Buffer.from(response.text, "latin1")).toEqual(Buffer.from(expected));
  });

  it("refuses a range past the end with 416 and the size", async () => {
    const response = await request(content, { headers: { ...token, range: "bytes=1000-" } });
    expect(describeProblem(response)).toEqual([416, "range_not_satisfiable"]);
    expect(response.headers["content-range"]).toBe("bytes */1000");
  });

  it("ignores several ranges, and a range whose If-Range does not match", async () => {
    const several = await request(content, { headers: { ...token, range: "bytes=0-1,4-5" } });
    expect([several.status, several.text.length]).toEqual([200, 1_000]);
    const other = { ...token, range: "bytes=0-1", "if-range": '"other"' };
    expect((await request(content, { headers: other })).status).toBe(200);
    const same = { ...token, range: "bytes=0-1", "if-range": `"${SHA}"` };
    expect((await request(content, { headers: same })).status).toBe(206);
  });

  it("returns 304 to a client that has the bytes", async () => {
    const response = await request(content, { headers: { ...token, "if-none-match": `"${SHA}"` } });
    expect([response.status, response.text]).toEqual([304, ""]);
  });

  it("has its own status code for a wrong token, a missing artifact and a missing file", async () => {
    expect(describeProblem(await request(`${content}?token=x`))).toEqual([
      401,
      "artifact_token_invalid",
    ]);
    expect(describeProblem(await request("/v1/artifacts/none/content"))).toEqual([
      404,
      "artifact_not_found",
    ]);
    fixture.service.failWith = new AppError("artifact_source_missing");
    const gone = await request(content, { headers: token });
    expect(describeProblem(gone)).toEqual([410, "artifact_source_missing"]);
    fixture.service.failWith = new Error("disk");
    expect(describeProblem(await request(content, { headers: token }))).toEqual([500, "internal"]);
    fixture.service.artifacts.push(anArtifact({ artifact_id: "rfs-b", status: "BUILDING" }));
    const early = await request("/v1/artifacts/rfs-b/content", { headers: token });
    expect(describeProblem(early)).toEqual([409, "artifact_not_ready"]);
  });

  it("lists, shows, and returns the token only on request", async () => {
    expect((await request("/v1/artifacts")).json.items[0]?.artifact_id).toBe("rfs-1");
    expect((await request("/v1/artifacts/rfs-1")).json.download_token).toBeUndefined();
    const view = await request("/v1/artifacts/rfs-1?include_token=true");
    expect(view.json.download_token).toBe("the-token");
  });
});

describe("resolve, sandboxes, runtime refs", () => {
  it("resolves and keeps unknown fields of the request", async () => {
    const response = await request("/v1/resolve", { body: { template_id: TPL, extra: { a: 1 } } });
    expect(response.status).toBe(200);
    expect(response.json).toMatchObject({ template_id: TPL, request: { extra: { a: 1 } } });
    expect(response.headers).toMatchObject({
      "x-content-type-options": "nosniff",
      "cache-control": "no-store",
    });
  });

  it("returns resolve's errors as problems with the request id", async () => {
    expect(describeProblem(await request("/v1/resolve", { body: { template_id: "x" } }))).toEqual([
      404,
      "template_not_found",
    ]);
    expect(describeProblem(await request("/v1/resolve", { body: { template_id: 5 } }))).toEqual([
      400,
      "invalid_request",
    ]);
    fixture.service.failWith = new AppError("template_stale_needs_redo", "stale", {
      meta: { nodes: ["node-a"] },
    });
    const stale = await request("/v1/resolve", { body: { template_id: TPL } });
    expect(describeProblem(stale)).toEqual([409, "template_stale_needs_redo"]);
    expect(stale.json.nodes).toEqual(["node-a"]);
  });

  it("runs, shows and ends a sandbox", async () => {
    const made = await request("/v1/sandboxes", { body: { template_id: TPL, sandbox_id: "s1" } });
    expect([made.status, made.headers["location"]]).toEqual([201, "/v1/sandboxes/s1"]);
    expect((await request("/v1/sandboxes")).json.items.length).toBe(2);
    expect((await request("/v1/sandboxes/s1")).json.status).toBe("RUNNING");
    const gone = await request("/v1/sandboxes/s1", { method: "DELETE" });
    expect([gone.status, gone.text]).toEqual([204, ""]);
    expect(describeProblem(await request("/v1/sandboxes/s1"))).toEqual([404, "sandbox_not_found"]);
  });

  it("accepts a runtime's report, or why its scan failed, and nothing else", async () => {
    const path = "/v1/nodes/self/runtime-refs";
    const observed = { observed: [{ snapshot_id: TPL, sandbox_id: "outside-2" }] };
    expect((await request(path, { method: "PUT", body: observed })).status).toBe(204);
    expect(fixture.service.calls.at(-1)).toMatchObject({
      name: "observeRuntimeRefs",
      argument: observed,
    });
    const failed = { error: "cannot list" };
    expect((await request(path, { method: "PUT", body: failed })).status).toBe(204);
    expect(describeProblem(await request(path, { method: "PUT", body: {} }))).toEqual([
      400,
      "invalid_request",
    ]);
  });
});

describe("operations", () => {
  it("responds to probes with one word, and with lines on request", async () => {
    expect((await request("/healthz")).json).toEqual({ status: "ok" });
    expect((await request("/readyz?verbose")).text).toBe("[+]catalog ok\nok\n");
  });

  it("labels metrics by route pattern, never by id", async () => {
    await request("/v1/some-unknown-path");
    await request("/v1/jobs/job-1");
    await request(`/v1/templates/${TPL}`);
    await request("/v1/resolve", { body: { template_id: TPL } });
    const { text } = await request("/metrics");
    expect(text).toMatch(
      /_http_requests_total\{route="\/v1\/jobs\/\{id\}",method="GET",status="200"\}/,
    );
    expect(text).toContain('route="unmatched"');
    expect(text).toContain('route="/v1/resolve",method="POST",status="200"');
    expect(text).not.toContain(TPL);
  });

  it("redirects the root to the page", async () => {
    const response = await request("/");
    expect([response.status, response.headers["location"]]).toEqual([302, "/ui/"]);
  });

  it("serves the OpenAPI document that the routes generate", async () => {
    const response = await request("/v1/openapi.json");
    expect(response.json).toEqual(JSON.parse(JSON.stringify(openApiDocument("0.1.0"))));
  });

  it("responds to an unknown path with 404 and a wrong method with 405 and Allow", async () => {
    expect(describeProblem(await request("/v1/nothing"))).toEqual([404, "not_found"]);
    const wrong = await request("/v1/templates/x", { method: "PUT" });
    expect(describeProblem(wrong)).toEqual([405, "method_not_allowed"]);
    expect(wrong.headers["allow"]).toBe("DELETE, GET, HEAD");
    expect((await request("/v1/resolve")).headers["allow"]).toBe("POST");
  });
});

function* pieces(bytes: number): Generator<Buffer> {
  for (let sent = 0; sent < bytes; sent += 65_536) yield Buffer.alloc(65_536, 120);
}

describe("bodies", () => {
  it("refuses anything but JSON, without quoting it", async () => {
    const raw = '{"registry_password": hunter2}';
    const response = await request("/v1/templates/from-image", { raw });
    expect(describeProblem(response)).toEqual([400, "invalid_request"]);
    expect(response.json.detail).toContain("not well-formed JSON");
    expect(response.text).not.toContain("hunter2");
    const type = { "content-type": "text/plain" };
    const other = await request("/v1/templates/from-image", { raw: "{}", headers: type });
    expect(describeProblem(other)).toEqual([415, "unsupported_media_type"]);
  });

  it.each(["/v1/templates/from-image", "/v1/resolve"])(
    "refuses too large a body on %s, declared or not",
    async (path) => {
      const raw = "x".repeat(LIMITS.requestBodyBytes + 1);
      expect(describeProblem(await request(path, { raw }))).toEqual([413, "payload_too_large"]);
      const chunked = await pool.request({
        path,
        method: "POST",
        headers: { "content-type": "application/json" },
        body: Readable.from(pieces(raw.length)),
      });
      expect(chunked.statusCode).toBe(413);
      await chunked.body.dump();
    },
  );

  it("reads a chunked body within the size limit", async () => {
    const response = await pool.request({
      path: "/v1/resolve",
      method: "POST",
      headers: { "content-type": "application/json" },
      body: Readable.from([Buffer.from('{"template_id":'), Buffer.from(`"${TPL}"}`)]),
    });
    expect(response.statusCode).toBe(200);
    await response.body.dump();
  });

  it("keeps a registry password out of logs, audit rows and responses", async () => {
    fixture.service.failWith = new Error("boom");
    const body = { ...createBody, registry_username: "u", registry_password: "s3cr3t-pw" };
    const response = await request("/v1/templates/from-image", {
      body,
      headers: { "idempotency-key": "pw" },
    });
    expect(describeProblem(response)).toEqual([500, "internal"]);
    const written = JSON.stringify([fixture.logs, fixture.audit, response.text]);
    expect(written).not.toContain("s3cr3t-pw");
  });

  it("hides the cause of an internal error and logs its chain", async () => {
    fixture.service.failWith = new Error("outer", { cause: new Error("inner detail") });
    const response = await request("/v1/resolve", { body: {} });
    expect(response.json.detail).toBe("internal error");
    const logged = fixture.logs.findLast((record) => record.level === "error");
    expect(logged?.fields["error"]).toContain("inner detail");
    expect(logged?.fields["request_id"]).toBe(response.json.instance);
  });
});

describe("request id, host, origin, audit", () => {
  it("keeps a valid request id and replaces others", async () => {
    const kept = await request("/v1/jobs", { headers: { "x-request-id": "abc-1" } });
    expect(kept.headers["x-request-id"]).toBe("abc-1");
    const made = await request("/v1/jobs", { headers: { "x-request-id": "a b<script>" } });
    expect(made.headers["x-request-id"]).toMatch(/^[0-9a-f-]{36}$/);
  });

  it.each(["evil.example", "127.0.0.1.evil.example", "localhost.evil.example:80"])(
    "refuses the Host %s on every door of the API",
    async (host) => {
      const headers = { host };
      expect(describeProblem(await request("/v1/jobs", { headers }))).toEqual([
        421,
        "host_not_allowed",
      ]);
      const body = { template_id: TPL };
      expect((await request("/v1/resolve", { body, headers })).status).toBe(421);
    },
  );

  it.each(["localhost:1", "[::1]:7330", "10.0.0.1", "CP1.example:7330"])(
    "takes the Host %s",
    async (host) => expect((await request("/v1/jobs", { headers: { host } })).status).toBe(200),
  );

  it("refuses changes from pages of other sites", async () => {
    const path = "/v1/jobs/job-1/cancel";
    const foreign: Record<string, string>[] = [
      { "sec-fetch-site": "cross-site" },
      { origin: "http://evil.example" },
    ];
    for (const headers of foreign) {
      expect(describeProblem(await request(path, { method: "POST", headers }))).toEqual([
        403,
        "forbidden",
      ]);
    }
    const own = { "sec-fetch-site": "same-origin", origin: server.url };
    expect((await request(path, { method: "POST", headers: own })).status).toBe(202);
  });

  it("writes an audit row for each change, also a refused one, but not for reads", async () => {
    const before = fixture.audit.length;
    await request("/v1/jobs");
    await request("/v1/resolve", { body: { template_id: TPL } });
    const done = await request("/v1/templates/from-image", { body: createBody });
    await request("/v1/templates/none", { method: "DELETE" });
    expect(fixture.audit.slice(before)).toMatchObject([
      {
        action: "POST /v1/templates/from-image",
        actor: "anonymous",
        subject: done.json.job_id,
        result: "ok",
        details: { from: "127.0.0.1", status: 202 },
        request_id: done.headers["x-request-id"],
      },
      { action: "DELETE /v1/templates/{id}", subject: "none", result: "template_not_found" },
    ]);
  });
});

describe("Idempotency-Key", () => {
  const post = (key: string, body: unknown) =>
    request("/v1/templates/from-image", { body, headers: { "idempotency-key": key } });
  const made = () => fixture.service.calls.filter((call) => call.name === "createFromImage").length;

  it("replays the first response, and the command runs once", async () => {
    const before = made();
    const first = await post("k1", createBody);
    const reordered = { writable_layer_size: "1Gi", source_image_ref: createBody.source_image_ref };
    const again = await post("k1", reordered);
    expect(again.headers["idempotency-replayed"]).toBe("true");
    expect([again.status, again.json, again.headers["location"]]).toEqual([
      202,
      first.json,
      first.headers["location"],
    ]);
    expect(made()).toBe(before + 1);
  });

  it("refuses the key with another body", async () => {
    await post("k2", createBody);
    const other = await post("k2", { ...createBody, display_name: "other" });
    expect(describeProblem(other)).toEqual([422, "idempotency_mismatch"]);
  });

  it("forgets the key of a failed request", async () => {
    fixture.service.failWith = new AppError("no_template_nodes");
    expect((await post("k3", createBody)).status).toBe(409);
    expect(fixture.idempotencyKeys()).not.toContain("k3");
    expect((await post("k3", createBody)).status).toBe(202);
  });

  it("replays a deletion's 204", async () => {
    fixture.service.sandboxes.push({ ...fixture.service.sandboxes[0]!, sandbox_id: "sb-del" });
    const headers = { "idempotency-key": "k4" };
    const first = await request("/v1/sandboxes/sb-del", { method: "DELETE", headers });
    const again = await request("/v1/sandboxes/sb-del", { method: "DELETE", headers });
    expect([first.status, again.status]).toEqual([204, 204]);
    expect(again.headers["idempotency-replayed"]).toBe("true");
  });
});

describe("Prefer: wait", () => {
  it("delays the response until the job ends", async () => {
    const before = fixture.service.jobs.length;
    const held = request("/v1/templates/from-image", {
      body: createBody,
      headers: { prefer: "wait=60" },
    });
    await expect.poll(() => fixture.service.jobs.length).toBe(before + 1);
    await expect.poll(() => fixture.service.listeners()).toBeGreaterThan(0);
    fixture.service.updateJob(fixture.service.jobs.at(-1)!.job_id, { status: "READY" });
    const response = await held;
    expect([response.status, response.json.status]).toEqual([200, "READY"]);
    expect(response.headers["preference-applied"]).toBe("wait=60");
    expect(response.headers["location"]).toBe(`/v1/jobs/${response.json.job_id}`);
    expect(fixture.service.listeners()).toBe(0);
  });

  it("returns 202 after the timeout", async () => {
    const response = await request("/v1/templates/from-image", {
      body: createBody,
      headers: { prefer: "respond-async, wait=0" },
    });
    expect([response.status, response.json.status]).toEqual([202, "PENDING"]);
  });
});

describe("with tokens configured", () => {
  const auth = { tokens: [{ name: "ci", sha256: tokenHash("tc_right") }] };
  const cancel = (headers: Record<string, string>) =>
    request("/v1/jobs/job-1/cancel", { method: "POST", headers });

  it("requires a token over TCP, also for reads and resolve", async () => {
    await pool.close();
    await server.close(1_000);
    await serve({ auth });
    const resolve = { body: { template_id: TPL } };
    expect((await request("/v1/jobs")).status).toBe(401);
    expect((await request("/v1/resolve", resolve)).status).toBe(401);
    const headers = { authorization: "Bearer tc_right" };
    expect((await request("/v1/resolve", { ...resolve, headers })).status).toBe(200);
    const without = await cancel({});
    expect(describeProblem(without)).toEqual([401, "unauthorized"]);
    expect(without.headers["www-authenticate"]).toContain("Bearer");
    expect(describeProblem(await cancel({ authorization: "Bearer tc_wrong" }))).toEqual([
      401,
      "unauthorized",
    ]);
    expect((await cancel({ authorization: "Bearer tc_right" })).status).toBe(202);
    expect(fixture.audit.at(-1)?.actor).toBe("token:ci");
    expect(fixture.audit.at(-2)).toMatchObject({ result: "unauthorized" });
    const hidden = await request("/v1/artifacts/rfs-1?include_token=true");
    expect(describeProblem(hidden)).toEqual([401, "unauthorized"]);
    const content = "/v1/artifacts/rfs-1/content";
    expect(describeProblem(await request(content))).toEqual([401, "artifact_token_invalid"]);
    expect((await request(content, { headers })).status).toBe(200);
  });
});
