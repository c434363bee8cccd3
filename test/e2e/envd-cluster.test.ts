/** Envd's protocol from any node, over the lifecycle of a sandbox, and who may use what. */
import { once } from "node:events";
import { mkdtempSync, rmSync, writeFileSync } from "node:fs";
import { request, type IncomingMessage } from "node:http";
import { request as secureRequest } from "node:https";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { text } from "node:stream/consumers";
import { afterAll, beforeAll, expect, it, onTestFinished, vi } from "vitest";
import { makePair } from "../support/certificates.ts";
import { waitFor, type TestDaemon } from "../support/daemon.ts";
import {
  runInSandbox,
  sdkNode,
  getTokens,
  type SdkNode,
  type SdkSandbox,
} from "../support/e2b-node.ts";
import { EnvdCalls, collectEvents } from "../support/envd-calls.ts";
import { startMember } from "../support/guest-daemon.ts";

let a: SdkNode;
let b: TestDaemon;
let one: SdkSandbox;

const dir = mkdtempSync(join(tmpdir(), "tc-envd-"));

beforeAll(async () => {
  // Also for the SDK, whose process inherits it. The certificate is of this test.
  vi.stubEnv("NODE_TLS_REJECT_UNAUTHORIZED", "0");
  a = await sdkNode();
  // Over HTTPS, the SDK speaks HTTP/2.
  const { cert, key } = makePair("localhost");
  writeFileSync(join(dir, "cert.pem"), cert);
  writeFileSync(join(dir, "key.pem"), key, { mode: 0o600 });
  const env = {
    TEMPLATECENTER_TLS_CERT_FILE: join(dir, "cert.pem"),
    TEMPLATECENTER_TLS_KEY_FILE: join(dir, "key.pem"),
  };
  b = await startMember(a.daemon, "b", { env });
  one = await a.run({ sandbox_id: "one", name: "first" });
});
afterAll(async () => {
  await b.remove();
  await a.remove();
  rmSync(dir, { recursive: true });
});

const start = (script: string, more: object = {}) => ({
  process: { cmd: "/bin/sh", args: ["-c", script] },
  ...more,
});

it("the SDK reaches a sandbox through another node, also by signed URLs", async () => {
  const body = `
    await sandbox.files.write("/tmp/from-b", "through b");
    const { stdout } = await sandbox.commands.run("cat /tmp/from-b");
    const got = await fetch(await sandbox.downloadUrl("/tmp/from-b"));
    return [await sandbox.isRunning(), stdout, await got.text()];`;
  expect(await runInSandbox(b.url, one, body)).toEqual([true, "through b", "through b"]);
});

it("calls as Python makes them start, find, feed and end processes", async () => {
  const calls = new EnvdCalls(b.url, one);
  const wanted = start("read line; echo got $line; read more; exit 4", { tag: "mine" });
  const stream = calls.stream("process.Process/Start", [wanted]);
  const { value: first } = await stream.next();
  const pid = (first as { event: { start: { pid: number } } }).event.start.pid;
  const listed = await calls.call("process.Process/List");
  const config = { cmd: "/bin/sh", args: wanted.process.args, envs: {} };
  expect(listed.body).toEqual({ processes: [{ pid, tag: "mine", config }] });
  const process = { tag: "mine" };
  const data = { input: { stdin: Buffer.from("typed\n").toString("base64") } };
  const messages = [{ start: { process } }, { keepalive: {} }, { data }];
  const responses = [];
  for await (const one of calls.stream("process.Process/StreamInput", messages))
    responses.push(one);
  expect(responses).toEqual([{}, {}]);
  expect((await calls.call("process.Process/CloseStdin", { process })).status).toBe(200);
  const end = { exitCode: 4, exited: true, status: "exit status 4", error: "exit status 4" };
  const stdout = Buffer.from("got typed\n").toString("base64");
  expect(await collectEvents(stream)).toEqual([{ data: { stdout } }, { end }]);
  const again = calls.stream("process.Process/Connect", [{ process: { pid } }]);
  expect(await collectEvents(again)).toEqual([{ start: { pid } }, { end }]);
  const signal = { process: { pid }, signal: "SIGNAL_SIGKILL" };
  const refused = await calls.call("process.Process/SendSignal", signal);
  expect(refused).toMatchObject({ status: 404, body: { code: "not_found" } });
});

