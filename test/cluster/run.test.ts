/** The templates that `run` makes, on two real daemons that run no guests. */
import { mkdtemp, readFile, rm } from "node:fs/promises";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { afterAll, beforeAll, expect, test } from "vitest";
import { assembleOciLayout } from "../../scripts/lib/oci-layout.mjs";
import { buildExecutable } from "../support/build.ts";
import { addCustomer, callsWith, operate, type Call } from "../support/customers.ts";
import { runCli, TestDaemon, waitFor, type Row } from "../support/daemon.ts";

const LOOPBACK = ["--p2p-listen", "/ip4/127.0.0.1/tcp/0"];
const nodes: TestDaemon[] = [];
let dir: string;
let admin: Call;

async function makeImage(name: string, content: string): Promise<string> {
  const layers = [{ entries: [{ path: "data", type: "file" as const, content }] }];
  await rm(join(dir, name), { recursive: true, force: true });
  await assembleOciLayout(join(dir, name), { layers, tag: "v1", config: { Cmd: ["serve"] } });
  return `oci:${join(dir, name)}:v1`;
}

beforeAll(async () => {
  dir = await mkdtemp(join(tmpdir(), "tc-run-cluster-"));
  for (const name of ["a", "b"]) {
    nodes.push(await TestDaemon.make("rootfs", ["--node-id", name, ...LOOPBACK]));
  }
  await Promise.all(nodes.map((one) => one.start()));
  const { body } = await nodes[0]!.request("POST", "/v1/cluster/join-tokens", {});
  await nodes[1]!.request("POST", "/v1/cluster/join", { token: body["token"] });
  for (const node of nodes) {
    await waitFor("two healthy nodes", async () => {
      const all = await node.items("/v1/nodes").catch(() => []);
      return all.filter(({ healthy }) => healthy).length === 2;
    });
  }
  const made = await nodes[0]!.request("POST", "/v1/tokens", { role: "admin", name: "admin" });
  admin = callsWith(nodes, String(made.body["token"]));
  await waitFor("the token", async () => (await admin(1, "GET", "/v1/tokens")).status === 200);
});
afterAll(async () => {
  await Promise.all(nodes.map((one) => one.remove()));
  await rm(dir, { recursive: true, force: true });
});

/** Returns the image's template once it is ready on that node. */
async function ensure(call: Call, at: number, request: Row): Promise<unknown> {
  const { status, body } = await call(at, "POST", "/v1/images/template", request);
  expect({ status, body }).toMatchObject({ status: 200, body: { cmd: ["serve"] } });
  const path = `/v1/templates/${String(body["template_id"])}`;
  for (const node of nodes.keys()) {
    await waitFor("READY", async () => (await admin(node, "GET", path)).body["status"] === "READY");
  }
  return body["template_id"];
}

const list = async (path: string) => (await admin(0, "GET", path)).body["items"] as Row[];

test("requests at both nodes at once share one job and one template, which a local image keeps", async () => {
  const image = await makeImage("shared", "one");
  const [jobs, templates] = [await list("/v1/jobs"), await list("/v1/templates")];
  const ids = await Promise.all([0, 1, 0, 1, 0, 1].map((at) => ensure(admin, at, { image })));
  expect(new Set(ids).size).toBe(1);
  expect(await ensure(admin, 1, { image })).toBe(ids[0]);
  expect(await list("/v1/jobs")).toHaveLength(jobs.length + 1);
  expect(await list("/v1/templates")).toHaveLength(templates.length + 1);
  const { body } = await admin(0, "GET", `/v1/templates/${String(ids[0])}`);
  expect([body["template_id"], body["expire_after_s"]]).toEqual([ids[0], undefined]);
});

test("a changed image gets a new template, unless pull says otherwise", async () => {
  const image = await makeImage("changing", "one");
  const first = await ensure(admin, 0, { image });
  await makeImage("changing", "two");
  expect(await ensure(admin, 1, { image, pull: "missing" })).toBe(first);
  const second = await ensure(admin, 1, { image });
  expect(second).not.toBe(first);
  expect(await ensure(admin, 0, { image, pull: "never" })).toBe(second);
  await operate(nodes[0]!, `rmi ${String(first)} ${String(second)}`);
  expect([first, second]).not.toContain(await ensure(admin, 0, { image }));
});

test("projects share no template, and may not choose ports of the host", async () => {
  const image = await makeImage("private", "one");
  const [acme, other] = await Promise.all([
    addCustomer(nodes, admin, "acme", { image_paths: [dir] }),
    addCustomer(nodes, admin, "other", { image_paths: [dir] }),
  ]);
  const ids = await Promise.all(
    [acme.call, other.call, admin].map((call, at) => ensure(call, at % 2, { image })),
  );
  expect(new Set(ids).size).toBe(3);
  expect(await ensure(acme.call, 1, { image, pull: "never" })).toBe(ids[0]);
  expect(await ensure(admin, 1, { image, pull: "never" })).toBe(ids[2]);
  const request = { template_id: ids[0], ports: [{ port: 80, host_port: 8_080 }] };
  expect((await acme.call(0, "POST", "/v1/sandboxes", request)).status).toBe(403);
});

test("ps, inspect and rm reach a sandbox of another node by the beginning of its id", async () => {
  const template = await ensure(admin, 0, { image: await makeImage("listed", "one") });
  const id = (await operate(nodes[0]!, `run --node b ${String(template)}`)).trim();
  expect(await operate(nodes[0]!, "ps -q")).toBe(`${id}\n`);
  expect(await operate(nodes[0]!, `inspect -f {{.Node}} ${id.slice(0, 12)}`)).toBe("b\n");
  await operate(nodes[0]!, `rm -f ${id.slice(0, 12)}`);
  expect(await operate(nodes[1]!, "ps -aq")).toBe("");
});

test("without a daemon a command says how to start one, which --detach does", async () => {
  const main = await buildExecutable();
  const data = ["--data-dir", join(dir, "detached")];
  const { code, stderr } = await runCli(main, [...data, "ps"]);
  expect([code, stderr]).toEqual([5, expect.stringContaining(`${data.join(" ")} --detach\n`)]);
  const daemon = ["daemon", ...data, "--detach", "--driver", "rootfs", ...LOOPBACK];
  const started = await runCli(main, [...daemon, "--listen", "127.0.0.1:0"]);
  const file = await readFile(join(dir, "detached/daemon.json"), "utf8");
  const { pid } = JSON.parse(file) as { pid: number };
  try {
    expect(started).toMatchObject({ code: 0, stdout: expect.stringContaining(`kill ${pid}\n`) });
    expect((await runCli(main, [...data, "ps"])).code).toBe(0);
    const second = await runCli(main, [...daemon, "--listen", "127.0.0.1:0"]);
    expect(second.code).toBeGreaterThan(0);
    expect(second.stderr).toContain("error: a daemon already runs");
  } finally {
    process.kill(pid, "SIGKILL");
  }
});
