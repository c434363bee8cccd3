/** Tests quotas and usage with three real daemons, each reached over TCP on loopback. */
import { createHash, randomBytes } from "node:crypto";
import { mkdtemp, rm } from "node:fs/promises";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { Readable } from "node:stream";
import { afterAll, beforeAll, expect, test } from "vitest";
import { assembleOciLayout } from "../../scripts/lib/oci-layout.mjs";
import type { QuotaStatus, SandboxInfo, UsageReport } from "../../src/domain/index.ts";
import { addCustomer, callsWith, operate, refusedBy, type Call } from "../support/customers.ts";
import { TestDaemon, waitFor, type Row } from "../support/daemon.ts";
import { longTest } from "../support/long.ts";

const NAMES = ["a", "b", "c"];
const ALL = [0, 1, 2];
const nodes: TestDaemon[] = [];
let dir: string;
let admin: Call;

const image = (more: Row = {}) => ({
  source_image_ref: `oci:${join(dir, "image")}:demo`,
  writable_layer_size: "64Mi",
  container_overrides: { resources: { cpu: "2", mem: "256Mi" } },
  ...more,
});

async function makeImage(name: string): Promise<void> {
  const file = { path: "data", type: "file" as const, content: randomBytes(1_000_000) };
  await assembleOciLayout(join(dir, name), { layers: [{ entries: [file] }], tag: "demo" });
}

beforeAll(async () => {
  dir = await mkdtemp(join(tmpdir(), "tc-quotas-"));
  await makeImage("image");
  for (const name of NAMES) {
    const listen = ["--p2p-listen", "/ip4/127.0.0.1/tcp/0", "--swarm-port", "off"];
    nodes.push(await TestDaemon.make("rootfs", ["--node-id", name, ...listen]));
  }
  await Promise.all(nodes.map((one) => one.start()));
  const first = nodes[0]!;
  const { body } = await first.request("POST", "/v1/cluster/join-tokens", { uses: 2 });
  await Promise.all(
    nodes.slice(1).map((one) => one.request("POST", "/v1/cluster/join", { token: body["token"] })),
  );
  for (const node of nodes) {
    await waitFor("three healthy nodes", async () => {
      const all = await node.items("/v1/nodes").catch(() => []);
      return all.filter(({ healthy }) => healthy).length === 3;
    });
  }
  const job = await first.submit(image({ display_name: "web" }));
  for (const node of nodes) expect(await node.ended(job.job_id)).toMatchObject({ status: "READY" });
  const made = await first.request("POST", "/v1/tokens", { role: "admin", name: "admin" });
  admin = callsWith(nodes, String(made.body["token"]));
});
afterAll(async () => {
  await Promise.all(nodes.map((one) => one.remove()));
  await rm(dir, { recursive: true, force: true });
});

async function customer(name: string, settings: Row) {
  const made = await addCustomer(nodes, admin, name, settings);
  const { call } = made;
  const start = (at: number, more: Row = {}) =>
    call(at, "POST", "/v1/sandboxes", { template_id: "web", node: "self", ...more });
  const run = async (at: number, more: Row = {}) => {
    const { status, body } = await start(at, more);
    expect(status, JSON.stringify(body)).toBe(201);
    const path = `/v1/sandboxes/${String(body["sandbox_id"])}`;
    return {
      id: String(body["sandbox_id"]),
      send: (action: string, request: Row = {}, method = "POST") =>
        call(at, method, `${path}/${action}`, request),
      remove: () => call(at, "DELETE", path),
      info: async () => (await call(at, "GET", `${path}?all=true`)).body as SandboxInfo,
    };
  };
  const status = async (at = 0) =>
    (await call(at, "GET", `/v1/projects/${name}/quota`)).body as QuotaStatus;
  return { ...made, start, run, status };
}

const usage = async (at: number, project: string) =>
  (await admin(at, "GET", `/v1/usage?since=1d&project=${project}`)).body as UsageReport;

