/** Suspends a project that has real guests on three nodes. */
import { once } from "node:events";
import { connect } from "node:net";
import { join } from "node:path";
import { afterAll, beforeAll, expect, it } from "vitest";
import type { SandboxInfo } from "../../src/domain/index.ts";
import { TestDaemon, waitFor, type Row } from "../support/daemon.ts";
import { fetchSandbox } from "../support/fetch-sandbox.ts";
import { shutDown } from "../support/host.ts";
import { Customer } from "../support/projects.ts";
import { scaled } from "../support/time-scale.ts";
import { cli, startWebCluster } from "../support/web-cluster.ts";

let a: TestDaemon, b: TestDaemon, c: TestDaemon;
let operator: Customer;
let acme: Customer;
let build: Row;
const started: Record<string, SandboxInfo> = {};
const POLL = { timeout: scaled(40_000), interval: 200 };
const WITH_MEMORY = ["holder", "served", "durable", "sleeper"];

const toPath = (name: string) => `/v1/sandboxes/${started[name]!.sandbox_id}`;
const read = (name: string) => operator.json("GET", toPath(name));
const readBuild = () => operator.json("GET", `/v1/jobs/${String(build["job_id"])}`);

async function run(name: string, node: string, more: Row = {}, caller = acme): Promise<void> {
  const request = { template_id: "web", name, node, ...more };
  await caller.json("POST", "/v1/sandboxes", request);
  started[name] = (await caller.json("GET", `/v1/sandboxes/${name}`)) as SandboxInfo;
  await caller.shell(
    name,
    `mkdir /memory; busybox mount -t tmpfs none /memory; echo ${name} > /memory/word`,
  );
}

async function isPortOpen(name: string): Promise<boolean> {
  const socket = connect(started[name]!.ports["8080"]!);
  return once(socket, "connect")
    .then(
      () => true,
      () => false,
    )
    .finally(() => socket.destroy());
}

/** Requests a port of the sandbox `holder` without an access token. */
async function requestPort(
  node: TestDaemon,
  port: number,
  path: string,
  more = {},
): Promise<number> {
  const headers = {
    "e2b-sandbox-id": started["holder"]!.sandbox_id,
    "e2b-sandbox-port": String(port),
    ...more,
  };
  const response = await node.fetch(node.url, path, { headers });
  await response.arrayBuffer();
  return response.status;
}

const requestPorts = (node: TestDaemon) =>
  Promise.all([
    requestPort(node, 8080, "/health"),
    requestPort(node, 49_983, "/files?path=/memory/word&username=root", {
      "x-access-token": started["holder"]!.envd_token,
    }),
  ]);

/** Signs in on the page with the project's token. */
async function signIn(): Promise<{ status: number; cookie: string }> {
  const toCookie = (lines: string[]) => lines.map((line) => line.split(";")[0]).join("; ");
  const form = await a.fetch(a.url, "/ui/sign-in");
  const csrf_token = /name="csrf_token" value="(\w+)"/.exec(await form.text())![1]!;
  const response = await a.fetch(a.url, "/ui/sign-in", {
    method: "POST",
    redirect: "manual",
    headers: { origin: a.url, cookie: toCookie(form.headers.getSetCookie()) },
    body: new URLSearchParams({ csrf_token, api_token: acme.token }),
  });
  await response.text();
  return { status: response.status, cookie: toCookie(response.headers.getSetCookie()) };
}

beforeAll(async () => {
  [a, b, c] = await startWebCluster();
  operator = await Customer.operator(a);
  const redo = { redo_mode: "NODES", distribution_scope: ["b", "c"] };
  expect(await operator.job("/v1/templates/web/redo", redo)).toMatchObject({ status: "READY" });
  await operator.json("PUT", "/v1/templates/web/sharing", { shared: true });
  await operator.json("POST", "/v1/projects", { name: "acme" });
  acme = await operator.issue({ project: "acme", role: "write" });
  const mounts = [{ name: "data", path: "/data" }];
  await acme.json("POST", "/v1/volumes", { name: "data", node: "a" });
  await run("sleeper", "a", { sleep_after_s: 1 });
  await run("holder", "a", { mounts, public_ports: true, auto_resume: true, timeout_s: 3_600 });
  await run("served", "b", { mounts });
  await run("durable", "c", { durable: true, restart: "always" });
  await run("paused", "b");
  await run("bystander", "a", {}, operator);
  await acme.json("POST", `${toPath("paused")}/pause`);
  await acme.shell("served", "echo before > /data/log");
  await waitFor("the sleep", async () => "asleep_since" in (await read("sleeper")));
}, scaled(180_000));
afterAll(() => Promise.all([a, b, c].map((node) => node.remove())));

