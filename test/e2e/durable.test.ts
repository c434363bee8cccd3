/** Real guests on three daemons outlive their node. */
import { existsSync } from "node:fs";
import { afterAll, beforeAll, expect, it } from "vitest";
import { assembleDemoImage } from "../../scripts/lib/demo-image.mjs";
import { processesBelow, waitFor, type Row, type TestDaemon } from "../support/daemon.ts";
import { evaluateSdk } from "../support/e2b-sdk.ts";
import { guestDaemon, startMember } from "../support/guest-daemon.ts";
import { sharedFolder } from "../support/shared.ts";
import { scaled } from "../support/time-scale.ts";

const MIB = 1024 ** 2;
const SLEEPER = "sleep 9999 >/dev/null 2>&1 & echo $!";
let a: TestDaemon;
let b: TestDaemon;
let c: TestDaemon;

async function send(node: TestDaemon, method: string, path: string, body?: Row): Promise<Row> {
  const response = await node.request(method, path, body);
  expect(response.status, `${path}: ${JSON.stringify(response.body)}`).toBeLessThan(300);
  return response.body;
}

async function cli(node: TestDaemon, ...args: string[]): Promise<string> {
  const { code, stdout, stderr } = await node.cli(args);
  expect(code, `${args.join(" ")}: ${stderr}`).toBe(0);
  return stdout;
}

const shell = (node: TestDaemon, id: string, script: string): Promise<string> =>
  cli(node, "sandbox", "exec", id, "--", "sh", "-c", script);

const findCheckpoint = async (node: TestDaemon, id: string) =>
  (await node.get(`/v1/sandboxes/${id}`))["checkpoint"] as
    { taken_at: string; is_current: boolean; holders: string[] } | undefined;

const awaitCurrent = (node: TestDaemon, id: string) =>
  waitFor(
    `a current copy of ${id}`,
    async () => {
      const found = await findCheckpoint(node, id);
      return found?.is_current === true && found.holders.length > 0;
    },
    60_000,
  );

const listCluster = (node: TestDaemon): Promise<Row[]> => node.items("/v1/sandboxes?cluster=true");

beforeAll(async () => {
  a = await guestDaemon(["--node-id", "a", "--p2p-listen", "/ip4/127.0.0.1/tcp/0"]);
  const [image] = await Promise.all([
    sharedFolder("demo-image", async (dir) => {
      await assembleDemoImage(dir);
    }),
    a.start(),
  ]);
  b = await startMember(a, "b");
  c = await startMember(a, "c");
  const { job_id } = await a.submit({
    source_image_ref: `oci:${image}:demo`,
    display_name: "web",
    writable_layer_size: "64Mi",
    container_overrides: { resources: { cpu: "1000m", mem: "128Mi" } },
  });
  expect(await a.ended(job_id)).toMatchObject({ status: "READY" });
  await waitFor("three voters", async () => {
    const { quorum } = (await a.get("/v1/cluster")) as {
      quorum: { voters: string[]; changing: boolean };
    };
    return quorum.voters.length === 3 && !quorum.changing;
  });
});
afterAll(() => Promise.all([a, b, c].map((node) => node.remove())));

