/** Three daemons send the spans of their jobs and sandboxes to one collector. */
import { randomBytes } from "node:crypto";
import { mkdtemp, rm, writeFile } from "node:fs/promises";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { afterAll, afterEach, beforeAll, describe, expect, it } from "vitest";
import { assembleOciLayout } from "../../scripts/lib/oci-layout.mjs";
import type { ClusterState } from "../support/cluster.ts";
import { Collector } from "../support/collector.ts";
import { TestDaemon, waitFor, type Job, type Row } from "../support/daemon.ts";
import { gatedDriver } from "../support/exec-driver.ts";

const NAMES = ["a", "b", "c"];
const CALLER = "00f067aa0ba902b7";
const SECRET = "never-in-a-span";
const JOB = "POST /v1/templates/from-image > job CREATE";

let dir: string;
let collector: Collector;
const nodes = new Map<unknown, TestDaemon>();
const node = (name: unknown) => nodes.get(name)!;

const readSent = () => Buffer.concat(collector.requests.map(({ body }) => body)).toString();

async function waitForHealth(): Promise<void> {
  const isWhole = async (one: TestDaemon) => {
    const { quorum } = (await one.get("/v1/cluster")) as ClusterState;
    const healthy = (await one.items("/v1/nodes")).filter((fact) => fact["healthy"] === true);
    return quorum.voters.length === 3 && !quorum.changing && healthy.length === 3;
  };
  for (const one of nodes.values()) await waitFor("three", () => isWhole(one).catch(() => false));
}

beforeAll(async () => {
  dir = await mkdtemp(join(tmpdir(), "tc-traces-"));
  collector = await Collector.start();
  const entries = [{ path: "data", type: "file" as const, content: randomBytes(10_000) }];
  await assembleOciLayout(join(dir, "image"), { layers: [{ entries }], tag: "demo" });
  const flags = ["--exec-driver", await gatedDriver(dir, join(dir, "gate"))];
  flags.push("--p2p-listen", "/ip4/127.0.0.1/tcp/0", "--node-id");
  for (const name of NAMES) {
    nodes.set(name, await TestDaemon.make("exec", [...flags, name], { env: collector.env }));
  }
  await Promise.all(NAMES.map((name) => node(name).start()));
  const { body } = await node("a").request("POST", "/v1/cluster/join-tokens", { uses: 2 });
  for (const name of ["b", "c"]) {
    await node(name).request("POST", "/v1/cluster/join", { token: body["token"] });
  }
  await waitForHealth();
  await waitFor("the span of a join token", () => readSent().includes("/v1/cluster/join-tokens"));
});
// No span may hold a value, a path or a token.
afterEach(() => {
  const sent = readSent();
  expect([SECRET, dir, "tcj1."].filter((text) => sent.includes(text))).toEqual([]);
});

afterAll(async () => {
  await Promise.all([...nodes.values()].map((one) => one.remove()));
  collector.stop();
  await rm(dir, { recursive: true, force: true });
});

/** Sends a request as a program that has a trace of its own. */
async function send(at: string, method: string, path: string, body?: Row) {
  const traceId = randomBytes(16).toString("hex");
  const headers = { traceparent: `00-${traceId}-${CALLER}-01`, "content-type": "application/json" };
  const options = { method, headers, body: JSON.stringify(body) };
  const text = await (await node(at).fetch(node(at).url, path, options)).text();
  return { traceId, body: JSON.parse(text || "{}") as Job };
}

const request = (more: Row = {}) => ({
  source_image_ref: `oci:${join(dir, "image")}:demo`,
  writable_layer_size: "64Mi",
  exposed_ports: [8080],
  container_overrides: { envs: [{ key: "KEY", value: SECRET }], resources: { mem: "128Mi" } },
  ...more,
});

const expectSpans = (traceId: unknown, paths: unknown[]) =>
  expect.poll(() => collector.paths(traceId)).toEqual(expect.arrayContaining(paths));

const stepsAt = (name: string) =>
  ["fetch", "wait", "boot", "snapshot"].map((step) => `${JOB} > replica > ${step} @${name}`);

describe("a job's trace", () => {
  it("continues the caller's, with each phase and every node's replica", async () => {
    const { traceId, body } = await send("a", "POST", "/v1/templates/from-image", request());
    expect(body["trace_id"]).toBe(traceId);
    const job = await node("b").ended(body.job_id);
    await expectSpans(traceId, NAMES.flatMap(stepsAt));
    const phases = (job["phases"] as Job[]).slice(0, -1).map(({ phase }) => phase);
    const traced = () =>
      collector.paths(traceId).flatMap((path) => /job CREATE > phase (\w+)/.exec(path)?.[1] ?? []);
    await expect.poll(traced).toEqual(phases.sort());
    expect(await collector.span(traceId, "POST /v1/templates/from-image")).toMatchObject({
      parentSpanId: CALLER,
      attributes: { "http.response.status_code": 202, "service.name": "templatecenter" },
    });
    const { stdout } = await node("b").cli(["job", "get", job.job_id]);
    expect(stdout).toMatch(new RegExp(`trace_id: +${traceId}`));
  });

  it("shows a failure by its code, and not by its message", async () => {
    const missing = request({ source_image_ref: `oci:${join(dir, SECRET)}:demo` });
    const job = await node("a").ended((await node("a").submit(missing)).job_id);
    expect(job.error_message).toContain(SECRET);
    const { status, attributes } = await collector.span(job["trace_id"], "job CREATE");
    expect([status, attributes["error.type"]]).toEqual([{ code: 2 }, job.error_code]);
  });
});

