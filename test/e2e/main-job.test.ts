import { execFile } from "node:child_process";
import { createReadStream } from "node:fs";
import { mkdtemp, rm } from "node:fs/promises";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { buffer } from "node:stream/consumers";
import { promisify } from "node:util";
import { expect, it, onTestFinished } from "vitest";
import { readManifest } from "../../src/system/bulk/file-manifest.ts";
import { fetchSandbox } from "../support/fetch-sandbox.ts";
import { frames, processesBelow, waitFor, type Job, type Row } from "../support/daemon.ts";
import { leftovers } from "../support/leftovers.ts";
import { daemon, request, useRegistryNode } from "./setup/registry-node.ts";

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

let first: Job;

async function startSandbox(templateId: string): Promise<Row> {
  const { status, body } = await daemon.request("POST", "/v1/sandboxes", {
    template_id: templateId,
  });
  expect({ status, body }).toMatchObject({ status: 201, body: { status: "RUNNING" } });
  return body;
}

useRegistryNode();

/** The image becomes a READY template through all phases in order, with live progress. */
async function createTemplate(): Promise<void> {
  const job = await daemon.submit(request({ display_name: "one" }));
  const stream = frames(`${daemon.url}/v1/jobs/${job.job_id}/events`, new AbortController().signal);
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
  // The daemon counts a job only after it has stored the job's end.
  const readMetrics = async () => (await daemon.fetch(daemon.url, "/metrics")).text();
  await expect.poll(readMetrics).toMatch(/^templatecenter_build_bytes_total [1-9]/m);
  expect(await leftovers(daemon)).toEqual([]);
}

/** The daemon serves the artifact's bytes with the token, as a whole and in ranges. */
async function downloadArtifact(): Promise<void> {
  const path = `/v1/artifacts/${first.artifact_id}`;
  const { download_token } = await daemon.get(`${path}?include_token=true`);
  const url = `${daemon.url}${path}/content`;
  const artifact = await daemon.get(path);
  const dir = await mkdtemp(join(tmpdir(), "tc-download-"));
  onTestFinished(() => rm(dir, { recursive: true, force: true }));
  const file = join(dir, "rootfs.ext4");
  const whole =
    'curl -sS -w "%{stderr}%{http_code}" -H "$0" "$1" | cp --sparse=always /dev/stdin "$2"';
  const header = `x-cube-artifact-token: ${String(download_token)}`;
  const downloaded = await promisify(execFile)("sh", ["-c", whole, header, url, file]);
  expect(downloaded).toEqual({ stdout: "", stderr: "200" });
  expect((await readManifest(file)).digest).toBe(artifact["digest"]);
  // The daemon's own user needs no token, but a wrong token is refused.
  expect((await fetch(url, { method: "HEAD" })).status).toBe(200);
  expect((await fetch(`${url}?token=wrong`)).status).toBe(401);
  const part = await fetch(`${url}?token=${String(download_token)}`, {
    headers: { range: "bytes=1024-70000" },
  });
  expect(part.status).toBe(206);
  const bytes = Buffer.from(await part.arrayBuffer());
  const there = await buffer(createReadStream(file, { start: 1_024, end: 70_000 }));
  expect(bytes.equals(there)).toBe(true);
}

/** The template starts sandboxes that respond, each with its own randomness and the right time. */
async function startSandboxes(): Promise<void> {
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
}

/** The daemon keeps sandboxes and templates over a stop and a start. */
async function restartDaemon(): Promise<void> {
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
}

it("an image from a registry becomes a template, whose sandboxes outlive the daemon", async () => {
  await createTemplate();
  await downloadArtifact();
  await startSandboxes();
  await restartDaemon();
});