/** Continues a running sandbox from its checkpoint when told, and keeps the stale copy. */
async function recoverRunningSandbox(): Promise<void> {
  await cli(
    a,
    "sandbox",
    "run",
    "web",
    "--name",
    "worker",
    "--node",
    "c",
    "--checkpoint-every",
    "3s",
  );
  const pid = (await shell(a, "worker", `echo before > /kept; ${SLEEPER}`)).trim();
  const written = new Date().toISOString();
  await waitFor(
    "a checkpoint",
    async () => ((await findCheckpoint(a, "worker"))?.taken_at ?? "") > written,
  );
  const { sandbox_id: id, pid: oldQemu } = await a.get("/v1/sandboxes/worker");
  await shell(a, "worker", "echo after > /late");
  await c.kill();

  const refused = await a.request("GET", "/v1/sandboxes/worker");
  expect(refused.body).toMatchObject({ code: "peer_unreachable" });
  expect(refused.body["detail"]).toMatch(/may still be in use on c.*last checkpoint is \d+s old/);
  expect((await listCluster(a))[0]?.["note"]).toMatch(
    /sandbox recover sb-\w+ --accept-data-loss` continues it/,
  );
  expect((await a.cli(["sandbox", "recover", "worker"])).stderr).toContain("--accept-data-loss");
  expect(await cli(a, "sandbox", "recover", "worker", "--accept-data-loss")).toMatch(/of \d+s ago/);
  expect(await cli(b, "sandbox", "resume", "worker")).toMatch(
    /was \d+s old, and later work is lost/,
  );
  expect(await shell(b, "worker", `cat /kept /proc/${pid}/comm`)).toBe("before\nsleep\n");
  expect(await processesBelow(c.dataDir)).toContain(oldQemu);

  await c.start();
  await waitFor("the stale copy to be set aside", async () => {
    const own = await c.items("/v1/sandboxes");
    return own.length === 1 && own[0]?.["stale_copy_of"] === id;
  });
  expect(await processesBelow(c.dataDir)).not.toContain(oldQemu);
  expect(await c.get("/v1/sandboxes/worker")).toMatchObject({ status: "RUNNING", move_count: 1 });
  await cli(a, "sandbox", "resume", "worker-stale-0");
  expect(await shell(a, "worker-stale-0", "cat /late")).toBe("after\n");
  for (const name of ["worker", "worker-stale-0"]) await send(a, "DELETE", `/v1/sandboxes/${name}`);
  for (const node of [a, b, c]) {
    await waitFor(
      "the copies to be collected",
      async () => (await node.names("copies")).length === 0,
    );
  }
}

/** Resumes all paused, sleeping and stopped sandboxes of a node that is lost with its disk. */
async function loseNodeWithDisk(): Promise<void> {
  await cli(b, "template", "durable", "web", "on");
  await waitFor("the default", async () => (await a.get("/v1/templates/web"))["durable"] === true);
  await send(a, "POST", "/v1/volumes", { name: "data", size_bytes: 32 * MIB, node: "a" });
  const starts = {
    named: { volumes: [{ name: "data", path: "/data" }] },
    client: {},
    sleeper: { sleep_after_s: 1 },
    stopped: {},
    plain: { durable: false },
  };
  const before = new Map<string, Row>();
  const pids = new Map<string, string>();
  for (const [name, more] of Object.entries(starts)) {
    await send(a, "POST", "/v1/sandboxes", { template_id: "web", name, node: "a", ...more });
    const script = `echo ${name} > /kept; mkdir -p /data; echo volume > /data/kept; ${SLEEPER}`;
    pids.set(name, (await shell(a, name, script)).trim());
    before.set(name, await a.get(`/v1/sandboxes/${name}`));
  }
  await send(a, "POST", "/v1/sandboxes/stopped/stop", { grace_s: 0 });
  for (const name of ["stopped", "sleeper"]) await awaitCurrent(a, name);
  const log = await cli(a, "sandbox", "logs", "named");
  // The second copy replaces the first one.
  await send(a, "POST", "/v1/sandboxes/named/pause");
  await shell(
    a,
    String((await send(a, "POST", "/v1/sandboxes/named/resume"))["name"]),
    "echo more >> /data/kept",
  );
  for (const name of ["plain", "client", "named"])
    await send(a, "POST", `/v1/sandboxes/${name}/pause`);

  await a.remove();
  expect(existsSync(a.dataDir)).toBe(false);
  const notes = (await listCluster(b)).map(({ note }) => String(note).includes("its next use"));
  expect(notes).toEqual([false, true, true, true, true]);

  const env = { E2B_API_KEY: "e2b_00", E2B_API_URL: `${c.url}/e2b`, E2B_SANDBOX_URL: c.url };
  const connect = `sdk.Sandbox.connect("${String(before.get("client")?.["sandbox_id"])}")`;
  const [named, read] = await Promise.all([
    send(b, "POST", "/v1/sandboxes/named/resume"),
    evaluateSdk(`return (await ${connect}).files.read("/kept");`, { env }),
    send(c, "POST", "/v1/sandboxes/stopped/start"),
  ]);
  const check = (name: string) => `cat /kept /proc/${pids.get(name) ?? ""}/comm`;
  expect(named).toMatchObject({ moved_from: "a", recovered: { may_lack_work: false } });
  const { sandbox_id, envd_token, traffic_token } = before.get("named") ?? {};
  expect(await c.get("/v1/sandboxes/named")).toMatchObject({
    sandbox_id,
    envd_token,
    traffic_token,
  });
  expect(await shell(c, "named", `${check("named")} /data/kept`)).toBe(
    "named\nsleep\nvolume\nmore\n",
  );
  expect(await cli(c, "sandbox", "logs", "named")).toContain(log);
  expect(read).toBe("client\n");
  expect(await shell(b, "client", check("client"))).toBe("client\nsleep\n");
  expect(await shell(b, "sleeper", check("sleeper"))).toBe("sleeper\nsleep\n");
  expect(await shell(b, "stopped", "cat /kept")).toBe("stopped\n");
  expect((await b.request("POST", "/v1/sandboxes/plain/resume")).body["code"]).toBe(
    "peer_unreachable",
  );
  expect((await b.items("/v1/volumes")).map(({ node_id }) => node_id)).toEqual([named["node_id"]]);

  const { checkpoint } = await send(b, "POST", "/v1/sandboxes/named/pause");
  expect(checkpoint).toMatchObject({
    is_current: true,
    holders: [named["node_id"] === "b" ? "c" : "b"],
  });
  await send(b, "DELETE", "/v1/sandboxes/client");
  await waitFor(
    "the list",
    async () => !(await listCluster(c)).some(({ name }) => name === "client"),
  );
}

it(
  "durable sandboxes continue on other nodes after their daemon or their host is lost",
  { timeout: scaled(480_000) },
  async () => {
    await recoverRunningSandbox();
    await loseNodeWithDisk();
  },
);