describe("a sandbox's trace", () => {
  let template_id: string;
  beforeAll(async () => {
    ({ template_id } = await node("a").submit(request({ distribution_scope: ["b"] })));
    for (const name of ["a", "b"]) {
      await waitFor("the template", async () => {
        const { body } = await node(name).request("GET", `/v1/templates/${template_id}`);
        return body["status"] === "READY" && (body["replicas"] as Job[])[0]?.status === "READY";
      });
    }
  });

  async function fetchPort(sandboxId: unknown, port: number): Promise<number> {
    const headers = { "e2b-sandbox-id": String(sandboxId), "e2b-sandbox-port": String(port) };
    const response = await node("c").fetch(node("c").url, `/note?${SECRET}`, { headers });
    await response.text();
    return response.status;
  }

  it("ends with its first response, and a rejected request does not count", async () => {
    const wanted = { template_id, env: { KEY: SECRET } };
    const { body } = await node("b").request("POST", "/v1/sandboxes", wanted);
    const { sandbox_id: id, trace_id: traceId } = body;
    for (const port of [9999, 8080, 8080]) {
      expect(await fetchPort(id, port)).toBe(port === 8080 ? 200 : 502);
    }
    expect((await node("b").cli(["sandbox", "info", String(id)])).stdout).toContain(traceId);

    const snapshot = await send("a", "POST", `/v1/sandboxes/${String(id)}/snapshots`, {});
    const taken = "POST /v1/sandboxes/{id}/snapshots > job SNAPSHOT_CREATE @b";
    await expectSpans(snapshot.traceId, [taken]);
    // A node sends its spans in order, so a second response would have arrived by now.
    expect(collector.paths(traceId)).toEqual([
      "POST /v1/sandboxes > sandbox start > first answer @b",
      "POST /v1/sandboxes > sandbox start > restore @b",
      "POST /v1/sandboxes > sandbox start @b",
      "POST /v1/sandboxes @b",
    ]);
    const { attributes } = await collector.span(traceId, "first answer");
    expect(attributes["templatecenter.port"]).toBe(8080);
  });

  it("follows requests of E2B's API that are forwarded to another node", async () => {
    const wanted = { templateID: template_id, timeout: 600, envVars: { KEY: SECRET } };
    const { traceId, body } = await send("a", "POST", "/e2b/sandboxes", wanted);
    expect(await fetchPort(body["sandboxID"], 8080)).toBe(200);
    await expectSpans(traceId, [
      "POST /e2b/sandboxes @a",
      "POST /e2b/sandboxes > scheduled start > sandbox start > first answer @b",
    ]);

    const route = "DELETE /e2b/sandboxes/{id}";
    const end = await send("c", "DELETE", `/e2b/sandboxes/${String(body["sandboxID"])}`);
    await expectSpans(end.traceId, [`${route} @c`, `${route} > ${route} @b`]);
    const both = collector.spans.filter((span) => span.traceId === end.traceId);
    expect(both.map((span) => span.attributes["http.response.status_code"])).toEqual([204, 204]);
  });
});

it("a job stays one trace when its leader is killed", async () => {
  await writeFile(join(dir, "gate"), "");
  const { job_id, trace_id, template_id } = await node("a").submit(request());
  await collector.span(trace_id, "POST /v1/templates/from-image");
  await collector.span(trace_id, "phase GENERATING_JSON");
  // The artifact must not die with the leader.
  await expect
    .poll(() => node("a").items(`/v1/templates/${template_id}/replicas`))
    .toMatchObject(NAMES.map(() => ({ phase: "SNAPSHOTTING" })));
  const leader = await waitFor(
    "its leader",
    async () => (await node("a").job(job_id))["worked_by"],
  );
  await node(leader).kill();
  await rm(join(dir, "gate"));
  const others = NAMES.filter((name) => name !== leader);
  const job = await node(others[0]).ended(job_id);
  expect(job).toMatchObject({ status: "READY", trace_id });
  const next = String(job["worked_by"]);
  await expectSpans(trace_id, [
    `${JOB} > phase PULLING @${String(leader)}`,
    `${JOB} > takeover @${next}`,
    `${JOB} > phase REGISTERING @${next}`,
    `${JOB} @${next}`,
    ...others.flatMap(stepsAt),
  ]);
  await node(leader).start();
  await waitForHealth();
});
