/** Tests quotas and usage with three real daemons, each reached over TCP on loopback. */
import { createHash, randomBytes } from "node:crypto";
import { Readable } from "node:stream";
import { expect, test } from "vitest";
import { callsWith, operate, refusedBy, type Call } from "../support/customers.ts";
import type { Row } from "../support/daemon.ts";
import { ALL, useQuotaCluster } from "./quota-cluster.ts";

const { nodes, dir, admin, image, customer } = useQuotaCluster();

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
  await expect.poll(status).toBe("READY");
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
    .poll(async () => (await call(0, "GET", `/v1/jobs/${String(body["job_id"])}`)).body)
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
