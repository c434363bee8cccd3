/** A commit becomes a template on two nodes, with data that the guest had not flushed. */
import { execFileSync } from "node:child_process";
import { mkdtemp, rm } from "node:fs/promises";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { afterAll, beforeAll, describe, expect, it } from "vitest";
import { assembleDemoImage } from "../../scripts/lib/demo-image.mjs";
import { fetchSandbox } from "../support/fetch-sandbox.ts";
import { TestDaemon, waitFor, type Job, type Row } from "../support/daemon.ts";
import { guestAssets } from "../support/guest.ts";
import { guestDaemon } from "../support/guest-daemon.ts";

const PAGES = {
  // Writes a new file, whose bytes stay in the guest's memory for half a minute.
  write: 'echo "$QUERY_STRING" > "/root/$QUERY_STRING"; echo written',
  read: 'cat "/root/$QUERY_STRING"',
  // From now on no process can be started, also none that flushes.
  limit: "echo 20 > /proc/sys/kernel/threads-max; echo limited",
};
let dir: string;
let a: TestDaemon;
let b: TestDaemon;
let parent: string;

beforeAll(async () => {
  await guestAssets();
  dir = await mkdtemp(join(tmpdir(), "tc-commit-"));
  await assembleDemoImage(join(dir, "image"), { pages: PAGES });
  const make = (name: string) =>
    guestDaemon(["--node-id", name, "--p2p-listen", "/ip4/127.0.0.1/tcp/0"]);
  a = await make("a");
  b = await make("b");
  await Promise.all([a.start(), b.start()]);
  const { body } = await a.request("POST", "/v1/cluster/join-tokens", {});
  const joined = await b.request("POST", "/v1/cluster/join", { token: body["token"] });
  expect(joined.status, JSON.stringify(joined.body)).toBeLessThan(300);
  const areBoth = async () => (await a.items("/v1/nodes")).filter((node) => node["healthy"]);
  await waitFor("both nodes", async () => (await areBoth()).length === 2);
  const job = await a.submit({
    source_image_ref: `oci:${join(dir, "image")}:demo`,
    writable_layer_size: "64Mi",
    exposed_ports: [8080],
    container_overrides: {
      resources: { cpu: "1000m", mem: "128Mi" },
      probe: { port: 8080, path: "/health", timeout_ms: 120_000 },
    },
  });
  expect(await a.ended(job.job_id)).toMatchObject({ status: "READY" });
  parent = job.template_id;
});

afterAll(async () => {
  for (const daemon of [a, b]) await daemon.remove();
  await rm(dir, { recursive: true, force: true });
});

async function start(daemon: TestDaemon, template_id: string, sandbox_id: string): Promise<Row> {
  const { status, body } = await daemon.request("POST", "/v1/sandboxes", {
    template_id,
    sandbox_id,
  });
  expect({ status, body }).toMatchObject({ status: 201, body: { status: "RUNNING" } });
  return body;
}
const page = async (sandbox: Row, path: string) =>
  (await fetchSandbox(sandbox, `/cgi-bin/${path}`)).trim();
async function commit(sandbox_id: string): Promise<Job> {
  const { status, body } = await a.request("POST", "/v1/templates/commit", { sandbox_id });
  expect(status, JSON.stringify(body)).toBe(202);
  const job = await a.ended(String(body["job_id"]));
  expect(job).toMatchObject({ status: "READY", ready_node_count: 2, failed_node_count: 0 });
  expect((await a.names("sandboxes")).filter((name) => name.startsWith(".export"))).toEqual([]);
  return job;
}

describe("a commit of a running guest", () => {
  it("keeps a file written just before, on nodes with and without the frozen memory", async () => {
    const origin = await start(a, parent, "sb-origin");
    expect(await page(origin, "write?fresh")).toBe("written");
    const job = await commit("sb-origin");
    expect(job).not.toHaveProperty("warning");
    expect((await a.log(job.job_id)).join("\n")).toMatch(/the guest flushed its filesystems in/);
    expect(await b.get(`/v1/templates/${job.template_id}`)).toMatchObject({ warning: "" });
    // The other node continues from the frozen memory.
    const there = await start(b, job.template_id, "sb-there");
    expect(await page(there, "read?fresh")).toBe("fresh");
    await b.request("DELETE", "/v1/sandboxes/sb-there");
    const path = `/v1/templates/${job.template_id}/redo`;
    const { body: redo } = await b.request("POST", path, {
      memory_only: true,
      discard_memory: true,
    });
    const redone = await b.ended(String(redo["job_id"]));
    expect(redone).toMatchObject({ status: "READY", ready_node_count: 2 });
    // Boots the root filesystem on each node.
    for (const [daemon, id] of [
      [a, "sb-booted-a"],
      [b, "sb-booted-b"],
    ] as const) {
      expect(await page(await start(daemon, job.template_id, id), "read?fresh")).toBe("fresh");
      await daemon.request("DELETE", `/v1/sandboxes/${id}`);
    }
  });

  it("of a guest that cannot flush succeeds with a warning, and its file system is intact", async () => {
    const origin = await start(a, parent, "sb-dumb");
    expect(await page(origin, "limit")).toBe("limited");
    const job = await commit("sb-dumb");
    expect(job["warning"]).toMatch(/^the guest could not flush: .*snapshot's memory/);
    const template = await b.get(`/v1/templates/${job.template_id}`);
    expect(template["warning"]).toBe(job["warning"]);
    const info = await b.cli(["tpl", "info", job.template_id]);
    expect(info.stdout).toMatch(/warning:? +the guest could not flush/);
    const file = join(dir, "rootfs.ext4");
    const id = String(template["artifact_id"]);
    const fetched = await b.cli(["artifact", "download", id, "--output", file]);
    expect(fetched).toMatchObject({ code: 0 });
    execFileSync("e2fsck", ["-fn", file]);
  });
});
