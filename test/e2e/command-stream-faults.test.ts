/** A command's client at single, chosen faults: what still arrives, and what it says otherwise. */
import { spawn } from "node:child_process";
import { once } from "node:events";
import { connect } from "node:net";
import { beforeAll, expect, onTestFinished, test } from "vitest";
import { Client } from "../../src/client/library/index.ts";
import type { SandboxInfo } from "../../src/domain/index.ts";
import { type TestDaemon, waitFor } from "../support/daemon.ts";
import { scaled } from "../support/time-scale.ts";
import { type FaultyProxy, REFUSALS, startFaultyProxy } from "./setup/faulty-proxy.ts";
import { a, b, cli, main, run, useSandboxPair } from "./setup/sandbox-pair.ts";

const KEY = "0123456789abcdef".repeat(2);
/** Writes more than a guest keeps for an absent client. */
const FLOOD = "until [ -e /go ]; do sleep 0.1; done; head -c 3000000 /dev/zero; echo > /flooded";

useSandboxPair();
let proxy: FaultyProxy;
beforeAll(async () => {
  proxy = await startFaultyProxy(a);
  return () => proxy.close();
});

const at = (node: TestDaemon) => ["--data-dir", node.dataDir];
const sh = (id: string, script: string) => run(a, { command: ["sh", "-c", script] }, id);
const awaitFile = (id: string, path: string) =>
  waitFor(
    `${path} in ${id}`,
    async () => (await sh(id, `test -e ${path} && echo yes`)).stdout === "yes\n",
  );

async function create(sandbox_id: string, template_id = "web"): Promise<void> {
  const body = { template_id, sandbox_id };
  expect((await a.request("POST", "/v1/sandboxes", body)).status).toBe(201);
  onTestFinished(async () => {
    await a.request("DELETE", `/v1/sandboxes/${sandbox_id}`);
  });
}

/** Resolves when the script runs. */
async function startClient(words: string[], script: string) {
  const child = spawn(process.execPath, [main, ...words, "sh", "-c", `echo ready; ${script}`]);
  onTestFinished(() => void child.kill("SIGKILL"));
  child.stdin.on("error", () => undefined);
  const output = { stdout: "", stderr: "" };
  for (const name of ["stdout", "stderr"] as const)
    child[name].on("data", (bytes: Buffer) => (output[name] += bytes.toString()));
  const ended = once(child, "close").then(([code]: unknown[]) => ({ code, ...output }));
  await waitFor("the script", () => output.stdout !== "" || child.exitCode !== null);
  expect(output.stdout, output.stderr).toMatch(/^ready\n/);
  return { child, ended };
}

/** Cuts the next connection on which the daemon sends the text, before the text. */
function cutBefore(text: string): void {
  proxy.cut = (part, from) => {
    if (from === "client" || !part.includes(text)) return undefined;
    proxy.cut = undefined;
    return part.indexOf(text);
  };
}

test.each(["started", "exited"])("a command runs once if its event %s is lost", async (event) => {
  cutBefore(`"${event}"`);
  const { ended } = await startClient(
    ["--server", proxy.url, "exec", "one"],
    `echo ran >> /${event}; exit 3`,
  );
  expect(await ended).toEqual({ code: 3, stdout: "ready\n", stderr: "" });
  expect(proxy.cut).toBeUndefined();
  expect((await sh("one", `cat /${event}`)).stdout).toBe("ran\n");
});

test.each(["started", "exited"])("run --rm ends well if its event %s is lost", async (event) => {
  cutBefore(`"${event}":`);
  const { ended } = await startClient(
    ["--server", proxy.url, "run", "-q", "--rm", "web"],
    "exit 3",
  );
  expect(await ended).toEqual({ code: 3, stdout: "ready\n", stderr: "" });
  expect(proxy.cut).toBeUndefined();
  expect(await a.items("/v1/sandboxes")).toHaveLength(1);
});