test("three nodes that are asked at once start exactly as many sandboxes as the limit allows", async () => {
  const { start, status } = await customer("acme", { max_sandboxes: 7 });
  const results = await Promise.all(
    ALL.flatMap((at) => Array.from({ length: 10 }, () => start(at))),
  );
  const refused = results.filter((one) => one.status !== 201);
  expect(refused).toMatchObject(
    Array.from({ length: 23 }, () => refusedBy("max_sandboxes", { limit: 7 })),
  );
  expect((await status(2)).used).toMatchObject({ sandboxes: 7, cpus: 14, memory_mib: 7 * 256 });
  expect((await start(1, { node: "any" })).body["detail"]).toBe(
    "project acme may have 7 running sandboxes (max_sandboxes); it has 7 running sandboxes, and this needs 1 running sandbox",
  );
  expect((await admin(0, "POST", "/v1/sandboxes", { template_id: "web" })).status).toBe(201);

  await operate(
    nodes[0]!,
    "project update acme --max-sandboxes none --max-memory 2g --max-paused 7d",
  );
  const shown = await operate(nodes[0]!, "project quota acme");
  expect(shown).toMatch(/^max-sandboxes +none +7\nmax-memory +2\.0 GiB +1\.8 GiB$/m);
  const [head, row] = (await operate(nodes[1]!, "usage --project acme --since 1d --csv")).split(
    "\r\n",
  );
  expect(head).toMatch(/^project,period_start,sandbox_seconds,cpu_seconds,memory_mib_seconds,/);
  const [name, , seconds, cpuSeconds] = row!.split(",");
  expect([name, Number(seconds) > 0]).toEqual(['"acme"', true]);
  expect(Number(cpuSeconds)).toBeCloseTo(2 * Number(seconds), 1);
});

longTest("copies and resumes count like starts, and a paused sandbox frees its share", async () => {
  const { run, start, limit, call } = await customer("copies", { max_cpus: 4 });
  const first = await run(0, { auto_resume: true });
  expect(await first.send("fork", { count: 2 })).toMatchObject(
    refusedBy("max_cpus", { used: 2, requested: 4 }),
  );
  const second = await run(1);
  expect((await first.send("pause")).status).toBe(200);
  const third = await run(2);
  expect(await first.send("resume")).toMatchObject(refusedBy("max_cpus"));
  expect(await first.send("processes", { command: ["true"] })).toMatchObject(refusedBy("max_cpus"));
  expect(
    (await call(1, "POST", `/e2b/sandboxes/${first.id}/connect`, { timeout: 60 })).status,
  ).toBe(429);
  await third.remove();
  expect((await first.send("resume")).status).toBe(201);

  await limit({ max_cpus: null, max_starts_per_minute: 5 });
  await second.remove();
  await run(1);
  const refusal = refusedBy("max_starts_per_minute", {
    used: 5,
    retry_after_s: expect.any(Number),
  });
  expect(await start(2)).toMatchObject(refusal);
});

longTest("no timeout, pause or copy takes a sandbox beyond its lifetime", async () => {
  const { run, start, limit } = await customer("brief", { max_lifetime_s: 3_600 });
  expect(await start(0, { timeout_s: 3_601 })).toMatchObject(refusedBy("max_lifetime_s"));
  const [plain, pausing] = [await run(0), await run(1, { on_timeout: "pause" })];
  const { end_at } = await plain.info();
  for (const timeout_s of [3_601, null]) {
    expect(await plain.send("timeout", { timeout_s }, "PUT")).toMatchObject(
      refusedBy("max_lifetime_s"),
    );
  }
  expect(await plain.send("fork", { timeout_s: 3_601 })).toMatchObject(refusedBy("max_lifetime_s"));
  expect((await plain.send("timeout", { timeout_s: 3_600 }, "PUT")).body).toMatchObject({ end_at });
  await plain.send("resume", { timeout_s: 9_000 });
  expect(await plain.info()).toMatchObject({ end_at });

  await limit({ max_lifetime_s: 1 });
  const ended = (limit: string) => ({
    status: "DELETED",
    end: { reason: "timed_out", detail: `by ${limit} of project brief` },
  });
  await expect.poll(plain.info, { timeout: 60_000 }).toMatchObject(ended("max_lifetime_s"));
  await expect.poll(pausing.info, { timeout: 60_000 }).toMatchObject({ status: "PAUSED" });
  expect(await pausing.send("resume")).toMatchObject(refusedBy("max_lifetime_s"));
  await limit({ max_paused_s: 1 });
  await expect.poll(pausing.info, { timeout: 60_000 }).toMatchObject(ended("max_paused_s"));
});

