import { execFile } from "node:child_process";
import { createReadStream } from "node:fs";
import { mkdtemp, rm } from "node:fs/promises";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { buffer } from "node:stream/consumers";
import { promisify } from "node:util";
import { afterAll, beforeAll, describe, expect, it } from "vitest";
import { assembleDemoImage } from "../../scripts/lib/demo-image.mjs";
import { fetchSandbox } from "../support/fetch-sandbox.ts";
import {
  TestDaemon,
  frames,
  processesBelow,
  waitFor,
  type Job,
  type Row,
} from "../support/daemon.ts";
import { guestDaemon } from "../support/guest-daemon.ts";
import { leftovers } from "../support/leftovers.ts";
import { longTest } from "../support/long.ts";
import { startDockerRegistry, type DockerRegistry } from "../support/registry.ts";

const PHASES = [
  "PULLING",
  "UNPACKING",
  "BUILDING_EXT4",
  "GENERATING_JSON",
  "DISTRIBUTING",
  "CREATING_TEMPLATE",
  "SNAPSHOTTING",
  "REGISTERING",
  "READY",
];

let dir: string;
let registry: DockerRegistry;
let daemon: TestDaemon;
let first: Job;

const request = (more: Row = {}): Row => ({
  source_image_ref: `${registry.host}/demo:one`,
  writable_layer_size: "64Mi",
  exposed_ports: [8080],
  container_overrides: {
    resources: { cpu: "1000m", mem: "128Mi" },
    probe: { port: 8080, path: "/health" },
  },
  ...more,
});

beforeAll(async () => {
  dir = await mkdtemp(join(tmpdir(), "tc-main-"));
  const { reference } = await assembleDemoImage(join(dir, "image"));
  registry = await startDockerRegistry();
  await registry.push(reference, "demo:one");
  daemon = await guestDaemon();
  await daemon.start();
});

afterAll(async () => {
  await daemon.remove();
  await registry.stop();
  await rm(dir, { recursive: true, force: true });
});

async function startSandbox(templateId: string): Promise<Row> {
  const { status, body } = await daemon.request("POST", "/v1/sandboxes", {
    template_id: templateId,
  });
  expect({ status, body }).toMatchObject({ status: 201, body: { status: "RUNNING" } });
  return body;
}