test("the output and the exit of commands that end without a client outlast the daemon", async () => {
  const script = "until [ -e /last ]; do sleep 0.1; done; echo last; echo > /over; exit 4";
  const clients = [
    await startClient([...at(b), "exec", "one"], script),
    await startClient([...at(a), "run", "-q", "--rm", "--name", "own", "web"], script),
  ];
  for (const { child } of clients) child.kill("SIGSTOP");
  await a.stop();
  await a.start();
  for (const id of ["one", "own"]) {
    await sh(id, "echo > /last");
    await awaitFile(id, "/over");
  }
  await a.kill();
  for (const { child } of clients) child.kill("SIGCONT");
  await a.start();
  for (const { ended } of clients)
    expect(await ended).toEqual({ code: 4, stdout: "ready\nlast\n", stderr: "" });
});

test(
  "input and output follow a sandbox to another node",
  { timeout: scaled(180_000) },
  async () => {
    // The template is limited to its node, and a sandbox of a snapshot is not.
    const { body } = await a.request("POST", "/v1/sandboxes/one/snapshots", {});
    await create("moved", String(body["snapshot_id"]));
    const { child, ended } = await startClient([...at(a), "exec", "-i", "moved"], "cat");
    const lines = Array.from({ length: 300_000 }, (_, number) => `${number}\n`).join("");
    child.stdin.write(lines);
    const isHealthy = async () => (await a.items("/v1/nodes")).every(({ healthy }) => healthy);
    await waitFor("both nodes", isHealthy);
    expect(await a.request("POST", "/v1/sandboxes/moved/move", { node: "b" })).toMatchObject({
      status: 200,
    });
    child.stdin.end(lines);
    const { stdout, ...end } = await ended;
    expect(end).toEqual({ code: 0, stderr: "" });
    expect(stdout === `ready\n${lines}${lines}`).toBe(true);
  },
);

test("a command waits neither in a fork, nor for a local client that was killed", async () => {
  await create("origin");
  const { child } = await startClient([...at(a), "exec", "origin"], FLOOD);
  const { body } = await a.request("POST", "/v1/sandboxes/origin/fork", {});
  const [copy] = body["items"] as [{ sandbox: { sandbox_id: string } }];
  child.kill("SIGKILL");
  for (const id of [copy.sandbox.sandbox_id, "origin"]) {
    await sh(id, "echo > /go");
    await awaitFile(id, "/flooded");
  }
  await a.request("DELETE", `/v1/sandboxes/${copy.sandbox.sandbox_id}`);
});

test("the refused start of a main command is repeated", async () => {
  proxy.refusals.push(REFUSALS.gateway, REFUSALS.silent, REFUSALS.overloaded);
  const { ended } = await startClient(
    ["--server", proxy.url, "run", "-q", "--rm", "web"],
    "exit 3",
  );
  expect([(await ended).code, proxy.refusals]).toEqual([3, []]);
});

test("the command of a remote run --rm may finish without its client, once it has its input", async () => {
  const words = ["--server", proxy.url, "run", "-q", "--rm", "-i", "--name", "lost", "web"];
  const { child } = await startClient(words, "cat; sleep 1000");
  onTestFinished(async () => {
    await a.request("DELETE", "/v1/sandboxes/lost");
  });
  const readMain = async () => (await a.get("/v1/sandboxes/lost"))["main"];
  expect(await readMain()).not.toHaveProperty("runs_unattended");
  child.stdin.end();
  await expect.poll(readMain).toMatchObject({ runs_unattended: true });
});

