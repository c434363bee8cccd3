/** Quotas and usage with real guests: disk, traffic, and what an operator sees of a disk. */
import { afterAll, beforeAll, expect, test } from "vitest";
import type { QuotaStatus, StorageList, UsageReport } from "../../src/domain/index.ts";
import { addCustomer, callsWith, operate, refusedBy, type Call } from "../support/customers.ts";
import { waitFor, type Row, type TestDaemon } from "../support/daemon.ts";
import { startWebDaemon } from "../support/guest-daemon.ts";

const MIB = 1024 ** 2;
let daemon: TestDaemon;
let admin: Call;
let acme: Awaited<ReturnType<typeof addCustomer>>;

const post = (path: string, body: Row = {}) => acme.call(0, "POST", path, body);
const status = async () =>
  (await acme.call(0, "GET", "/v1/projects/acme/quota")).body as QuotaStatus;
const send = (path: string, options: { method?: string; body?: string; type?: string } = {}) => {
  const { type = "application/json", ...rest } = options;
  const headers = { authorization: `Bearer ${acme.token}`, "content-type": type };
  return daemon.fetch(daemon.url, path, { ...rest, headers });
};

beforeAll(async () => {
  // Every disk counts as filling up, so that `doctor` gives its advice.
  ({ daemon } = await startWebDaemon(["--storage-thresholds", "1,100,100"]));
  const made = await daemon.request("POST", "/v1/tokens", { role: "admin", name: "admin" });
  admin = callsWith([daemon], String(made.body["token"]));
  await operate(daemon, "tpl share web");
  acme = await addCustomer([daemon], admin, "acme", {
    max_sandboxes: 1,
    max_disk_bytes: 100 * MIB,
  });
  expect(await post("/v1/sandboxes", { template_id: "web", name: "one" })).toMatchObject({
    status: 201,
  });
});
afterAll(() => daemon.remove());

/** Every API refuses what is above a limit. */
async function exceedLimits(): Promise<void> {
  const byE2b = { status: 429, body: { error_code: "quota_exceeded" } };
  expect(await post("/e2b/sandboxes", { templateID: "web" })).toMatchObject(byE2b);
  const { body: one } = await acme.call(0, "GET", "/v1/sandboxes/one");
  const id = String(one["sandbox_id"]);
  // A pause or snapshot takes only the few MiB that the guest has changed.
  await acme.limit({ max_disk_bytes: MIB });
  expect(await post(`/e2b/sandboxes/${id}/pause`)).toMatchObject(byE2b);

  expect(await post("/v1/sandboxes/one/pause")).toMatchObject(refusedBy("max_disk_bytes"));
  expect(await post("/v1/sandboxes/one/snapshots")).toMatchObject({ status: 429 });
  expect(await post("/cube/snapshot", { request_id: "r1", sandbox_id: id })).toMatchObject({
    body: { ret: { ret_code: 130_429 } },
  });
  expect(await post("/v1/volumes", { name: "large", size_bytes: 101 * MIB })).toMatchObject(
    refusedBy("max_disk_bytes"),
  );
  const build = { stages: [{ template: "web", steps: [] }] };
  expect(await post("/v1/templates/build", build)).toMatchObject(refusedBy("max_disk_bytes"));
  expect((await acme.call(0, "GET", "/v1/snapshots")).body["items"]).toEqual([]);
  expect((await acme.call(0, "GET", "/v1/sandboxes/one")).body).toMatchObject({
    status: "RUNNING",
  });
}

/** Paused sandboxes, snapshots and volumes count, and the operator sees them. */
async function countUsage(): Promise<void> {
  // Beside the volume this leaves less than the guest's memory.
  await acme.limit({ max_disk_bytes: 128 * MIB });
  expect((await post("/v1/volumes", { name: "data", size_bytes: 64 * MIB })).status).toBe(201);
  expect((await post("/v1/sandboxes/one/snapshots")).status).toBe(201);
  // The traffic just before a pause must not be lost with the process.
  const command = JSON.stringify({ command: ["busybox", "head", "-c", "300000", "/dev/zero"] });
  await (await send("/v1/sandboxes/one/processes", { method: "POST", body: command })).text();
  expect((await post("/v1/sandboxes/one/pause")).status).toBe(200);
  const { disk, used } = await status();
  expect(disk).toMatchObject({ volumes: 64 * MIB, templates: 0 });
  expect(Math.min(disk.sandboxes, disk.snapshots)).toBeGreaterThan(0);
  expect(used.disk_bytes).toBe(disk.sandboxes + disk.snapshots + disk.volumes);

  const { items } = (await admin(0, "GET", "/v1/storage")).body as StorageList;
  expect(items[0]?.held_by).toMatchObject({
    paused_sandboxes: { count: 1, bytes: disk.sandboxes },
    volumes: { count: 1 },
  });
  expect(await operate(daemon, "storage")).toMatch(/^a keeps .* in 1 paused sandbox/m);
  expect((await daemon.cli(["doctor"])).stdout).toMatch(
    /disk .* in 1 paused sandbox.* in 1 volume/,
  );
  const metrics = await (await daemon.fetch(daemon.url, "/metrics")).text();
  expect(metrics).toContain('templatecenter_sandboxes_by_status{status="PAUSED"} 1');
  expect(metrics).toContain(
    `templatecenter_storage_held_bytes{kind="paused_sandboxes"} ${disk.sandboxes}`,
  );

  const readUsage = async () =>
    ((await acme.call(0, "GET", "/v1/usage?since=1d")).body as UsageReport).items[0];
  // Disk counts from its first measurement on.
  await expect.poll(async () => (await readUsage())?.disk_mib_seconds).toBeGreaterThan(0);
  const row = await readUsage();
  expect(row?.api_out_bytes).toBeGreaterThan(300_000);
  expect(row?.api_out_bytes).toBeLessThan(400_000);
  const csv = await send("/v1/usage?since=1d&format=csv");
  expect([csv.headers.get("content-type"), await csv.text()]).toEqual([
    "text/csv; charset=utf-8",
    expect.stringMatching(/^project,.*\r\n"acme",.*\r\n$/),
  ]);
}

/** A stopped sandbox starts only within the limits. */
async function startAboveLimit(): Promise<void> {
  const { body } = await post("/v1/sandboxes/one/resume");
  process.kill(Number(body["pid"]), "SIGKILL");
  await waitFor("its end", async () => (await status()).used.sandboxes === 0);
  await acme.limit({ max_sandboxes: 0 });
  expect(await post("/v1/sandboxes/one/start")).toMatchObject(refusedBy("max_sandboxes"));
}

test("a project's limits hold, and what it keeps and sends is counted", async () => {
  await exceedLimits();
  await countUsage();
  await startAboveLimit();
});