it("a process whose client has left goes on, and its output is thrown away", async () => {
  const calls = new EnvdCalls(a.daemon.url, one);
  const script = "head -c 9000000 /dev/zero; echo over > /tmp/over";
  const stream = calls.stream("process.Process/Start", [start(script)]);
  await stream.next();
  await stream.return();
  const read = async () => (await calls.get("/files?path=/tmp/over")).status;
  await waitFor("its end", async () => (await read()) === 200);
});

it("calls as Python makes them watch a folder", async () => {
  const calls = new EnvdCalls(b.url, one);
  const folder = (name: string, message: object) =>
    calls.call(`filesystem.Filesystem/${name}`, { ...message });
  expect((await folder("MakeDir", { path: "/tmp/w" })).status).toBe(200);
  const { body } = await folder("CreateWatcher", { path: "/tmp/w", includeEntry: true });
  await folder("MakeDir", { path: "/tmp/w/new" });
  // The first fetch has the event of a change that is done.
  const found = await folder("GetWatcherEvents", { watcherId: body["watcherId"] });
  const [first] = found.body["events"] as unknown[];
  expect(first).toMatchObject({ type: "EVENT_TYPE_CREATE", entry: { path: "/tmp/w/new" } });
  expect((await folder("RemoveWatcher", { watcherId: body["watcherId"] })).status).toBe(200);
  const gone = await folder("GetWatcherEvents", { watcherId: body["watcherId"] });
  expect(gone).toMatchObject({ status: 404, body: { code: "not_found" } });
});

it("envd reports what the sandbox uses, and its environment", async () => {
  const calls = new EnvdCalls(b.url, one);
  const metrics = (await (await calls.get("/metrics")).json()) as Record<string, number>;
  expect(metrics).toMatchObject({ cpu_count: 1 });
  expect(metrics["mem_used"]).toBeGreaterThan(1_000_000);
  expect(metrics["disk_total"]).toBeGreaterThan(metrics["disk_used"]!);
  expect(await (await calls.get("/envs")).json()).toMatchObject({ HOSTNAME: "one" });
  expect((await calls.get("/init")).status).toBe(404);
});

it("a process with its tag and time limit is known to the next daemon", async () => {
  const before = new EnvdCalls(a.daemon.url, one);
  const wanted = start("sleep 1000", { tag: "kept" });
  const limit = { "connect-timeout-ms": "600000" };
  const stream = before.stream("process.Process/Start", [wanted], limit);
  const { value: first } = await stream.next();
  const { pid } = (first as { event: { start: { pid: number } } }).event.start;
  const cut = stream.next().catch((error: unknown) => error);
  await a.daemon.kill();
  await cut;
  await a.daemon.start();
  expect(await getTokens(a.daemon, "one")).toEqual(one);
  const calls = new EnvdCalls(a.daemon.url, one);
  const { body } = await calls.call("process.Process/List");
  expect(body["processes"]).toMatchObject([{ pid, tag: "kept", config: wanted.process }]);
  const found = calls.stream("process.Process/Connect", [{ process: { tag: "kept" } }]);
  expect((await found.next()).value).toEqual({ event: { start: { pid } } });
  await calls.call("process.Process/SendSignal", { process: { pid }, signal: "SIGNAL_SIGTERM" });
  const status = "signal: terminated";
  const end = { exitCode: -1, exited: false, status, error: status };
  expect(await collectEvents(found)).toEqual([{ end }]);
});