test("connections to an exposed port hold back the idle timeout", async () => {
  const idleS = Math.ceil(scaled(1_000) / 1_000);
  const body = { template_id: "web", sandbox_id: "served", idle_timeout_s: 3_600 };
  const { ports } = (await a.request("POST", "/v1/sandboxes", body)).body as SandboxInfo;
  const { host, port } = Object.values(ports)[0]!;
  const open = connect(port, host).on("error", () => undefined);
  await once(open, "connect");
  const visit = async () =>
    (await fetch(`http://${host}:${port}`, { headers: { connection: "close" } })).text();
  await visit();
  await a.request("PUT", "/v1/sandboxes/served/timeout", { timeout_s: idleS, idle: true });
  const readEnd = async () =>
    Date.parse(String((await a.get("/v1/sandboxes/served"))["idle_end_at"]));
  const awaitRenewals = async (use: () => Promise<unknown>) => {
    const later = (await readEnd()) + 1_500 * idleS;
    await waitFor("a later end", async () => (await use().then(readEnd)) > later);
  };
  await awaitRenewals(async () => undefined);
  open.destroy();
  await awaitRenewals(visit);
  await waitFor(
    "the end",
    async () => (await a.request("GET", "/v1/sandboxes/served")).status === 404,
  );
});

test("a timeout ends the wait while the sandbox is paused, and the command at the resume", async () => {
  await create("paused");
  const sandbox = await new Client({ server: b.url }).getSandbox("paused");
  const command = await sandbox.spawn("sleep 600", { timeoutMs: scaled(3_000) });
  await sandbox.pause();
  expect(await command.wait()).toMatchObject({ exitCode: 137, timedOut: true });
  expect(await sandbox.info()).toMatchObject({ status: "PAUSED" });
  await sandbox.resume();
  await waitFor(
    "the kill",
    async () => (await a.items("/v1/sandboxes/paused/processes")).length === 0,
  );
});

test("input for a process that has none is refused", async () => {
  const sandbox = await new Client({ server: a.url }).getSandbox("one");
  const command = await sandbox.attach((await sandbox.spawn("sleep 600")).pid);
  await expect(command.write("lost")).rejects.toThrow("is closed");
  await command.kill();
  expect(await command.wait()).toMatchObject({ exitCode: 137 });
});

test("the client says that the sandbox was deleted", async () => {
  await create("deleted");
  const { ended } = await startClient([...at(b), "exec", "deleted"], "sleep 600");
  await a.request("DELETE", "/v1/sandboxes/deleted");
  expect((await ended).stderr).toMatch(/sandbox deleted has ended before its command: .*deleted/);
  expect((await ended).code).not.toBe(0);
});

test("a watch tells a proxy not to buffer the body", async () => {
  const response = await fetch(`${a.url}/v1/sandboxes/one/files/watch?path=/tmp`);
  await response.body?.cancel();
  expect(response.headers.get("x-accel-buffering")).toBe("no");
});

test("a command that reads none of its input ends all the same", async () => {
  const result = await cli(b, ["exec", "-i", "one", "echo", "done"], Buffer.alloc(5_000_000));
  expect(result).toEqual({ code: 0, stdout: "done\n", stderr: "" });
  expect((await cli(a, ["audit"])).stdout).toContain("/processes/attachment/input");
});

async function expectResponse(body: string, status: number, text: string): Promise<void> {
  const response = await fetch(`${a.url}/v1/sandboxes/one/processes/attachment/input`, {
    method: "POST",
    body,
  });
  expect([response.status, await response.text()]).toEqual([status, expect.stringContaining(text)]);
}

test.each([
  ["", 400, "must begin with a line"],
  ["no JSON\n", 400, "JSON"],
  ['{"to":"pid","pid":1,"key":"short"}\n', 400, "32 hexadecimal digits"],
  [`{"to":"key","key":"${"f".repeat(32)}","position":0}\n`, 404, "a rollback or a restart"],
  [
    `{"to":"command","key":"${"e".repeat(32)}","command":["cat"],"stdin":true}\n{"stdin":9,"stdin_end":true}\nshort`,
    200,
    "lacks 4",
  ],
])("the body %j gets a clear error", async (body, status, text) => {
  await expectResponse(body, status, text);
});

test("a wrong line and a position from a later state get clear errors", async () => {
  const start = `\uFEFF{"to":"command","key":"${KEY}","command":["sleep","9"]}\r\n`;
  await expectResponse(`${start}{"stdn":1}\r\n`, 200, "stdn");
  await expectResponse(`{"to":"key","key":"${KEY}","position":5}`, 404, "earlier state");
});