test("uploads count on all nodes, and any node lists and deletes them", async () => {
  const { token, call, status } = await customer("uploader", { max_disk_bytes: 5_000_000 });
  const other = await customer("bystander", {});
  const upload = async (at: number, isStreamed = false) => {
    const bytes = randomBytes(2_000_000);
    const hash = createHash("sha256").update(bytes).digest("hex");
    const response = await nodes[at]!.fetch(nodes[at]!.url, `/v1/uploads/${hash}`, {
      method: "PUT",
      headers: { authorization: `Bearer ${token}` },
      body: isStreamed ? Readable.from([bytes]) : bytes,
      duplex: "half",
    });
    return { hash, status: response.status, body: (await response.json()) as Row };
  };
  const [first, second] = [await upload(0), await upload(1, true)];
  expect([first.status, second.status]).toEqual([201, 201]);
  expect(await upload(2)).toMatchObject(refusedBy("max_disk_bytes", { requested: 2_000_000 }));
  expect(await upload(2, true)).toMatchObject(refusedBy("max_disk_bytes"));
  expect(await nodes[2]!.names("uploads")).toEqual([]);
  expect((await status()).disk.uploads).toBe(4_000_000);
  expect(await operate(nodes[0]!, "storage")).toContain("uploads of project uploader (1.9 MiB)");

  expect((await call(2, "GET", "/v1/uploads")).body["items"]).toContainEqual(
    expect.objectContaining({ sha256: second.hash, project: "uploader", nodes: ["b"] }),
  );
  expect((await other.call(2, "GET", "/v1/uploads")).body["items"]).toEqual([]);
  const path = `/v1/uploads/${first.hash}`;
  expect((await other.call(0, "DELETE", `${path}?project=uploader`)).status).toBe(404);
  expect((await call(2, "DELETE", path)).status).toBe(200);
  expect((await call(2, "DELETE", path)).body).toMatchObject({ code: "upload_not_found" });
  expect(await operate(nodes[2]!, "upload list -q")).toBe(`uploader/${second.hash}\n`);
  await operate(nodes[2]!, "upload delete --unused --project uploader");
  expect([await nodes[1]!.names("uploads"), (await status()).used.disk_bytes]).toEqual([[], 0]);
});

longTest(
  "templates that are built at once stay within the disk limit, and so do commits",
  async () => {
    const { call, run, status, limit } = await customer("builder", {
      image_paths: [dir],
      max_memory_mib: 512,
      max_disk_bytes: 2_800_000,
    });
    const ended = (job: Row) =>
      waitFor("the job's end", async () => {
        const { body } = await call(0, "GET", `/v1/jobs/${String(job["job_id"])}`);
        return ["READY", "FAILED"].includes(String(body["status"])) && body;
      });
    const build = async (at: number, name = `image-${at}`) => {
      const source_image_ref = `oci:${join(dir, name)}:demo`;
      return ended(
        (await call(at, "POST", "/v1/templates/from-image", image({ source_image_ref }))).body,
      );
    };
    for (const at of ALL) await makeImage(`image-${at}`);
    const large = image({ container_overrides: { resources: { mem: "1Gi" } } });
    expect(await call(0, "POST", "/v1/templates/from-image", large)).toMatchObject(
      refusedBy("max_memory_mib"),
    );
    const jobs = await Promise.all(ALL.map((at) => build(at)));
    const [failed, ...others] = jobs.filter((job) => job["status"] !== "READY");
    expect([failed, others]).toMatchObject([
      { error_code: "quota_exceeded", error_message: expect.stringContaining("max_disk_bytes") },
      [],
    ]);
    const { disk } = await status();
    expect(disk.templates).toBe(2_000_000);
    // The same root filesystem counts once.
    expect(await build(0, `image-${jobs.findIndex((job) => job !== failed)}`)).toMatchObject({
      status: "READY",
    });
    expect((await status()).disk).toEqual(disk);
    const redo = await call(1, "POST", `/v1/templates/${String(failed!["template_id"])}/redo`, {});
    expect(await ended(redo.body)).toMatchObject({ error_code: "quota_exceeded" });

    const sandbox = await run(0);
    const commit = async () =>
      ended((await call(1, "POST", "/v1/templates/commit", { sandbox_id: sandbox.id })).body);
    expect(await commit()).toMatchObject({ error_code: "quota_exceeded" });
    await limit({ max_disk_bytes: 1 });
    expect(await call(2, "POST", "/v1/templates/from-image", image())).toMatchObject(
      refusedBy("max_disk_bytes"),
    );
    expect(await call(2, "POST", "/v1/sandboxes", { template_id: "web" })).toMatchObject(
      refusedBy("max_disk_bytes"),
    );
    await limit({ max_disk_bytes: null });
    expect(await commit()).toMatchObject({ status: "READY" });
  },
);