it("a request wakes a paused sandbox that may be woken, and no other", async () => {
  const other = await a.run({ sandbox_id: "napping", auto_resume: true });
  const calls = new EnvdCalls(a.daemon.url, other);
  const wanted = start("sleep 1000", { tag: "asleep" });
  const stream = calls.stream("process.Process/Start", [wanted]);
  await stream.next();
  await a.daemon.request("POST", "/v1/sandboxes/napping/pause");
  const rest: unknown[] = [];
  for await (const message of stream) rest.push(message);
  expect(rest).toMatchObject([{ error: { code: "unavailable" } }]);
  const wrong = new EnvdCalls(a.daemon.url, { ...other, envdToken: "wrong" });
  expect((await wrong.call("process.Process/List")).status).toBe(401);
  expect(await a.daemon.get("/v1/sandboxes/napping")).toMatchObject({ status: "PAUSED" });
  const { body } = await calls.call("process.Process/List");
  expect(body["processes"]).toMatchObject([{ tag: "asleep" }]);
  await a.daemon.request("DELETE", "/v1/sandboxes/napping");
  await a.daemon.request("POST", "/v1/sandboxes/one/pause");
  const asleep = await new EnvdCalls(b.url, one).get("/health");
  expect([asleep.status, await asleep.text()]).toEqual([
    502,
    expect.stringContaining("was not found"),
  ]);
  await a.daemon.request("POST", "/v1/sandboxes/one/resume", {});
});

it("the SDK sees that its sandbox has ended during a command", async () => {
  const other = await a.run({ sandbox_id: "short" });
  const running = a.runSdk(
    other,
    `const error = await sandbox.commands.run("echo begun > /tmp/begun; sleep 1000").catch((e) => e);
    return [error.name, await sandbox.isRunning()];`,
  );
  const calls = new EnvdCalls(a.daemon.url, other);
  await waitFor("the command", async () => {
    const { body } = await calls.call("process.Process/List");
    return (body["processes"] as unknown[]).length > 0;
  });
  await a.daemon.request("DELETE", "/v1/sandboxes/short");
  expect(await running).toEqual(["SandboxNotRunningError", false]);
});

it("a copy has tokens of its own", async () => {
  const { body } = await a.daemon.request("POST", "/v1/sandboxes/one/fork", {});
  const [{ sandbox }] = body["items"] as [{ sandbox: { sandbox_id: string } }];
  const copy = await getTokens(a.daemon, sandbox.sandbox_id);
  expect(copy.envdToken).not.toBe(one.envdToken);
  const list = (token: SdkSandbox) =>
    new EnvdCalls(b.url, { ...token, id: copy.id }).call("process.Process/List");
  expect([(await list(one)).status, (await list(copy)).status]).toEqual([401, 200]);
  await a.daemon.request("DELETE", `/v1/sandboxes/${copy.id}`);
});

/** Sends a request with a Host header, which fetch does not allow. */
async function fetchPort(node: TestDaemon, id: string, headers: Record<string, string> = {}) {
  const host = `8080-${id}.sandbox.example`;
  const send = node.url.startsWith("https") ? secureRequest : request;
  const requested = send(node.url, { headers: { host, ...headers } }).end();
  const [response] = (await once(requested, "response")) as [IncomingMessage];
  await text(response);
  return response.statusCode;
}

it("ports need a token unless they are public, and envd only its own", async () => {
  // From the first token on, requests over TCP need a token.
  onTestFinished(async () => {
    await a.daemon.cli(["token", "reset"]);
    await waitFor("the reset", async () => (await b.request("GET", "/v1/nodes")).status === 200);
  });
  await a.run({ sandbox_id: "open", public_ports: true });
  const made = await a.daemon.request("POST", "/v1/tokens", { role: "use", name: "stranger" });
  const traffic = { "e2b-traffic-access-token": one.trafficToken };
  await waitFor(
    "the other node to know the token",
    async () => (await fetchPort(b, "one")) === 403,
  );
  for (const node of [a.daemon, b]) {
    expect(await fetchPort(node, "open")).toBe(200);
    expect(await fetchPort(node, "one")).toBe(403);
    expect(await fetchPort(node, "one", traffic)).toBe(200);
    expect(await fetchPort(node, "one", { "e2b-traffic-access-token": "wrong" })).toBe(403);
    // It did not start the sandbox.
    expect(await fetchPort(node, "one", { "x-sandbox-token": String(made.body["token"]) })).toBe(
      403,
    );
    expect(await fetchPort(node, "none")).toBe(502);
    const calls = new EnvdCalls(node.url, one);
    expect((await calls.call("process.Process/List")).status).toBe(200);
    const info = await fetch(`${node.url}/v1/sandboxes/one`, {
      headers: { authorization: `Bearer ${String(made.body["token"])}` },
    });
    expect(await info.text()).not.toContain(one.trafficToken);
  }
});
