/** A node with real guests in every state leaves with `cluster leave --move`. */
import { afterAll, beforeAll, expect, it } from "vitest";
import type { QuotaStatus, SandboxInfo } from "../../src/domain/index.ts";
import { addCustomer, callsWith, type Call } from "../support/customers.ts";
import { waitFor, type Row, type TestDaemon } from "../support/daemon.ts";
import { startMember, startWebDaemon } from "../support/guest-daemon.ts";

const MIB = 1024 ** 2;
let a: TestDaemon;
let b: TestDaemon;
let admin: Call;
let acme: Awaited<ReturnType<typeof addCustomer>>;

/** All requests go to the node that stays. */
async function send(method: string, path: string, body?: Row): Promise<Row> {
  const response = await acme.call(0, method, `/v1${path}`, body);
  expect(response.status, `${path}: ${JSON.stringify(response.body)}`).toBeLessThan(300);
  return response.body;
}

const find = async (name: string) => (await send("GET", `/sandboxes/${name}`)) as SandboxInfo;
const readQuota = async () => (await send("GET", "/projects/acme/quota")) as QuotaStatus;

async function shell(name: string, script: string): Promise<string> {
  const { sandbox_id } = await find(name);
  const { code, stdout, stderr } = await b.cli(["exec", sandbox_id, "sh", "-c", script]);
  expect(code, stderr).toBe(0);
  return stdout;
}

async function run(name: string, more: Row = {}): Promise<void> {
  await send("POST", "/sandboxes", { template_id: "web", name, ...more });
  await shell(name, `echo ${name} | tee /dev/shm/note > /note; sync`);
}

beforeAll(async () => {
  ({ daemon: a } = await startWebDaemon());
  b = await startMember(a, "b");
  await a.request("PUT", "/v1/templates/web/sharing", { shared: true });
  const made = await b.request("POST", "/v1/tokens", { role: "admin", name: "admin" });
  admin = callsWith([b], String(made.body["token"]));
  acme = await addCustomer([b, a], admin, "acme", {});
});
afterAll(() => Promise.all([a.remove(), b.remove()]));

it("keeps memory, disks and volumes, serves requests meanwhile, and takes no quota", async () => {
  for (const name of ["data", "spare"])
    expect(await acme.call(1, "POST", "/v1/volumes", { name, size_bytes: 32 * MIB })).toMatchObject(
      { status: 201, body: { node_id: "a" } },
    );
  await run("running", { volumes: [{ name: "data", path: "/data" }] });
  await shell("running", "echo volume > /data/note; head -c 24m /dev/urandom > /dev/shm/large");
  for (const name of ["paused", "stopped", "restarted"]) await run(name);
  const { snapshot_id } = await send("POST", "/sandboxes/paused/snapshots", {});
  await send("POST", "/sandboxes/paused/pause", {});
  for (const name of ["stopped", "restarted"])
    await send("POST", `/sandboxes/${name}/stop`, { grace_s: 0 });
  await send("POST", "/sandboxes/restarted/start", {});
  await shell("restarted", "echo restarted > /dev/shm/note");
  await run("sleeping", { sleep_after_s: 1 });
  await waitFor("the sleep", async () => (await find("sleeping")).asleep_since !== undefined);
  const before = (await readQuota()).used.disk_bytes ?? 0;
  await acme.limit({ max_disk_bytes: before + 8 * MIB });

  const state = { isOver: false };
  const headers = {
    "x-sandbox-token": acme.token,
    "x-sandbox-id": (await find("running")).sandbox_id,
    "x-sandbox-port": "8080",
  };
  const outcomes = new Set<string>();
  const requestPage = async () => {
    const response = await b.fetch(b.url, "/health", { headers });
    const text = await response.text();
    outcomes.add(response.ok ? "ok" : text);
    return state.isOver;
  };
  const client = waitFor("the end of the leave", requestPage, 600_000);
  const left = await a.cli(["cluster", "leave", "--move"]);
  await a.killAll();
  state.isOver = true;
  await client;

  expect(left, left.stderr).toMatchObject({ code: 0 });
  expect([...outcomes]).toEqual(["ok"]);
  expect((await readQuota()).used.disk_bytes).toBeLessThan(before + 8 * MIB);
  expect(await find("sleeping")).toMatchObject({ node_id: "b", asleep_since: expect.any(String) });
  expect(await find("paused")).toMatchObject({ node_id: "b", status: "PAUSED" });
  expect(await find("stopped")).toMatchObject({ node_id: "b", status: "STOPPED" });
  expect(await send("GET", "/volumes/spare")).toMatchObject({ node_id: "b" });

  const limit = { max_disk_bytes: before + 1_024 * MIB };
  expect(await admin(0, "PUT", "/v1/projects/acme", limit)).toMatchObject({ status: 200 });
  await send("POST", "/sandboxes/paused/resume", {});
  for (const name of ["running", "paused", "sleeping", "restarted"])
    expect(await shell(name, "cat /dev/shm/note /note")).toBe(`${name}\n${name}\n`);
  expect(await shell("running", "cat /data/note")).toBe("volume\n");
  // The memory that the former node's base snapshot had does not count after a pause either.
  const { sandboxes: awake } = (await readQuota()).disk;
  await send("POST", "/sandboxes/restarted/pause", {});
  expect((await readQuota()).disk.sandboxes - awake).toBeLessThan(64 * MIB);
  await send("POST", "/sandboxes/stopped/start", {});
  expect(await shell("stopped", "cat /note")).toBe("stopped\n");
  await send("POST", "/sandboxes", { template_id: snapshot_id, name: "of-snapshot" });
  expect(await shell("of-snapshot", "cat /dev/shm/note")).toBe("paused\n");
});