/** Pauses sandboxes, ends streams and builds, and names the node that is away. */
async function suspendProject(): Promise<void> {
  const steps = [{ type: "run", words: ["/bin/sh", "-c", "echo step-$((1+1)); sleep 8"] }];
  await c.kill();
  build = await acme.json("POST", "/v1/templates/build", {
    stages: [{ template: "web", steps }],
    distribution_scope: ["a"],
  });
  const log = `/v1/jobs/${String(build["job_id"])}/log`;
  const { cookie } = await signIn();
  const streams = [
    await (await acme.at(b)).open("GET", "/v1/events"),
    await acme.open("POST", `${toPath("served")}/processes`, { command: ["sleep", "1000"] }),
    await a.fetch(a.url, "/ui/stream?page=/ui/templates", { headers: { cookie } }),
  ];
  expect(streams.map(({ status }) => status)).toEqual([200, 200, 200]);
  const ends = Promise.allSettled(streams.map((stream) => stream.text()));
  expect(await requestPorts(b)).toEqual([200, 200]);
  await expect.poll(async () => (await operator.send("GET", log)).text, POLL).toContain("step-2");

  const result = await a.cli("project suspend acme --reason unpaid --timeout 5m".split(" "));
  expect(result).toMatchObject({ code: 7, stdout: "project acme is suspended\n" });
  expect(result.stderr).toMatch(/^error: node c has not confirmed: .*\nhint: /);
  await ends;
  for (const name of ["holder", "served", "sleeper"]) {
    expect(await read(name)).toMatchObject({
      status: "PAUSED",
      pause_reason: "its project was suspended",
    });
    expect(await isPortOpen(name)).toBe(false);
  }
  expect((await operator.send("GET", log)).text).toContain("waiting for the resume");
  expect((await a.fetch(a.url, "/ui/sandboxes", { headers: { cookie } })).status).toBe(401);
  expect((await signIn()).status).toBe(403);
  expect((await operator.send("GET", "/ui/projects/acme")).text).toMatch(
    /unpaid.*Node c has not confirmed/s,
  );
  expect(await operator.shell("bystander", "cat /memory/word")).toBe("bystander\n");
}

/** A returning node follows by itself, and every node refuses tokens and ports. */
async function bringNodeBack(): Promise<void> {
  await c.start();
  await expect.poll(() => isPortOpen("durable"), POLL).toBe(false);
  await expect
    .poll(() => operator.json("GET", "/v1/projects/acme/suspension"), POLL)
    .toMatchObject({ confirmed: true });
  for (const node of [a, b, c]) {
    const caller = new Customer(node, acme.token);
    for (const path of ["/v1/sandboxes", "/e2b/sandboxes", "/cubeapi/sandboxes"])
      expect(await caller.send("GET", path)).toMatchObject({
        status: 403,
        text: expect.stringContaining("acme is suspended"),
      });
    expect(await caller.code("POST", "/v1/resolve", { template_id: "web" })).toBe(
      "project_suspended",
    );
    expect(await requestPorts(node)).toEqual([403, 403]);
  }
}

/** An operator can move, reboot and back up, but runs nothing. */
async function operateWhileSuspended(): Promise<void> {
  for (const [verb, body] of [
    ["resume"],
    ["fork", {}],
    ["processes", { command: ["true"] }],
  ] as const)
    expect(await operator.code("POST", `${toPath("holder")}/${verb}`, body)).toBe(
      "project_suspended",
    );
  await operator.json("POST", `${toPath("durable")}/move`, { node: "b" });
  const file = join(c.dataDir, "saved.backup");
  await cli(a, "backup", file, "--records-only");
  await shutDown(b);
  await b.start();
  await expect.poll(() => read("durable"), POLL).toMatchObject({ status: "PAUSED", node_id: "b" });

  const restored = await TestDaemon.make("rootfs");
  try {
    await restored.start();
    await cli(restored, "restore", file);
    expect((await restored.cli(["project", "list"])).stderr).toMatch(
      /acme was suspended at .*: unpaid/,
    );
  } finally {
    await restored.remove();
  }
  expect(await readBuild()).toMatchObject({ status: "RUNNING" });
}

/** The resume continues only what the suspension has paused. */
async function resumeProject(): Promise<void> {
  expect(await cli(b, "project resume acme --timeout 5m")).toBe("project acme is resumed\n");
  for (const name of WITH_MEMORY) expect(await read(name)).toMatchObject({ status: "RUNNING" });
  expect(await read("paused")).toMatchObject({ status: "PAUSED" });
  expect(await read("sleeper")).toHaveProperty("asleep_since");
  await fetchSandbox(started["sleeper"]!, "/health");
  const { end_at, project_suspended_ms } = (await read("holder")) as SandboxInfo;
  expect(Date.parse(end_at!) - Date.parse(started["holder"]!.end_at!)).toBeGreaterThanOrEqual(
    project_suspended_ms!,
  );
  for (const name of WITH_MEMORY)
    expect(await acme.shell(name, "cat /memory/word")).toBe(`${name}\n`);
  await acme.shell("served", "echo after >> /data/log");
  expect(await acme.shell("holder", "cat /data/log")).toBe("before\nafter\n");
  expect(await requestPorts(c)).toEqual([200, 200]);
  await expect.poll(readBuild, POLL).toMatchObject({ status: "READY" });
  const audit = await cli(a, "audit --json");
  for (const verb of ["suspend", "resume"]) expect(audit).toContain(`/v1/projects/{name}/${verb}`);
}

it(
  "a suspended project runs nothing on any node, and continues where it was",
  { timeout: scaled(480_000) },
  async () => {
    await suspendProject();
    await bringNodeBack();
    await operateWhileSuspended();
    await resumeProject();
  },
);