describe("an image from a registry", () => {
  it("becomes a READY template through all phases in order, with live progress", async () => {
    const job = await daemon.submit(request({ display_name: "one" }));
    const stream = frames(
      `${daemon.url}/v1/jobs/${job.job_id}/events`,
      new AbortController().signal,
    );
    const events: string[] = [];
    const lines: string[] = [];
    const seen: string[] = [];
    for await (const { event, data } of stream) {
      events.push(event);
      if (event === "log") lines.push(String(data["message"]));
      const phase = data["phase"];
      if (typeof phase === "string" && seen.at(-1) !== phase) seen.push(phase);
      if (event === "end") break;
    }
    expect(events[0]).toBe("snapshot");
    expect(events.at(-1)).toBe("end");
    // A phase of a millisecond may fall between two frames, but the order always holds.
    expect(seen).toEqual(PHASES.filter((phase) => seen.includes(phase)));
    first = await daemon.job(job.job_id);
    expect(first).toMatchObject({ status: "READY", phase: "READY", progress: 100 });
    const phases = (first["phases"] as Row[]).map((phase) => String(phase["phase"]));
    expect([...new Set(phases)]).toEqual(PHASES);
    const log = await daemon.log(job.job_id);
    const begun = log.filter((line) => line.startsWith("phase "));
    expect(begun).toEqual(PHASES.slice(0, -1).map((phase) => `phase ${phase}`));
    expect(log).toContain(`template ${job.template_id} is READY`);
    expect(lines.some((line) => line === "phase SNAPSHOTTING")).toBe(true);
    const template = await daemon.get("/v1/templates/one");
    expect(template).toMatchObject({ template_id: job.template_id, status: "READY" });
    const metrics = await (await daemon.fetch(daemon.url, "/metrics")).text();
    expect(metrics).toMatch(/^templatecenter_build_bytes_total [1-9]/m);
    expect(await leftovers(daemon)).toEqual([]);
  });

  it("serves the artifact's bytes with the token, as a whole and in ranges", async () => {
    const path = `/v1/artifacts/${first.artifact_id}`;
    const { download_token } = await daemon.get(`${path}?include_token=true`);
    const url = `${daemon.url}${path}/content`;
    const artifact = await daemon.get(path);
    const hex = String(artifact["digest"]).slice("sha256:".length);
    const file = join(daemon.dataDir, "artifacts/sha256", hex, "rootfs.ext4");
    expect((await fetch(url)).status).toBe(401);
    expect((await fetch(`${url}?token=wrong`)).status).toBe(401);
    const part = await fetch(`${url}?token=${String(download_token)}`, {
      headers: { range: "bytes=1024-70000" },
    });
    expect(part.status).toBe(206);
    const bytes = Buffer.from(await part.arrayBuffer());
    const there = await buffer(createReadStream(file, { start: 1_024, end: 70_000 }));
    expect(bytes.equals(there)).toBe(true);
    // Hashing the whole GiB would take this process half a minute on a busy machine.
    const whole = 'curl -sS -w "%{stderr}%{http_code}" -H "$0" "$1" | cmp - "$2"';
    const header = `x-cube-artifact-token: ${String(download_token)}`;
    const compared = await promisify(execFile)("sh", ["-c", whole, header, url, file]);
    expect(compared).toEqual({ stdout: "", stderr: "200" });
  });

  it("starts sandboxes that respond, each with its own randomness and the right time", async () => {
    const one = await startSandbox(first.template_id);
    const two = await startSandbox(first.template_id);
    expect(await fetchSandbox(one, "/")).toContain("hello from a sandbox");
    const requested = async (sandbox: Row) => {
      const before = Date.now();
      const lines = (await fetchSandbox(sandbox, "/cgi-bin/random")).trim().split("\n");
      const between = [before, Date.now()].map((ms) => ms / 1_000);
      return { bytes: lines[0]?.trim(), seconds: Number(lines[1]), between };
    };
    const [a, b] = [await requested(one), await requested(two)];
    expect(a.bytes).toMatch(/^([0-9a-f]{2} ){15}[0-9a-f]{2}$/);
    expect(b.bytes).not.toBe(a.bytes);
    for (const { seconds, between } of [a, b]) {
      expect(seconds).toBeGreaterThan(between[0]! - 2);
      expect(seconds).toBeLessThan(between[1]! + 2);
    }
    const refused = await daemon.request("DELETE", `/v1/templates/${first.template_id}`);
    expect(refused).toMatchObject({ status: 409, body: { code: "template_in_use" } });
    const { status } = await daemon.request("DELETE", `/v1/sandboxes/${String(two["sandbox_id"])}`);
    expect(status).toBe(204);
    await waitFor("the process to end", async () => {
      return !(await processesBelow(daemon.dataDir)).includes(Number(two["pid"]));
    });
  });

  it("keeps sandboxes and templates over a stop and a start", async () => {
    const [sandbox] = await daemon.items("/v1/sandboxes");
    const { code } = await daemon.stop();
    expect(code).toBe(0);
    await daemon.start();
    const [again] = await daemon.items("/v1/sandboxes");
    expect(again).toMatchObject({
      sandbox_id: sandbox?.["sandbox_id"],
      pid: sandbox?.["pid"],
      status: "RUNNING",
    });
    expect(await fetchSandbox(again ?? {}, "/health")).toBe("ok\n");
    expect(await daemon.get("/v1/templates/one")).toMatchObject({ status: "READY" });
    await daemon.request("DELETE", `/v1/sandboxes/${String(again?.["sandbox_id"])}`);
    expect(await leftovers(daemon)).toEqual([]);
  });

  longTest("builds nothing again for the same spec, or one with other ports", async () => {
    const made = async (more?: Row) => daemon.ended((await daemon.submit(request(more))).job_id);
    const [same, shared] = await Promise.all([made(), made({ exposed_ports: [8080, 9090] })]);
    expect(same).toMatchObject({ status: "READY", artifact_id: first.artifact_id });
    expect(shared.status).toBe("READY");
    expect(shared.artifact_id).not.toBe(first.artifact_id);
    for (const { job_id } of [same, shared]) {
      const phases = (await daemon.job(job_id))["phases"] as Row[];
      expect(phases.map((phase) => phase["phase"])).not.toContain("BUILDING_EXT4");
    }
    expect(await daemon.names("artifacts/sha256")).toHaveLength(1);
    // The bytes stay until the last template that uses them is deleted.
    for (const [job, left] of [
      [same, 1],
      [first, 1],
      [shared, 0],
    ] as const) {
      const { status } = await daemon.request("DELETE", `/v1/templates/${job.template_id}`);
      expect(status).toBe(200);
      expect(await daemon.names("artifacts/sha256")).toHaveLength(left);
      expect((await daemon.request("GET", `/v1/jobs/${job.job_id}`)).status).toBe(404);
      expect((await daemon.request("GET", `/v1/templates/${job.template_id}`)).status).toBe(404);
    }
    expect(await daemon.items("/v1/artifacts")).toEqual([]);
    await waitFor("replicas to go", async () => (await daemon.names("templates")).length === 0);
    expect(await leftovers(daemon)).toEqual([]);
  });

  longTest("fails with the guest's console output if its probe is never answered", async () => {
    const overrides = {
      resources: { cpu: "1000m", mem: "128Mi" },
      probe: {
        port: 8080,
        path: "/nothing",
        timeout_ms: 500,
        period_ms: 200,
        failure_threshold: 5,
      },
    };
    const submitted = await daemon.submit(request({ container_overrides: overrides }));
    const job = await daemon.ended(submitted.job_id);
    expect(job).toMatchObject({ status: "FAILED", phase: "SNAPSHOTTING" });
    expect(job.error_message).toMatch(/did not respond to GET :8080\/nothing/);
    const [replica] = await daemon.items(`/v1/templates/${job.template_id}/replicas`);
    const phase = { status: "FAILED", phase: "FAILED", last_error_phase: "SNAPSHOTTING" };
    expect(replica).toMatchObject(phase);
    const log = await daemon.log(job.job_id);
    expect(log.some((line) => line.startsWith("console: "))).toBe(true);
    expect(await daemon.names("artifacts/sha256")).toEqual([]);
    expect(await leftovers(daemon)).toEqual([]);
  });
});