test("an image runs within a small quota, and once converted also with the role use", async () => {
  const settings = { max_memory_mib: 512, max_cpus: 1, image_paths: [dir] };
  const { call, limit } = await customer("small", settings);
  const made = await admin(0, "POST", "/v1/tokens", { project: "small", role: "use" });
  const use = callsWith(nodes, String(made.body["token"]));
  const ensure = (caller: Call, more: Row = {}) =>
    caller(0, "POST", "/v1/images/template", { image: image().source_image_ref, ...more });
  const forbidden = { status: 403, body: { role_needed: "write" } };
  expect(await ensure(use)).toMatchObject(forbidden);
  const { template_id, job_id } = (await ensure(call)).body;
  const status = async () => (await call(0, "GET", `/v1/jobs/${String(job_id)}`)).body["status"];
  await expect.poll(status, { timeout: 60_000 }).toBe("READY");
  expect(await use(0, "POST", "/v1/sandboxes", { template_id })).toMatchObject({
    status: 201,
    body: { memory_mib: 512, cpu_count: 1 },
  });
  await limit({ max_memory_mib: 4_096 });
  expect(await ensure(use)).toMatchObject({ status: 200, body: { template_id } });
  expect(await ensure(use, { pull: "always" })).toMatchObject(forbidden);
});

test("a commit that the quota refuses is listed as FAILED, and can be deleted", async () => {
  const { call, run, limit } = await customer("commits", {});
  const { id: sandbox_id } = await run(0);
  await limit({ max_disk_bytes: 1_000 });
  const { body } = await call(0, "POST", "/v1/templates/commit", { sandbox_id });
  await expect
    .poll(async () => (await call(0, "GET", `/v1/jobs/${String(body["job_id"])}`)).body, {
      timeout: 60_000,
    })
    .toMatchObject({ error_code: "quota_exceeded", template_status: "FAILED" });
  const path = `/v1/templates/${String(body["template_id"])}`;
  expect((await call(0, "GET", path)).body).toMatchObject({ status: "FAILED" });
  const { token } = (await admin(0, "POST", "/v1/tokens", { role: "admin" })).body;
  const headers = { authorization: `Bearer ${String(token)}` };
  const overview = await nodes[0]!.fetch(nodes[0]!.url, "/ui/", { headers });
  expect(await overview.text()).toContain(`tpl commit ${sandbox_id}`);
  expect((await call(0, "DELETE", path)).status).toBeLessThan(300);
  expect((await call(0, "GET", path)).status).toBe(404);
});

longTest("the sandboxes and the usage of a node that is down still count", async () => {
  const { run, start } = await customer("down", { max_sandboxes: 2 });
  const began = performance.now();
  const [gone] = [await run(2), await run(2)];
  await gone.remove();
  await run(2);
  const seconds = async () => (await usage(0, "down")).items[0]?.sandbox_seconds ?? 0;
  await expect.poll(seconds, { timeout: 60_000 }).toBeGreaterThan(2);
  const [before, killedAt] = [await seconds(), performance.now()];
  await nodes[2]!.kill();
  const refused = await start(0);
  expect(refused).toMatchObject(refusedBy("max_sandboxes", { used: 2 }));
  expect(refused.body["detail"]).toContain("c, which did not respond");
  expect((await usage(0, "down")).unanswered).toMatchObject([{ node_id: "c" }]);

  await nodes[2]!.start();
  const downS = (performance.now() - killedAt) / 1_000;
  await expect.poll(seconds, { timeout: 60_000 }).toBeGreaterThan(before + 2 * downS);
  expect(await seconds()).toBeLessThan((2 * (performance.now() - began)) / 1_000);
});
